//! `batonctl version`.

use clap::Args;

use crate::built;
use crate::error::Result;
use crate::output;

/// The etcd API version that `batonctl` implements.
const API_VERSION: &str = "3.7";

/// Print the version of batonctl
#[derive(Args, Debug)]
pub struct Version {}

impl Version {
    pub fn run(self) -> Result<()> {
        output::print(format!(
            "batonctl version: {}\nAPI version: {API_VERSION}\n{}",
            env!("CARGO_PKG_VERSION"),
            built::lines()
        ))
    }
}
