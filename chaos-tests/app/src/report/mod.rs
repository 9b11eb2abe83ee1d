//! The reports of a run: terminal text, HTML, JUnit XML and JSON.

mod junit;
mod page;
mod summary;
mod timeline;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Result};
use chaos_tests::report::text;
use chaos_tests::run::write_json;

pub use self::summary::{Report, command_line};
use crate::check;

impl Report<'_> {
    fn text(&self) -> String {
        let mut lines = vec![String::new(), text::judgements(self.verdict, "passed")];
        for judgement in &self.verdict.judgements {
            lines.extend(
                check::remedy(judgement)
                    .map(|it| format!("Remedy for {}: {it}", judgement.checker)),
            );
        }
        lines.extend(
            check::coverage::tested(self.history)
                .iter()
                .map(|it| format!("Coverage of {it}")),
        );
        lines.extend(self.notes().iter().map(|note| format!("Note: {note}")));
        lines.extend(self.cause.iter().map(|it| format!("Cause: {it}")));
        lines.push(format!(
            "Report: {}",
            self.directory.join("report.html").display()
        ));
        lines.push(format!("Run again: {}", self.command()));
        lines.push(format!("{}  {}\n", self.verdict.outcome, self.meaning()));
        lines.join("\n")
    }

    pub fn print(&self) {
        // A closed pipe must not change the exit code.
        let _ = io::stdout().write_all(self.text().as_bytes());
    }

    pub fn save(&self) -> Result<()> {
        let file = |name: &str| self.directory.join(name);
        write_json(&file("verdict.json"), self.verdict)?;
        write(&file("history.json"), &serde_json::to_string(self.history)?)?;
        write(&file("report.html"), &page::page(self))?;
        let junit = self.options.junit.clone().unwrap_or(file("junit.xml"));
        write(
            &junit,
            &junit::document(self.verdict, self.history.now, &self.text()),
        )
    }
}

/// Writes a file, and creates its directory if necessary.
pub fn write(path: &Path, text: &str) -> Result<()> {
    let written = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, text));
    written.with_context(|| format!("cannot write {}", path.display()))
}
