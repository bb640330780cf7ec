//! The result files of a run.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use super::BenchError;
use crate::base::terminal;
use crate::driver::environment::Environment;
use crate::program::options::Files;
use crate::report::hlog::HistogramLog;
use crate::report::html::{self, Head};
use crate::report::{Run, hgrm, json, part_path};
use crate::workload::load::Load;

/// The interval log, if the options ask for one.
pub struct Log {
    log: Option<HistogramLog<BufWriter<File>>>,
    path: String,
    failure: Option<io::Error>,
}

impl Log {
    pub fn open(path: Option<&Path>, environment: &Environment) -> Result<Self, BenchError> {
        let Some(path) = path else {
            return Ok(Self { log: None, path: String::new(), failure: None });
        };
        let comments: Vec<String> = environment
            .facts
            .iter()
            .map(|(name, value)| format!(" {name}: {}", value.replace('\n', " ")))
            .collect();
        let file = File::create(path).map(BufWriter::new);
        let log = file.and_then(|file| HistogramLog::new(file, &comments)).map_err(failed(path))?;
        Ok(Self { log: Some(log), path: path.display().to_string(), failure: None })
    }

    pub(super) fn begin_test(&mut self, load: &Load) {
        if let Some(log) = &mut self.log {
            log.begin_test(load.warmup);
        }
    }

    pub(super) fn write(&mut self, title: &str, interval: &crate::measure::collect::Interval) {
        if let Some(log) = &mut self.log
            && self.failure.is_none()
        {
            self.failure = log.write(title, interval).err();
        }
    }

    pub fn finish(self) -> Result<(), BenchError> {
        let Some(log) = self.log else { return Ok(()) };
        let finished = match self.failure {
            Some(error) => Err(error),
            None => log.finish(),
        };
        finished.map_err(|source| BenchError::Write { path: self.path, source })
    }
}

/// Checks before a run that the result files are writable, without changing them. A run with result
/// files continues if stdout is closed.
pub fn check_files<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Result<(), BenchError> {
    for path in paths {
        let tried = match fs::metadata(path) {
            Ok(found) if found.is_file() || found.is_dir() => {
                File::options().append(true).open(path).map(drop)
            }
            // Do not open a named pipe: its reader would see EOF when we close it.
            Ok(_) => Ok(()),
            Err(_) if path.is_symlink() => File::create(path).map(drop),
            Err(_) => File::create_new(path).and_then(|_| fs::remove_file(path)),
        };
        tried.map_err(failed(path))?;
        terminal::outlive_reader();
    }
    Ok(())
}

/// Writes the result files that the options name.
pub fn write_files(files: &Files, run: &Run<'_>, head: &Head<'_>) -> Result<(), BenchError> {
    if let Some(path) = &files.hgrm {
        for outcome in run.outcomes {
            let path = match run.outcomes {
                [_] => path.clone(),
                _ => part_path(path, &outcome.title),
            };
            let latencies = &outcome.measured.totals.latencies;
            write_file(&path, |out| hgrm::write(out, &latencies.response))?;
            if let Some(service) = &latencies.service {
                write_file(&part_path(&path, "service"), |out| hgrm::write(out, service))?;
            }
        }
    }
    if let Some(path) = &files.json {
        write_file(path, |out| writeln!(out, "{:#}", json::value(run)))?;
    }
    if let Some(path) = &files.html {
        write_file(path, |out| out.write_all(html::page(run, head).as_bytes()))?;
    }
    Ok(())
}

pub(crate) fn write_file(
    path: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> Result<(), BenchError> {
    let written = File::create(path).map(BufWriter::new).and_then(|mut out| {
        write(&mut out)?;
        out.flush()
    });
    written.map_err(failed(path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> BenchError {
    move |source| BenchError::Write { path: path.display().to_string(), source }
}
