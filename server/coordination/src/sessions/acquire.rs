//! The Acquire RPC: creates a hold's keys and its record in one revision, and reports the hold's status.

use std::time::Duration;

use baton_proto::log::hold_record::Kind;
use baton_proto::log::{AcquireHold, Caller, HoldRecord};
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::{acquire_request, hold_request};
use baton_recipes_core::hold_commands::ACQUIRE_BYTES_MAX;
use baton_recipes_core::name::Interface;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{Attempt, Entered, StoredHold, registration_key};
use baton_recipes_core::txn::{if_modified, put};
use baton_recipes_core::wait_queue::keys::SEMAPHORES;
use baton_recipes_core::wait_queue::semaphore::{Request, if_none_joined, limit_key, parse_limit};
use baton_recipes_core::wait_queue::{Entry, Plan, Position, Rule, if_free};
use batond_replication::core::admission::{pair_cost, txn_cost};
use batond_replication::core::scan;
use bytes::Bytes;
use futures_util::future::join;
use prost::Message;

use super::carried::Carried;
use super::status::Tracked;
use super::target::{Options, Target};
use super::{check_id, read, retire, withdraw};
use crate::common::lease::check_session;
use crate::discovery::presence::Presence;
use crate::locks::metrics::Waiting;
use crate::locks::wait_queue::WaitError;
use crate::rpc::error::RpcError;
use crate::rpc::field_limits;
use crate::{Coordinator, shards};

/// How long a candidate waits for the release of the session's earlier candidate with the same key.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

/// Distance between the numbers that a hold tries. The nearby numbers belong to the session's next holds, which would each collide
/// in turn. It is odd, so no number repeats.
const NUMBER_STRIDE: u32 = 0x9e37_79b9;

/// A validated request.
struct Acquisition<'a> {
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    lease: i64,
    id: u64,
    parent: u64,
    no_wait: bool,
    target: Target,
    value: Bytes,
}

/// The Acquire RPC: acquires a resource for a session or joins its wait queue. Does not wait.
pub async fn acquire(
    coordinator: &Coordinator,
    caller: &Caller,
    mut request: pb::AcquireRequest,
) -> Result<pb::HoldStatus, RpcError> {
    field_limits::acquire(&request)?;
    let releases = std::mem::take(&mut request.releases);
    let limit = request.limit;
    let call = Acquisition::parse(coordinator, caller, request)?;
    let (releases_ended, (hold, is_new)) = match releases.is_empty() {
        true => (false, call.enter().await?),
        false => Box::pin(call.enter_after(releases)).await?,
    };
    let hold = Tracked::new(coordinator, hold);
    let mut status = match is_new && hold.stored.record.is_immediate {
        true => hold.granted().await?,
        false if call.no_wait => {
            let decided = withdraw::unless_granted(coordinator, caller, call.lease, call.id);
            Box::pin(decided).await?
        }
        false => hold.status().await?,
    };
    match (status.state(), hold.waiter()) {
        (State::Held, _) if is_new => Waiting::new(call.target.kind()).granted(),
        (State::Waiting, _) if status.exceeds_limit => return Err(RpcError::TooManyPermits),
        (State::Waiting, Some(waiter)) => {
            coordinator.wait_queues.check_collision(waiter).await?;
            // Only an enclosing hold can make other clients wait for this one.
            if call.parent != 0 {
                Box::pin(coordinator.check_deadlock(caller, waiter, call.lease)).await?;
            }
        }
        _ => {}
    }
    if let Some(semaphore) = call.target.semaphore().filter(|_| limit != 0) {
        let warning = limit_warning(coordinator, semaphore, limit).await;
        status.warning = warning.unwrap_or_default();
    }
    status.releases_ended = releases_ended;
    Ok(status)
}

/// Returns a warning if the stored limit overrides the `requested` one. The text is the same for
/// every hold, so that a client can log it once.
async fn limit_warning(
    coordinator: &Coordinator,
    semaphore: &str,
    requested: u32,
) -> Option<String> {
    // The hold exists, so a failed read must not fail the call.
    let stored = read(coordinator, &limit_key(semaphore)).await.ok()??;
    let stored = parse_limit(&stored.value).filter(|stored| *stored != requested)?;
    let name = semaphore.strip_prefix(SEMAPHORES)?;
    Some(format!(
        "the requested limit of {requested} is ignored, because semaphore {name:?} already has a \
         limit of {stored}; request {stored}, or change the limit with SetLimit or `batonctl \
         semaphore limit`"
    ))
}

impl<'a> Acquisition<'a> {
    fn parse(
        coordinator: &'a Coordinator,
        caller: &'a Caller,
        mut request: pb::AcquireRequest,
    ) -> Result<Self, RpcError> {
        use acquire_request::What as Of;
        use hold_request::What;
        let invalid = |why: String| RpcError::InvalidSessionRequest(why.into());
        let (lease, id) = (check_session(request.session)?, check_id(request.id)?);
        if request.parent >= id {
            return Err(invalid(format!(
                "`parent` {} must be lower than `id` {id}, because the enclosing hold was acquired first",
                request.parent
            )));
        }
        let what = request.what.take().ok_or_else(|| {
            invalid(
                "set one of `lock`, `election`, `semaphore`, `service`, `group` and `shard_group`"
                    .into(),
            )
        })?;
        let call = |target, value| Self {
            coordinator,
            caller,
            lease,
            id,
            parent: request.parent,
            no_wait: request.no_wait,
            target,
            value,
        };
        if request.worker.is_some() && !matches!(what, Of::ShardGroup(_)) {
            return Err(invalid("`worker` applies only to a `shard_group`".into()));
        }
        let options = Options::from(&request);
        let what = match what {
            Of::Lock(name) => What::Lock(name),
            Of::Election(name) => What::Election(name),
            Of::Semaphore(name) => What::Semaphore(name),
            Of::Service(name) => What::Service(name),
            Of::Group(name) => What::Group(name),
            Of::ShardGroup(name) => {
                let has_options = !(options.is_empty() && request.value.is_empty());
                let worker = request.worker.as_ref();
                let worker =
                    shards::worker::admit(coordinator, caller, &name, worker, has_options)?;
                return Ok(call(Target::Presence(worker), Bytes::new()));
            }
        };
        let target = Target::parse(Some(what), options, &request.value, Interface::Session)?;
        Ok(call(target, request.value.into()))
    }

    /// Like [`enter`](Self::enter), and returns once `releases` have taken effect too. The first
    /// result is that of [`Carried::end`].
    async fn enter_after(
        &self,
        releases: Vec<pb::ReleaseHoldRequest>,
    ) -> Result<(bool, (StoredHold, bool)), RpcError> {
        let carried = Carried::new(self.coordinator, self.caller, releases).await?;
        // A release may be retried, so a shared entry guarantees no order. Only a plain waiter does
        // not depend on the order, because the release then grants it.
        let is_waiter = !self.no_wait
            && !self.target.has_priority()
            && !matches!(self.target, Target::Presence(_));
        if carried.is_empty() || !is_waiter {
            return Ok((carried.end().await?, self.enter().await?));
        }
        // The releases complete even if the acquisition is shed.
        let both = join(carried.end(), self.enter());
        let (released, entered) = self.coordinator.core().sharing_entries(both).await;
        Ok((released?, entered?))
    }

    /// Creates the hold, or finds that an earlier call has. Also returns whether the hold is new.
    async fn enter(&self) -> Result<(StoredHold, bool), RpcError> {
        let id = self.id;
        let mut conflicts = 0;
        loop {
            let (entered, is_last) = match &self.target {
                Target::Presence(presence) => {
                    let attempt = Box::pin(self.registration(presence)).await?;
                    Box::pin(self.commit(attempt)).await?
                }
                target if target.has_priority() => {
                    let attempt = Box::pin(self.candidate(conflicts)).await?;
                    Box::pin(self.commit(attempt)).await?
                }
                _ => self.enqueue(conflicts).await?,
            };
            match entered {
                Entered::Created(hold) => return Ok((hold, true)),
                Entered::Found(hold) if hold.record.checksum == self.checksum() => {
                    return Ok((hold, false));
                }
                Entered::Found(_) => return Err(RpcError::HoldIdInUse(id)),
                Entered::Refused if is_last => return Err(RpcError::AlreadyHeld),
                Entered::Refused => conflicts += 1,
                Entered::Stale => return Err(RpcError::StaleHoldId(id)),
                Entered::NoSession => return Err(RpcError::LeaseNotFound),
            }
        }
    }

    /// Commits an attempt as a transaction. Also returns whether the attempt was the last.
    async fn commit(&self, mut attempt: Attempt) -> Result<(Entered, bool), RpcError> {
        let (lease, id) = (self.lease, self.id);
        if self.is_delayed() {
            // The resource counts as held by a client of the lost cluster.
            attempt.plan.if_free = None;
            if self.no_wait {
                attempt = Attempt::refusal(lease);
            }
        }
        let refused = match attempt.is_last {
            true => retire(self.coordinator, lease, id).await?,
            false => Vec::new(),
        };
        let (txn, is_last) = (attempt.txn(lease, id, refused), attempt.is_last);
        let (rpc, cost) = (&self.coordinator.rpc, txn_cost(&txn));
        let written = rpc.write_planned(self.caller, txn, Priority::Acquire, cost);
        let committed = written.await?;
        let entered = attempt.outcome(lease, id, &committed.response, committed.revision);
        Ok((entered, is_last))
    }

    fn is_delayed(&self) -> bool {
        self.target.is_delayed(self.coordinator.core(), self.lease)
    }

    /// Identifies the resource, the mode and the number of permits.
    fn checksum(&self) -> u32 {
        let keys = self.target.keys(self.lease).into_iter();
        keys.fold(0, |checksum, key| crc32c::crc32c_append(checksum, &key))
    }

    fn record(&self, kind: Kind, keys: Vec<Bytes>) -> HoldRecord {
        HoldRecord {
            keys,
            parent: self.parent,
            checksum: self.checksum(),
            is_immediate: false,
            kind: kind.into(),
        }
    }

    /// Returns the positions to take. The session's first exclusive hold of a lock has etcd's key, and the others are numbered.
    fn positions(&self, conflicts: u32) -> Vec<Position> {
        // The first conflict is usually over etcd's key. The numbers wrap around, so a later one is with an old hold.
        let offset = conflicts.saturating_sub(1).wrapping_mul(NUMBER_STRIDE);
        let number = (self.id as u32).wrapping_add(offset);
        let positions = self.target.positions(self.lease, number);
        if self.no_wait || conflicts == 0 && !self.coordinator.wait_queues.any_exists(&positions) {
            return positions;
        }
        let numbered = |position: Position| match position.rule {
            Rule::Exclusive => Position::numbered(&position.name(), self.lease, number),
            _ => position,
        };
        positions.into_iter().map(numbered).collect()
    }

    /// Makes one attempt to join the wait queues. Also returns whether the attempt was the last.
    async fn enqueue(&self, conflicts: u32) -> Result<(Entered, bool), RpcError> {
        let positions = self.positions(conflicts);
        if self.no_wait
            && let Some(request) = positions[0].request()
        {
            let attempt = Box::pin(self.try_for_permits(&positions, request)).await?;
            return Box::pin(self.commit(attempt)).await;
        }
        let command = AcquireHold {
            lease: self.lease,
            id: self.id,
            record: Some(self.record_of(&positions)),
            value: self.value.clone(),
            is_try: self.no_wait,
            limit: positions[0].request().map_or(0, |request| request.limit),
        };
        let bytes = command.encoded_len();
        if bytes > ACQUIRE_BYTES_MAX || self.is_delayed() {
            return Box::pin(self.commit(self.join(&positions, self.no_wait))).await;
        }
        let key_cost = |position: &Position| pair_cost(position.key.len() + self.value.len());
        let cost = pair_cost(bytes) + positions.iter().map(key_cost).sum::<u64>();
        let rpc = &self.coordinator.rpc;
        let written = rpc.write_planned(self.caller, command, Priority::Acquire, cost);
        Ok((written.await?.response, self.no_wait))
    }

    fn record_of(&self, positions: &[Position]) -> HoldRecord {
        let kind = match self.target {
            Target::Election(_) => Kind::Election,
            _ => Kind::Lock,
        };
        let keys = positions.iter().map(|position| position.key.clone());
        self.record(kind, keys.collect())
    }

    /// Plans the creation of these keys. A try creates them only if they acquire at once.
    fn join(&self, positions: &[Position], is_try: bool) -> Attempt {
        let entry = Entry {
            positions,
            lease: self.lease,
            value: &self.value,
        };
        Attempt {
            record: self.record_of(positions),
            plan: entry.for_session(is_try),
            is_last: self.no_wait,
        }
    }

    /// Plans a campaign with a priority. The first attempt wins a free election as an ordinary leader, and the others join the
    /// candidates.
    async fn candidate(&self, conflicts: u32) -> Result<Attempt, RpcError> {
        let positions = self.target.positions(self.lease, 0);
        let candidate = &positions[0];
        if conflicts == 0
            && let Some(leader) = candidate.leader()
        {
            let mut attempt = self.join(&[leader], false);
            attempt.plan.conditions.extend(if_free(candidate));
            return Ok(attempt);
        }
        let core = self.coordinator.core();
        let earlier = core.stale_state().create_revision(&candidate.key);
        if let Some(earlier) = earlier.filter(|_| conflicts > 1) {
            let keys = std::slice::from_ref(&candidate.key);
            let released = self.coordinator.wait_queues.gone(keys, earlier);
            let released = tokio::time::timeout(RELEASE_WAIT, released).await;
            released.map_err(|_| RpcError::AlreadyCandidate)?;
        }
        let mut attempt = self.join(&positions, false);
        // Even the best candidate of a free election has yet to be promoted.
        attempt.plan.if_free = None;
        Ok(attempt)
    }

    /// Plans a try for permits. It joins the queue only if enough permits are free, because its key
    /// would delay other tries.
    async fn try_for_permits(
        &self,
        positions: &[Position],
        request: Request,
    ) -> Result<Attempt, RpcError> {
        let (position, wait_queues) = (&positions[0], &self.coordinator.wait_queues);
        let limit = limit_key(&position.name());
        let barrier = self.coordinator.core().read_barrier().await?;
        barrier
            .state()
            .may_write(Some(self.caller), &position.key)?;
        let limit_revision = barrier.state().mod_revision(&limit).unwrap_or(0);
        let counted = wait_queues.count_permits(barrier.detach(), position, request);
        let counted_at = match counted.await {
            Ok((_, _, revision)) => revision,
            Err(WaitError::NotFree) => return Ok(Attempt::refusal(self.lease)),
            Err(error) => return Err(error.into()),
        };
        let mut attempt = self.join(positions, true);
        // While the count stands, the hold is granted at its creation and needs no second write.
        attempt.plan.if_free = Some(vec![
            if_modified(&limit, limit_revision),
            if_none_joined(&position.name(), counted_at),
        ]);
        Ok(attempt)
    }

    /// Plans a registration, which replaces any other of the same key.
    async fn registration(&self, presence: &Presence) -> Result<Attempt, RpcError> {
        let (key, lease) = (&presence.key, self.lease);
        let stored = scan::pair(self.coordinator.core(), key).await?;
        let stored = stored.unwrap_or_default();
        let kind = match presence.is_instance() {
            true => Kind::Instance,
            false => Kind::Member,
        };
        let plan = Plan {
            conditions: vec![if_modified(key, stored.mod_revision)],
            if_free: Some(Vec::new()),
            writes: vec![
                put(key, presence.value_replacing(&stored.value), lease),
                put(&registration_key(lease, key), Bytes::new(), lease),
            ],
        };
        Ok(Attempt {
            record: self.record(kind, vec![key.clone()]),
            plan,
            is_last: false,
        })
    }
}
