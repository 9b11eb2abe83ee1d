//! `batonctl debug bundle`: one archive with the status, metrics and settings of all members.

mod collect;

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Subcommand;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::context::Context;
use crate::error::{BAD_CONNECTION, Failure, Result};
use crate::output::{self, json_line, on_one_line, print_stderr};
use collect::Report;
pub use collect::anonymous_client;

/// The archive's top-level directory.
const ROOT: &str = "baton-debug";

/// Collect information for a bug report
#[derive(Debug, Subcommand)]
pub enum Debugging {
    /// Save the status, metrics and settings of all members in one archive
    #[command(after_help = "\
The archive contains no stored values, passwords or tokens. It does contain addresses, file paths,
and the names of locks and queues that have a problem or appear in the metrics.

Members that are down are listed in summary.txt. With authentication enabled, collecting the
settings requires the root role. Authenticating requires quorum, so without quorum the archive
contains only metrics and health checks.

Examples:
  batonctl debug bundle
  batonctl --endpoints 10.0.0.1:2379,10.0.0.2:2379 debug bundle incident.tar.gz")]
    Bundle {
        /// The .tar.gz file to create [default: baton-debug-TIME.tar.gz]
        file: Option<PathBuf>,
    },
}

impl Debugging {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Self::Bundle { file } = self;
        #[allow(clippy::disallowed_methods, reason = "batonctl is never simulated")]
        let now = SystemTime::now();
        let time = humantime::format_rfc3339_seconds(now).to_string();
        let default = || format!("{ROOT}-{}.tar.gz", time.replace([':', '-'], "")).into();
        let path: PathBuf = file.unwrap_or_else(default);
        let name = path.display().to_string();

        let reports = collect::from_all_members(context).await?;
        let mut summary = format!(
            "Collected at {time}\nbatonctl version: {}\n{}",
            env!("CARGO_PKG_VERSION"),
            baton_cli_common::build_info!()
        );
        let mut files = Vec::new();
        for (index, report) in reports.iter().enumerate() {
            let directory = directory(index, report);
            summary += &format!("\n{directory}: {}\n", on_one_line(&report.endpoint));
            for (what, why) in &report.missing {
                let line = on_one_line(&format!("cannot collect {what}: {why}"));
                print_stderr(format_args!("{}: {line}", on_one_line(&report.endpoint)));
                summary += &format!("  {line}\n");
            }
            let own = report.files.iter();
            files.extend(own.map(|(file, content)| (format!("{directory}/{file}"), &content[..])));
        }
        if files.is_empty() {
            let text = "no member responded, so no bundle was written: check --endpoints and the TLS flags";
            return Err(Failure::new(BAD_CONNECTION, text));
        }
        files.insert(0, ("summary.txt".to_owned(), summary.as_bytes()));

        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(0o600).open(&path);
        let file =
            file.map_err(|error| Failure::error(format!("cannot create {name}: {error}")))?;
        let modified = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        write_archive(file, &files, modified).map_err(|error| {
            let _ = std::fs::remove_file(&path);
            Failure::error(format!("cannot write {name}: {error}"))
        })?;

        let responded = reports.iter().filter(|it| !it.files.is_empty()).count();
        if context.output.is_json() {
            return json_line(|json| {
                json.object(|json| {
                    json.field("file").text(&name);
                    json.field("members").plain(reports.len());
                    json.field("responded").plain(responded);
                });
            });
        }
        let members = reports.len();
        output::print(format!(
            "Saved {name} ({responded} of {members} members responded)\n"
        ))
    }
}

/// Returns a unique directory name. A member's name is arbitrary text, so only harmless characters are kept.
fn directory(index: usize, report: &Report) -> String {
    let name = report.name.as_deref().unwrap_or("unknown").chars();
    let name = name.filter(|it| it.is_ascii_alphanumeric() || ['-', '_'].contains(it));
    format!("{}-{}", index + 1, name.take(50).collect::<String>())
}

fn write_archive(file: File, files: &[(String, &[u8])], modified: u64) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(modified);
        archive.append_data(&mut header, format!("{ROOT}/{path}"), *content)?;
    }
    archive.into_inner()?.finish().map(drop)
}
