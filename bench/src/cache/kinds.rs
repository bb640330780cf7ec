//! The kinds of data on which compression is measured.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use mayfly::client::encode;

use super::values;
use crate::error::{Error, Result};
use crate::fill::long_key;

/// Longer than the interval between two sweeps.
pub const SETTLING: Duration = Duration::from_secs(2);

/// One string, or the fields and values of a hash.
type Content = Vec<Vec<u8>>;

pub struct Kind {
    pub name: &'static str,
    pub write_command: &'static str,
    pub read_command: &'static str,
    content: Box<dyn Fn(u64) -> Content>,
}

impl Kind {
    fn string(name: &'static str, value: impl Fn(u64) -> Vec<u8> + 'static) -> Self {
        let content = Box::new(move |number| vec![value(number)]);
        Self { name, write_command: "SET", read_command: "GET", content }
    }

    fn hash(name: &'static str, content: fn(u64) -> Content) -> Self {
        Self { name, write_command: "HSET", read_command: "HGETALL", content: Box::new(content) }
    }

    pub fn write(&self, number: u64) -> Vec<u8> {
        let (key, content) = (long_key(number), (self.content)(number));
        let head = [self.write_command.as_bytes(), key.as_bytes()];
        encode(&Vec::from_iter(head.into_iter().chain(content.iter().map(Vec::as_slice))))
    }

    pub fn read(&self, number: u64) -> Vec<u8> {
        encode(&[self.read_command.as_bytes(), long_key(number).as_bytes()])
    }

    pub fn mean_bytes(&self) -> u64 {
        let lens = (0..100).flat_map(&self.content).map(|string| string.len() as u64);
        (lens.sum::<u64>() / 100).max(1)
    }
}

pub fn all(folder: Option<&Path>) -> Result<Vec<Kind>> {
    let mut kinds = vec![
        Kind::string("100 bytes", values::short),
        Kind::string("random", values::noise),
        Kind::string("JSON", values::record),
        Kind::hash("session hash", values::session_hash),
        Kind::hash("job", values::job),
        Kind::string("page", |number| values::page(number, 1)),
        Kind::string("large page", |number| values::page(number, 16)),
    ];
    if let Some(folder) = folder {
        let files = read_files(folder).map_err(|error| Error::ValueFiles(folder.into(), error))?;
        kinds.push(Kind::string("files", move |it| files[it as usize % files.len()].clone()));
    }
    Ok(kinds)
}

fn read_files(folder: &Path) -> io::Result<Vec<Vec<u8>>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.is_file());
    paths.sort();
    if paths.is_empty() {
        return Err(io::Error::other("it has no files"));
    }
    paths.iter().map(fs::read).collect()
}
