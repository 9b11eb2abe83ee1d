//! Runs the test kit's cluster for `tools/interop/run`. Unlike `batond --dev`, it accepts any server that takes etcd's flags.
#![allow(clippy::print_stdout, reason = "a command line tool")]

use std::os::unix::fs::symlink;
use std::path::{PathBuf, absolute};

use anyhow::Result;
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, Program};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

/// Runs three members until SIGTERM, with their data under $TMPDIR. Prints their endpoints once they serve.
#[derive(Parser)]
#[command(name = "interop-cluster")]
struct Arguments {
    /// Require mutual TLS. The paths of the CA, a client certificate and its key follow the endpoints, separated by tabs.
    #[arg(long)]
    secure: bool,
    /// Existing directory for the server logs.
    #[arg(long)]
    logs: PathBuf,
    /// The server executable.
    server: PathBuf,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = serve(Arguments::parse()) => result,
        _ = terminate.recv() => Ok(()),
    }
}

async fn serve(arguments: Arguments) -> Result<()> {
    let logs = absolute(&arguments.logs)?;
    let authority = Authority::new()?;
    let identity = authority.certify("member", &["localhost", "127.0.0.1"])?;
    let mut cluster = Cluster::on_disk(&Program::new(&arguments.server), 3)?;
    for member in &mut cluster.members {
        // Outside a Cargo test, the kit logs to the cluster's temporary directory.
        let log = logs.join(format!("{}.log", member.name()));
        symlink(log, member.log_file())?;
        if arguments.secure {
            let flags = member.mutual_tls(&identity, &authority.certificate());
            member.start_with(&flags)?;
        } else {
            member.start()?;
        }
    }
    let mut endpoints = Vec::new();
    for member in &mut cluster.members {
        member.serves().await?;
        endpoints.push(member.address());
    }
    let mut fields = vec![endpoints.join(",")];
    if arguments.secure {
        let client = authority.certify("client", &["client"])?;
        let files = [authority.certificate(), client.certificate, client.key];
        fields.extend(files.map(|file| file.display().to_string()));
    }
    println!("{}", fields.join("\t"));
    std::future::pending().await
}
