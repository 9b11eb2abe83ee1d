//! Tests on simulated clusters.

mod episodes;
mod recipes;
mod regress;
