//! The storage reserve: bounded room above the quota, in which coordination continues while bulk writes are refused.
//!
//! Under the `NOSPACE` alarm the state machine refuses every write that adds data. If the refused write is urgent and the reserve
//! has room, its proposer submits it again with `uses_reserve`. The proposer has to decide, because the size of the store differs
//! between members. Writes therefore pay nothing for the reserve until the alarm is raised.

use baton_proto::etcdserverpb::AlarmType;
use baton_proto::log::command::Op;
use baton_proto::log::{Command, QueueStep};
use baton_recipes_core::job_queue::step::stored_bytes;
use baton_recipes_core::job_queue::{Dir, Keys};
use baton_recipes_core::priority::{Priority, SMALL_BYTES};
use baton_recipes_core::rate_limiter;
use baton_state_machine::State;
use bytes::Bytes;
use metrics::counter;
use prost::Message;

use super::Core;
use super::admission::pair_cost;

/// Minimum size of the reserve, unless that exceeds half of the quota. It holds a few seconds of history from busy workers.
const RESERVE_BYTES_MIN: u64 = 16 << 20;

/// Returns the size of the store from which writes of this priority are refused. Acquisitions stop before releases do, so a worker
/// can finish the jobs that it has claimed. Rate limiters stop first: a worker may need one to
/// drain a queue, but their keys have no lease, and must not displace the locks.
fn limit(quota: u64, priority: Priority, is_limiter: bool) -> u64 {
    let reserve = (quota / 10).max(RESERVE_BYTES_MIN.min(quota / 2));
    quota.saturating_add(match priority {
        Priority::Renewal | Priority::Release => reserve,
        Priority::Acquire if is_limiter => reserve / 8,
        Priority::Acquire => reserve / 4 * 3,
        Priority::Bulk => 0,
    })
}

impl Core {
    /// Returns the members whose `NOSPACE` alarm may stem from their quota, and whether an alarm names no past or present member.
    /// Only an operator raises such an alarm.
    pub fn nospace_alarms(&self, state: &State) -> (Vec<u64>, bool) {
        let is_member = |id: &u64| {
            state.members().contains_key(id) || self.shared.membership.lock().removed.contains(id)
        };
        let alarms = state.alarms().iter();
        let named = alarms.filter_map(|(id, alarm)| (*alarm == AlarmType::Nospace).then_some(*id));
        let (members, others): (Vec<_>, Vec<_>) = named.partition(is_member);
        (members, !others.is_empty())
    }

    /// Returns the priority of a step in a full store. The follow-ups and results of an
    /// acknowledgement do not count if its job is larger, so that a pipeline can be drained.
    pub fn storage_priority(&self, step: &QueueStep) -> Priority {
        let Ok(keys) = Keys::new(&step.queue) else {
            return Priority::Bulk;
        };
        let mut net = step.clone();
        for ack in &mut net.finish {
            let payload_len = |dir| self.stale_state().value_len(&keys.key(dir, &ack.id));
            let freed = pair_cost(payload_len(Dir::Job) + payload_len(Dir::Body));
            // A single follow-up takes the place of its job, even with a little more metadata.
            let follow_ups: usize = ack.follow_ups.iter().map(|it| it.push.len()).sum();
            let slack = if follow_ups == 1 {
                SMALL_BYTES as u64
            } else {
                0
            };
            let alone = QueueStep {
                queue: step.queue.clone(),
                finish: vec![ack.clone()],
                ..QueueStep::default()
            };
            if stored_bytes(&alone, pair_cost(0)) <= freed + slack {
                ack.follow_ups.clear();
                ack.results.clear();
            }
        }
        Priority::of_step(&net)
    }

    /// Lets a command that was refused for lack of space use the reserve. Returns `None` if the refusal stands.
    pub(super) fn with_reserve(&self, command: &Bytes) -> Option<Bytes> {
        let mut command = Command::decode(command.clone()).ok()?;
        let priority = match command.op.as_ref()? {
            Op::Put(put) => Priority::of_put(put),
            Op::Txn(txn) => Priority::of_txn(txn),
            Op::QueueStep(step) => self.storage_priority(step),
            Op::LeaseGrant(_) | Op::GrantLease(_) => Priority::Acquire,
            Op::OpenSession(_) | Op::AcquireHold(_) => Priority::Acquire,
            Op::ReleaseHold(_) => Priority::Release,
            _ => Priority::Bulk,
        };
        if priority == Priority::Bulk || command.uses_reserve {
            return None;
        }
        let state = self.stale_state();
        let (_, is_raised_by_operator) = self.nospace_alarms(&state);
        let quota = self.quota_bytes();
        let is_limiter =
            matches!(&command.op, Some(Op::Txn(txn)) if rate_limiter::is_written_by(txn));
        let limit = quota.map(|quota| limit(quota, priority, is_limiter));
        let is_used_up = limit.is_some_and(|limit| state.size_bytes() >= limit);
        if is_raised_by_operator || is_used_up {
            return None;
        }
        drop(state);
        counter!("baton_storage_reserve_writes_total").increment(1);
        command.uses_reserve = true;
        Some(command.encode_to_vec().into())
    }
}
