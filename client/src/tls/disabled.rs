//! The stand-in for a build without TLS, which refuses every use of it.

use std::io;

use super::{MISSING, Source, Tls, require};
use crate::Error;

pub(crate) struct Ready;

impl Ready {
    pub(crate) fn new(first: Tls, _: Option<Source>) -> Result<Self, Error> {
        if first != Tls::default() {
            require(format_args!("cannot use TLS settings"))?;
        }
        Ok(Self)
    }

    pub(crate) async fn connect<S>(&self, _: S, _: &str) -> Result<S, String> {
        Err(MISSING.to_owned())
    }
}

pub(crate) fn explain(error: &io::Error) -> String {
    error.to_string()
}
