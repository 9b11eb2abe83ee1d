//! A run's directory: its plan, metadata and history.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::history::{History, Member};
use crate::plan::Plan;

/// Metadata that a replay or a report needs in addition to the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunMode {
    /// Real processes.
    Real {
        /// Path of the server executable.
        server: PathBuf,
        /// Output of `--version`.
        version: String,
        /// Unix time of the history's time zero, in microseconds. Used to correlate server logs.
        began_unix_us: u64,
    },
    /// Simulation, which the plan's seed reproduces.
    Simulated,
}

impl RunMode {
    /// Writes `run.json` into a run's directory.
    pub fn save(&self, directory: &Path) -> io::Result<()> {
        write_json(&directory.join("run.json"), self)
    }
}

/// A run that was loaded from its directory.
#[derive(Debug, Clone, PartialEq)]
pub struct Run {
    /// The run's directory.
    pub directory: PathBuf,
    /// The plan.
    pub plan: Plan,
    /// The run's metadata.
    pub made: RunMode,
    /// The recorded history.
    pub history: History,
}

impl Run {
    /// Reads `plan.json`, `run.json` and `history.jsonl`.
    pub fn load(directory: &Path) -> io::Result<Self> {
        let plan = plan_of(directory)?;
        let history = directory.join("history.jsonl");
        if !history.exists() {
            let why = "the run has no history, because campaigns delete those of VALID runs without --keep. Its plan can still be \
                 replayed";
            return Err(named(
                directory,
                io::Error::new(io::ErrorKind::NotFound, why),
            ));
        }
        Ok(Self {
            directory: directory.to_owned(),
            plan,
            made: read_json(&directory.join("run.json"))?,
            history: History::load(&history)?,
        })
    }

    /// Returns the path of a member's server log.
    pub fn log(&self, member: Member) -> PathBuf {
        self.directory.join(format!("members/m{member}/log"))
    }
}

/// Reads the plan from a run's directory.
pub fn plan_of(directory: &Path) -> io::Result<Plan> {
    let plan = directory.join("plan.json");
    if !plan.exists() {
        let why = io::Error::new(
            io::ErrorKind::NotFound,
            "not a run directory: plan.json is missing",
        );
        return Err(named(directory, why));
    }
    read_json(&plan)
}

/// Removes all files of a run except the plan, so that they are not mistaken for those of the next run.
pub fn clear(directory: &Path) -> io::Result<()> {
    let files = [
        "history.jsonl",
        "run.json",
        "verdict.json",
        // Older releases wrote it.
        "junit.xml",
        "report.html",
        "repro.sh",
        "shrunk.json",
    ];
    let directories = ["members", "shrunk", "trial"];
    let removed = files
        .map(|name| (name, fs::remove_file(directory.join(name))))
        .into_iter()
        .chain(directories.map(|name| (name, fs::remove_dir_all(directory.join(name)))));
    for (name, removed) in removed {
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(named(&directory.join(name), error));
            }
            _ => {}
        }
    }
    Ok(())
}

fn named(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Reads a JSON file.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let text = fs::read_to_string(path).map_err(|error| named(path, error))?;
    serde_json::from_str(&text).map_err(|error| named(path, error.into()))
}

/// Writes a pretty-printed JSON file.
pub fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut text = serde_json::to_string_pretty(value)?;
    text.push('\n');
    fs::write(path, text).map_err(|error| named(path, error))
}
