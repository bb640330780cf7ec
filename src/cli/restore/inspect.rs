//! `--list` and `--verify`, which need no cluster.

use indicatif::HumanBytes;

use crate::cli::import::backups::{Found, time};
use crate::cli::import::files::RdbFile;
use crate::cli::import::load;
use crate::cli::import::store::Scratch;
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result, count};

pub(crate) fn list(console: &Console<'_>, all: &[Found]) -> Result {
    let mut rows = vec![["TIME", "KIND", "SHARD", "KEYS", "SIZE", "FILE"].map(str::to_owned)];
    for found in all {
        let row = [
            found.stamp.map(time),
            found.manifest().map(|it| it.mark.name().to_owned()),
            found.manifest().map(|it| it.shard.clone()).filter(|it| !it.is_empty()),
            found.manifest().map(|it| it.keys.to_string()),
            found.path.metadata().ok().map(|it| HumanBytes(it.len()).to_string()),
            Some(match &found.manifest {
                Ok(_) => found.path.display().to_string(),
                Err(error) => error.to_string(),
            }),
        ];
        rows.push(row.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
    }
    console.table(&rows, 3);
    Ok(())
}

pub(crate) fn verify(console: &Console<'_>, all: &[Found]) -> Result {
    let mut failed = 0;
    for Found { path, .. } in all {
        let name = path.display().to_string();
        match RdbFile::open(path.clone()).and_then(|file| decode(console, &file)) {
            Ok(summary) => console.say(format!("OK      {name}: {summary}")),
            Err(Error::Failed(why)) => {
                let why = why.strip_prefix(&format!("{name}: ")).unwrap_or(&why);
                console.say(format!("FAILED  {name}: {why}"));
                failed += 1;
            }
            Err(error) => return Err(error),
        }
    }
    match failed {
        0 => Ok(()),
        _ => Err(Error::Failed(format!("{failed} of {} failed", count(all.len(), "file")))),
    }
}

/// Decodes every value, even if it has expired since, and describes the result.
fn decode(console: &Console<'_>, file: &RdbFile) -> Result<String> {
    let (mut scratch, mut keys, mut bytes) = (Scratch::new(0), 0u64, 0);
    let metadata = file.read(&mut |part, is_last| {
        let size = scratch.measure(&part, is_last)?;
        if is_last {
            (keys, bytes) = (keys + 1, bytes + size);
        }
        console.check_signals()
    })?;
    metadata.libraries.iter().try_for_each(|code| scratch.load_library(code).map(drop))?;
    match metadata.is_aof {
        true => Err(Error::Failed(load::AOF.to_owned())),
        false => Ok(format!("{}, {} in memory", count(keys, "key"), HumanBytes(bytes))),
    }
}
