//! Tests of the storage layer across restarts, crashes and disk corruption.

mod alignment;
mod contract;
mod crash;
mod damage;
mod data_dir;
mod helpers;
mod log;
mod rows;
mod state;
