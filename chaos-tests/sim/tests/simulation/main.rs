//! Tests on simulated clusters. They share one binary because each would link the whole server.

mod episodes;
mod failpoints;
mod recipes;
mod regress;
