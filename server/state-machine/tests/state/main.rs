//! Tests of the state machine, rule by rule and against a reference model.

mod alarms;
mod auth;
mod compaction;
mod cost;
mod counters;
mod dedup;
mod guards;
mod hash;
mod hold_ids;
mod holds;
mod leases;
mod loading;
mod members;
mod queue;
mod quotas;
mod ranges;
mod reference;
mod sessions;
mod txns;
mod v2;
mod waiters_cost;
mod world;
mod writes;
