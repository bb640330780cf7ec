//! LOLWUT: draws a swarm of mayflies over water, with the version below.

use super::Context;
use crate::base::random::Random;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::command::Cost::Linear;
use crate::engine::command::{Categories, CommandSpec, Docs, Flags, Forward, Keys};
use crate::level::Level;

/// The size of a picture, in characters.
const COLUMNS: usize = 64;
const ROWS: usize = 14;

/// Mayflies seen from the side, three rows each.
const FLIES: [[&str; 3]; 3] =
    [[r"  \ | /", r"---(o)=", r"  / "], [r"_ \\", r" `-=@o", r"  ''"], [r" //_", r"<=@-.", r"  `"]];

/// LOLWUT `[VERSION version] [argument ...]`. The arguments must be numbers, and do not change the
/// picture.
fn lolwut(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let numbers = match arguments {
        [word, version, rest @ ..] if is_word(word, "VERSION") => {
            integer(version)?;
            rest
        }
        arguments => arguments,
    };
    numbers.iter().try_for_each(|number| integer(number).map(drop))?;
    let text = draw(context.random, context.level);
    context.reply.verbatim(&text);
    Ok(())
}

fn draw(random: &mut Random, level: Level) -> String {
    let mut rows = vec![vec![' '; COLUMNS]; ROWS];
    for _ in 0..6 + random.below(6) {
        let fly = FLIES[random.below(FLIES.len())];
        let (left, top) = (random.below(COLUMNS - 8), random.below(ROWS - 5));
        for (row, line) in fly.iter().enumerate() {
            for (column, letter) in line.chars().enumerate().filter(|(_, letter)| *letter != ' ') {
                rows[top + row][left + column] = letter;
            }
        }
    }
    for row in &mut rows[ROWS - 2..] {
        row.iter_mut().for_each(|place| *place = ['~', '~', '-', ' '][random.below(4)]);
    }
    let mut text = String::new();
    for row in rows {
        let line: String = row.into_iter().collect();
        text.push_str(line.trim_end());
        text.push('\n');
    }
    // A script can store this text, so it must not depend on which binary a node runs.
    let (version, redis) = (level.first_version(), crate::level::REDIS_VERSION);
    text + &format!("\nMayfly {version}: it lives a day, the swarm lives on. Redis ver. {redis}\n")
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("lolwut", -1, Flags::READONLY.union(Flags::FAST), Keys::NONE, lolwut,
        Docs::new("server", "5.0.0", "O(1)", "Draws a swarm of mayflies and the version."))
        .takes("version:integer?='VERSION' argument:integer?*")
        .in_categories(Categories::empty()).costs(Linear(|_, _| 100)).samples(&[""])
        .forwards(Forward::Local),
];

#[cfg(test)]
mod tests {
    use crate::engine::base::reply::Protocol;
    use crate::engine::testing::{check_all, engine, run_line};
    use crate::level::Level;

    #[test]
    fn the_version_depends_only_on_the_cluster_level() {
        for (level, version) in [(Level::LOWEST, "0.8.0"), (Level::HIGHEST, "0.9.0")] {
            let mut engine = engine();
            engine.set_level(level);
            let text = String::from_utf8(run_line(&mut engine, Protocol::Resp3, "LOLWUT")).unwrap();
            assert!(text.contains(&format!("\nMayfly {version}: ")), "{text}");
        }
    }

    #[test]
    fn the_picture_ends_with_the_version() {
        let mut engine = engine();
        for line in ["LOLWUT", "lolwut version 5 40 2", "LOLWUT 1 2 3"] {
            let reply = run_line(&mut engine, Protocol::Resp3, line);
            let text = String::from_utf8(reply).unwrap();
            assert!(text.contains("txt:") && text.contains('~'), "{text}");
            assert!(text.ends_with("Redis ver. 8.8.0\n\r\n"), "{text}");
        }
        let not_integer = "-ERR value is not an integer or out of range\r\n";
        check_all(&mut engine, &[("LOLWUT VERSION x", not_integer), ("LOLWUT x", not_integer)]);
    }
}
