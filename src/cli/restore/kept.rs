//! Names the keys that a restore leaves alone although their saved values differ. After a flush,
//! those are the queues and counters that applications have created again.

use crate::cli::import::cluster::Cluster;
use crate::cli::import::compare::{Comparison, MISSING};
use crate::cli::import::load::Keys;
use crate::cli::import::options::Selection;
use crate::cli::import::store::{KeySet, quote};
use crate::cli::job::{Error, Result, count};

pub(crate) fn report(
    target: &mut Cluster<'_>,
    keys: &Keys<'_>,
    selection: &Selection,
    kept: &KeySet,
) -> Result {
    if kept.count() == 0 {
        return Ok(());
    }
    let (console, mut comparison) = (target.console, Comparison::of_values());
    let (mut different, mut example) = (0u64, None);
    let outcome = keys.decode(
        target,
        &mut |part| kept.contains(part.database, &part.key),
        &mut |saved, target, database, keys| {
            comparison.find(saved, target, database, keys, &mut |key, how| {
                // A full cache has evicted it meanwhile.
                if how == MISSING {
                    return Ok(());
                }
                if example.is_none() {
                    console.say("These keys are kept, but differ from the backup:");
                    example = Some(options_for(selection, database, key));
                }
                different += 1;
                console.say(format!("  database {database}: {}", quote(key)));
                Ok(())
            })
        },
    );
    match outcome {
        // The restore itself has not failed.
        Err(Error::Failed(why)) => {
            console.say(format!("Warning: more kept keys may differ: {why}."))
        }
        outcome => outcome?,
    }
    comparison.report_skipped(target);
    if let Some(options) = example {
        console.say(format!(
            "Warning: the saved contents of {} are not restored. To get one under another name, \
             restore the same backup with:\n  {options} --prefix restored:\nTo get it in a spare \
             database, use --to-database instead of --prefix.",
            count(different, "key")
        ));
    }
    Ok(())
}

/// The options that select a key, given its name and database in the cluster.
fn options_for(selection: &Selection, database: u64, key: &[u8]) -> String {
    let escape = |byte: &u8| match *byte {
        b'*' | b'?' | b'[' | b'\\' => format!("\\{}", char::from(*byte)),
        b' '..=b'~' if *byte != b'\'' => char::from(*byte).to_string(),
        // A wildcard is safe in any shell and terminal.
        _ => "?".to_owned(),
    };
    let pattern: String = key[selection.prefix.len()..].iter().map(escape).collect();
    format!("--from-database {} --match='{pattern}'", selection.from_database.unwrap_or(database))
}
