//! The context that every command receives.

use baton_client::Client;

use crate::flags::Flags;
use crate::output::Output;

/// The client, global flags and output format of one invocation.
#[derive(Clone, Debug)]
pub struct Context {
    pub client: Client,
    pub flags: Flags,
    pub output: Output,
}
