//! Measures the tables of `bench/README.md` again. [`page`] finds and rewrites them.

mod page;

use std::path::PathBuf;
use std::process::Stdio;
use std::{env, fs, io};

use clap::Args;

use crate::error::{Error, Result, file_error};
use crate::process::{run_tool, tethered};
use crate::server::{mayfly_binary, words};
use crate::{interrupt, machine};

const README: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/README.md");

/// In the page's commands, this stands for the file that `--redisraft` names.
const MODULE: &str = "redisraft.so";

#[derive(Args)]
pub struct Options {
    /// Run only the commands that contain this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// The RedisRaft module. Without it, the tables that need it are not measured
    #[arg(long, value_name = "PATH")]
    redisraft: Option<String>,
    /// The page to rewrite [default: bench/README.md]
    #[arg(long, value_name = "FILE", default_value = README, hide_default_value = true)]
    page: PathBuf,
}

pub fn run(options: &Options) -> Result<()> {
    let read = || fs::read_to_string(&options.page).map_err(file_error(&options.page));
    let only = options.only.clone().unwrap_or_default();
    let mut commands = page::commands(&read()?)?;
    commands.retain(|command| command.contains(&only));
    if commands.is_empty() {
        return Err(Error::NoFigures(only));
    }
    if let Some(module) = &options.redisraft {
        fs::metadata(module).map_err(file_error(module))?;
    }
    let server = mayfly_binary()?;
    let version = run_tool(&server, &words("--version"))?;
    let mut failed = Vec::new();
    for command in commands {
        let Some(arguments) = arguments(&command, options.redisraft.as_deref()) else {
            eprintln!("figures: skipping bench {command}: it needs --redisraft");
            continue;
        };
        eprintln!("figures: running bench {command}");
        let Some(printed) = measure(&arguments, &server)? else {
            failed.push(command);
            continue;
        };
        let (version, machine, date) = (version.trim(), machine::describe(), machine::date());
        let stamp = format!("`bench {command}`, with {version}, on {machine}, {date}:");
        let text = format!("{stamp}\n\n{}", page::excerpt(&printed, &machine));
        // Read again, to keep any edit that was made during the measurement.
        let page = page::replace(&read()?, &command, &text)?;
        fs::write(&options.page, page).map_err(file_error(&options.page))?;
    }
    if failed.is_empty() { Ok(()) } else { Err(Error::Figures(failed)) }
}

/// `None` if the command needs the module, and there is none.
fn arguments(command: &str, module: Option<&str>) -> Option<Vec<String>> {
    let argument = |word| if word == MODULE { module.map(str::to_owned) } else { Some(word) };
    words(command).into_iter().map(argument).collect()
}

/// Returns what the benchmark prints, or `None` if it fails. It reports its own errors.
fn measure(arguments: &[String], server: &str) -> Result<Option<String>> {
    let own = env::current_exe().map_err(Error::OwnPath)?;
    let mut child = tethered(&own.to_string_lossy())
        .args(arguments)
        .env("MAYFLY_BIN", server)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(file_error(&own))?;
    let output = child.stdout.take().expect("invariant: it is piped");
    let printed = io::read_to_string(output).map_err(file_error(&own))?;
    let status = child.wait().map_err(file_error(&own))?;
    interrupt::check()?;
    eprint!("{printed}");
    Ok(status.success().then_some(printed))
}

#[test]
fn only_a_command_that_names_the_module_needs_it() {
    let command = "compare --redisraft redisraft.so";
    assert_eq!(arguments(command, Some("a b.so")).unwrap(), ["compare", "--redisraft", "a b.so"]);
    assert_eq!(arguments(command, None), None);
    assert_eq!(arguments("memory", None).unwrap(), ["memory"]);
}
