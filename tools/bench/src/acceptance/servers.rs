//! Runs one measurement on the server under test, and then on the server that it is compared with.

use std::path::PathBuf;

use anyhow::Result;
use baton_test_cluster::process::Program;
use clap::Args;

use crate::{host, target};

/// Default size of a cluster.
pub const MEMBERS: usize = 3;

#[derive(Args, Clone)]
pub struct Servers {
    /// The server under test. Default: batond next to this executable.
    #[arg(long)]
    a: Option<PathBuf>,
    /// The server to compare with, which does not affect the verdict. Default: the installed etcd.
    #[arg(long)]
    pub b: Option<PathBuf>,
    /// Measures only the server under test.
    #[arg(long, conflicts_with = "b")]
    pub alone: bool,
}

impl Servers {
    /// Returns the version and result of each server, starting with the one under test. If the measurement of the second
    /// server fails, prints the error and omits that server.
    pub async fn measure<T>(
        &self,
        measure: impl AsyncFn(Program) -> Result<T>,
    ) -> Result<Vec<(String, T)>> {
        let mut programs = vec![target::batond(self.a.as_deref())?];
        if !self.alone {
            programs.push(target::etcd(self.b.as_deref())?);
        }
        let versions = programs.iter().map(target::version_of);
        let versions: Vec<String> = versions.collect::<Result<_>>()?;
        println!("{}", host::describe());
        let mut results = Vec::new();
        for (program, version) in programs.into_iter().zip(versions) {
            println!("\n{version}");
            match measure(program).await {
                Ok(result) => results.push((version, result)),
                Err(error) if results.is_empty() => return Err(error),
                Err(error) => println!("{version} did not finish: {error:#}"),
            }
        }
        Ok(results)
    }
}
