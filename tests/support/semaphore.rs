//! A weighted semaphore that processes share. Each unit is the lock on a file, so the kernel
//! returns the units of a process that dies.

use std::fs::{self, File, TryLockError};
use std::path::PathBuf;

pub struct Semaphore {
    pub folder: PathBuf,
    pub capacity: usize,
}

/// One unit, which is returned on drop.
pub struct Unit(File);

impl Drop for Unit {
    fn drop(&mut self) {
        // Closing is not enough while another thread's child has yet to call exec.
        self.0.unlock().unwrap();
    }
}

impl Semaphore {
    /// Takes all of the units or none.
    pub fn try_acquire(&self, count: usize) -> Option<Vec<Unit>> {
        fs::create_dir_all(&self.folder).unwrap();
        // Two callers could otherwise each take a part, and both fail.
        let turn = Unit(self.open("turn"));
        turn.0.lock().unwrap();
        let free = (0..self.capacity).filter_map(|number| {
            let file = self.open(&number.to_string());
            match file.try_lock() {
                Ok(()) => Some(Unit(file)),
                Err(TryLockError::WouldBlock) => None,
                Err(TryLockError::Error(error)) => panic!("{}: {error}", self.folder.display()),
            }
        });
        Some(Vec::from_iter(free.take(count))).filter(|units| units.len() == count)
    }

    fn open(&self, name: &str) -> File {
        let path = self.folder.join(name);
        let file = File::options().append(true).create(true).open(&path);
        file.unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    }
}
