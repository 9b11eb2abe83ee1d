//! Checks each step of a generated history against the promises of level 17 and later, by reading whole directories.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::command::Op;
use baton_proto::log::{QuotaLimits, QuotaSubject, SetQuota};
use baton_recipes_core::job_queue::step::follow_ups;
use baton_recipes_core::job_queue::{JobEvent, JobMetadata};
use baton_state_machine::{Applied, Effect, QUOTA_METADATA_LEVEL};

use super::*;
use crate::world::{Request, delete, delete_range};

#[derive(Default)]
pub(super) struct Oracle {
    /// The jobs whose successor was pushed with `REPLACE`.
    superseded: BTreeSet<String>,
}

impl Oracle {
    pub fn apply(&mut self, world: &mut World, request: Request) -> Applied {
        let Some(Op::QueueStep(step)) = request.0.clone() else {
            return world.apply(request);
        };
        let is_checked = step.rules >= 17;
        if is_checked && follow_ups(&step).next().is_some() {
            match step.rules {
                ..22 => check_follow_ups(world, step.clone()),
                _ => drop(limited(world, Some(1), Some(1)).step(QueueStep {
                    claims: Vec::new(),
                    ..step.clone()
                })),
            }
        }
        let sizes = |world: &World| {
            (
                world.state.queue_len(&keys()),
                world.count(Dir::Dead) as u64,
            )
        };
        let (len, dead) = sizes(world);
        let applied = world.apply(request);
        let [pushed, completed, died] = [
            JobEvent::Pushed,
            JobEvent::Completed,
            JobEvent::DeadLettered,
        ]
        .map(|event| count(&applied, event));
        // The deletion of a superseded job has no event. The reference model accounts for those.
        if step.rules < 20 {
            assert_eq!(sizes(world), (len + pushed - completed - died, dead + died));
        }
        if let Ok(Response::QueueStep(outcome)) = &applied.outcome {
            for (finish, it) in step.finish.iter().zip(&outcome.result.finished) {
                let is_retried = finish.action() == Action::Fail
                    && !(it.is_lost || it.is_dead || it.is_superseded);
                assert!(
                    !(is_retried && self.superseded.contains(&finish.id)),
                    "{finish:?}"
                );
            }
            if is_checked && !outcome.result.is_full {
                self.check_replacements(world, &step);
            }
        }
        applied
    }

    /// The job that has a key equals the last replacement, whatever its state.
    fn check_replacements(&mut self, world: &World, step: &QueueStep) {
        let replaces = |job: &&QueuePush| job.on_duplicate == pb::OnDuplicate::Replace as i32;
        let last: BTreeMap<_, _> = step
            .push
            .iter()
            .filter(replaces)
            .map(|job| (&job.key, job))
            .collect();
        for (key, job) in last {
            let holder = world.value(&keys().path(Dir::Dedup, key)).unwrap();
            let entries = [Dir::Item, Dir::Later, Dir::Group]
                .map(|dir| world.range(keys().all(dir)).unwrap().kvs);
            let names = [holder.clone(), holder.replacen('/', "-", 1)];
            let entry = entries
                .iter()
                .flatten()
                .find(|it| names.iter().any(|name| it.key.ends_with(name.as_bytes())));
            let JobMetadata {
                failures, options, ..
            } = JobMetadata::decode(&entry.unwrap().value);
            let payload = world.value(&keys().path(Dir::Body, &holder)).unwrap();
            let limits = [options.attempts, options.time_limit_ms].map(Option::unwrap_or_default);
            assert_eq!(job.payload, payload);
            assert_eq!(
                (failures, &options.headers, limits),
                (0, &job.headers, [job.attempts, job.time_limit_ms])
            );
            self.superseded.extend(options.after.map(|it| it.id));
        }
    }
}

fn count(applied: &Applied, event: JobEvent) -> u64 {
    let events = applied.effects.iter().flat_map(|effect| match effect {
        Effect::JobsChanged { events, .. } => &events[..],
        _ => &[],
    });
    events.filter(|it| **it == event).count() as u64
}

/// Until level 21, follow-ups write what separate pushes after the acknowledgement would, and a
/// limit refuses them exactly if they exceed it.
fn check_follow_ups(world: &World, mut step: QueueStep) {
    step.claims.clear();
    let (mut together, mut separate) = (limited(world, None, None), limited(world, None, None));
    // A step updates the isolation budget and the index of successors last, which would be before
    // the separate pushes.
    let successors = keys().path(Dir::Successor, "");
    for world in [&mut together, &mut separate] {
        world.apply(delete(&keys().path(Dir::Delivery, "isolation")));
        world.apply(delete_range(&successors, &format!("{successors}~")));
    }
    let before = world.state.queue_len(&keys());
    together.step(step.clone());
    let mut bare = step.clone();
    for finish in &mut bare.finish {
        finish.follow_ups.clear();
    }
    for (finish, it) in step.finish.iter().zip(separate.step(bare).result.finished) {
        for follow_up in finish.follow_ups.iter().filter(|_| !it.is_lost) {
            separate.apply(at_level(step.rules, follow_up.clone()));
        }
    }
    assert!(together.rows == separate.rows, "{step:?}");
    let after = together.state.queue_len(&keys());
    let usage = together.state.quotas().by_prefix()[keys().root().as_bytes()].usage;
    let fits = |capacity, max_keys| {
        limited(world, capacity, max_keys)
            .apply(step.clone())
            .outcome
            .is_ok()
    };
    assert!(fits(Some(after.max(1)), Some(usage.keys)), "{step:?}");
    if after > before {
        assert!(!fits(Some(after - 1), None), "{step:?}");
        assert!(!fits(None, Some(usage.keys - 1)), "{step:?}");
    }
}

/// Returns a copy of `world` whose queue has only these limits.
fn limited(world: &World, capacity: Option<u64>, max_keys: Option<u64>) -> World {
    let mut copy = World {
        state: world.reloaded(),
        rows: world.rows.clone(),
        level: QUOTA_METADATA_LEVEL,
        ..World::new()
    };
    copy.set_policy(Policy {
        capacity,
        ..Policy::default()
    });
    copy.apply(SetQuota {
        subject: Some(QuotaSubject {
            prefix: bytes(keys().root()),
            ..QuotaSubject::default()
        }),
        limits: Some(QuotaLimits {
            max_keys,
            max_bytes: Some(u64::MAX),
            ..QuotaLimits::default()
        }),
    });
    copy
}
