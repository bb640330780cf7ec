//! Reads the ACL file, which defines one user per line.

use std::io;
use std::path::{Path, PathBuf};

use crate::base::limits::ACL_FILE_BYTES_MAX;
use crate::engine::state::acl::{Acl, AclError, parse_line};
use crate::sys::text_file;

/// The name and the rules of each user.
pub(crate) type UserLines = Vec<(Vec<u8>, Vec<Vec<u8>>)>;

/// Why an ACL file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{0}: {1}")]
    Unreadable(PathBuf, #[source] io::Error),
    #[error("{0}: too large for an ACL file")]
    TooLong(PathBuf),
    #[error("{path}:{line}: {source}")]
    Line { path: PathBuf, line: usize, source: AclError },
}

/// Reads and validates an ACL file.
pub(crate) fn read_file(path: &Path) -> Result<UserLines, FileError> {
    let bytes = text_file::read(path, ACL_FILE_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => FileError::TooLong(path.to_owned()),
        _ => FileError::Unreadable(path.to_owned(), error),
    })?;
    let mut users = UserLines::new();
    for (position, line) in bytes.split(|byte| *byte == b'\n').enumerate() {
        let at_line =
            |source| FileError::Line { path: path.to_owned(), line: position + 1, source };
        let Some(user) = parse_line(line).map_err(at_line)? else { continue };
        // The earlier users are valid, so an error belongs to this line.
        users.push(user);
        Acl::default().replace_users(&users).map_err(at_line)?;
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_and_mistakes_are_placed() {
        let path = std::env::temp_dir().join(format!("mayfly-acl-{}", std::process::id()));
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            let users = read_file(&path);
            std::fs::remove_file(&path).unwrap();
            users.map(|users| users.len()).map_err(|error| error.to_string())
        };
        assert_eq!(read("# all\nuser a on >p ~x +get\r\n\nuser b (+get ~y) on\n"), Ok(2));
        let cases = [
            ("user a on\nusr b\n", ":2: a line does not begin with 'user' and a name"),
            ("user a nope\n", ":1: Error in ACL SETUSER modifier 'nope': Syntax error"),
            ("user a on\n\nuser a off\n", ":3: Duplicate user 'a' found"),
            ("user a (+get\n", ":1: Unmatched parenthesis in acl selector starting at '(+get'."),
        ];
        for (text, expected) in cases {
            let error = read(text).unwrap_err();
            assert!(error.ends_with(expected), "{error}");
        }
        assert!(read_file(Path::new("/nowhere/at/all")).is_err());
        assert!(matches!(read_file(Path::new("/dev/zero")), Err(FileError::TooLong(_))));
    }
}
