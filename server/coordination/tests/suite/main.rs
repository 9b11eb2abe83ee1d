//! The unit tests of `batond-coordination`. As an integration test, they spare `cargo test` a
//! second compilation of the crate.

mod classify;
mod cleaner;
mod error_reasons;
mod key_refs;
mod limits;
mod metadata;
mod metric_rules;
mod overdue_claims;
mod page;
mod possible_deadlocks;
mod problems;
mod selectors;
mod subject;
mod turnstiles;
mod validate;
mod wait_graph;

// Small private modules that are compiled here with their own tests.
#[path = "../../src/sessions/changes.rs"]
mod changes;
#[path = "../../src/inspect/conditions.rs"]
mod conditions;
#[path = "../../src/job_queue/detached.rs"]
mod detached;
#[expect(dead_code, reason = "only the server reads a report")]
#[path = "../../src/rpc/last_rollback.rs"]
mod last_rollback;
#[path = "../../src/inspect/leased_key.rs"]
mod leased_key;
#[expect(dead_code, reason = "the other functions are tested through RPCs")]
#[path = "../../src/locks/wait_queue/position.rs"]
mod position;
#[path = "../../src/rpc/renewal_batches.rs"]
mod renewal_batches;
#[expect(dead_code, reason = "`sample` needs a running member")]
#[path = "../../src/locks/wait_queue/revision_age.rs"]
mod revision_age;
#[path = "../../src/sessions/stream_pacer.rs"]
mod stream_pacer;

// `renewal_batches` imports this as `super::error`.
use batond_coordination::rpc::error;
