//! A layer of `batond`: the steps that all RPCs share, and the server-side recipes.
//! It promises no stable API.

pub mod coordination;
pub mod rpc;

use batond_base::{auth, base, config, telemetry};
use batond_replication::{core, peer};
use batond_storage::{apply, storage, watch};
