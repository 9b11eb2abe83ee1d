//! Baton's server, as a library so that tests and the simulator can run it in-process. It promises no stable API.

pub mod api;
pub mod node;
