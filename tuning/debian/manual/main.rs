//! Writes man pages and shell completions from the binaries' own command-line definitions, so that
//! they always cover every option.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, CommandFactory, value_parser};
use clap_complete::Shell;
use clap_mangen::Man;
use mayfly_loadgen::program::compare::CompareOptions;
use mayfly_loadgen::program::failover::FailoverOptions;

fn main() {
    let folder = Arg::new("FOLDER").required(true).value_parser(value_parser!(PathBuf));
    let mut own = Command::new("mayfly-manual")
        .about(env!("CARGO_PKG_DESCRIPTION"))
        .arg(folder.help("Output directory, laid out like /usr/share"))
        .arg(Arg::new("DATE").required(true).help("Date shown in the man pages, as YYYY-MM-DD"));
    let matches = own.get_matches_mut();
    let share: &PathBuf = matches.get_one("FOLDER").expect("invariant: it is required");
    let date: &String = matches.get_one("DATE").expect("invariant: it is required");
    for program in [mayfly::command(), loadgen()] {
        let mut program = program.disable_help_subcommand(true);
        program.build();
        let written =
            write_pages(&program, date, share).and_then(|()| write_completions(program, share));
        if let Err(error) = written {
            own.error(ErrorKind::Io, format!("{}: {error}", share.display())).exit();
        }
    }
}

/// The load generator has a separate parser for each mode. Here they become subcommands.
fn loadgen() -> Command {
    // The parent uses -h for the host, which disables clap's help flag in its subcommands too.
    let help = Arg::new("help").short('h').long("help").action(ArgAction::Help).help("Print help");
    mayfly_loadgen::command()
        .subcommand(FailoverOptions::command().name("failover").arg(&help))
        .subcommand(CompareOptions::command().name("compare").arg(&help))
}

/// Writes a page for the command and one for each of its subcommands.
fn write_pages(command: &Command, date: &str, share: &Path) -> io::Result<()> {
    let page = Man::new(command.clone())
        .date(date)
        .source(concat!("Mayfly ", env!("CARGO_PKG_VERSION")))
        .manual("Mayfly Manual");
    let mut text = Vec::new();
    page.render(&mut text)?;
    write(&share.join("man/man1").join(page.get_filename()), &text)?;
    command.get_subcommands().try_for_each(|command| write_pages(command, date, share))
}

fn write_completions(mut program: Command, share: &Path) -> io::Result<()> {
    let name = program.get_name().to_owned();
    for (shell, path) in [
        (Shell::Bash, format!("bash-completion/completions/{name}")),
        (Shell::Fish, format!("fish/vendor_completions.d/{name}.fish")),
        (Shell::Zsh, format!("zsh/vendor-completions/_{name}")),
    ] {
        let mut text = Vec::new();
        clap_complete::generate(shell, &mut program, &name, &mut text);
        // For bash, clap_complete spells a hyphen of the program's name in two ways, and so never
        // finds the options of a subcommand.
        let text = String::from_utf8_lossy(&text)
            .replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"));
        write(&share.join(path), text.as_bytes())?;
    }
    Ok(())
}

fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    fs::create_dir_all(path.parent().expect("invariant: each path has a parent"))?;
    fs::write(path, text)
}
