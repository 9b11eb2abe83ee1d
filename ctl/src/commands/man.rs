//! `batonctl man`: generates manual pages for packaging.

use std::path::PathBuf;

use clap::Args;

use crate::error::Result;

/// Write the man pages to a directory
#[derive(Args, Debug)]
pub struct Man {
    directory: PathBuf,
}

impl Man {
    pub fn run(self, command: clap::Command) -> Result<()> {
        Ok(clap_mangen::generate_to(command, self.directory)?)
    }
}
