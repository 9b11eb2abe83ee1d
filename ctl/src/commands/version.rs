//! `batonctl version`.

use clap::Args;

use crate::arguments::Program;
use crate::error::Result;
use crate::output;

/// The etcd API version that `batonctl` implements.
const API_VERSION: &str = "3.7";
/// The etcd release whose tools `batonctl` stands in for.
const ETCD_VERSION: &str = "3.7.1";

/// Print the version of batonctl
#[derive(Args, Debug)]
pub struct Version {}

impl Version {
    pub fn run(self) -> Result<()> {
        let own = format!("batonctl version: {}\n", env!("CARGO_PKG_VERSION"));
        let api = format!("API version: {API_VERSION}\n");
        // Scripts choose flags by the version in the first line.
        let versions = match Program::current() {
            Program::Batonctl => own + &api,
            alias => format!("{} version: {ETCD_VERSION}\n{api}{own}", alias.name()),
        };
        output::print(versions + &baton_cli_common::build_info!())
    }
}
