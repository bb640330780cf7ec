//! Temporary files and folders.

use std::ops::Deref;
use std::path::Path;
use std::{fmt, fs};

use crate::process::{built, unique_name};

/// A path that is removed on drop, with anything below it.
pub struct Scratch(pub String);

impl Scratch {
    /// A unique path in the target folder, which ends with `name` and does not exist yet.
    pub fn new(name: &str) -> Self {
        let name = format!("tmp/{}-{name}", unique_name("test"));
        Self(built().with_file_name(name).display().to_string())
    }

    pub fn file(name: &str, contents: impl AsRef<[u8]>) -> Self {
        let file = Self::new(name);
        fs::write(&file, contents).unwrap();
        file
    }

    pub fn folder(name: &str) -> Self {
        let folder = Self::new(name);
        fs::create_dir_all(&folder).unwrap();
        folder
    }

    /// Writes a file in this folder, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = format!("{self}/{name}");
        fs::write(&path, text).unwrap();
        path
    }
}

impl Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        Path::new(&self.0)
    }
}

impl AsRef<Path> for Scratch {
    fn as_ref(&self) -> &Path {
        self
    }
}

impl fmt::Display for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The test may not have created it.
        let _ = fs::remove_file(&self.0).or_else(|_| fs::remove_dir_all(&self.0));
    }
}
