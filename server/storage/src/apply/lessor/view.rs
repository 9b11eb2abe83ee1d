//! The part of the state that a renewal needs, readable while the state is locked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::log::{Caller, SessionBinding};
use baton_state_machine::{Access, ApplyError, Auth, Effect, RevisionEvents, State};
use bytes::Bytes;
use parking_lot::RwLock;

use super::bindings::Bindings;

/// Number of keys authorized per acquisition of the lock.
const STEP_KEYS: usize = 256;

/// A copy of the leases, users and roles, maintained by the apply loop on every member.
///
/// A heavy entry holds the state's lock for seconds. The locks in here are only ever held briefly.
#[derive(Debug)]
pub struct LeaseView {
    auth: RwLock<Arc<Auth>>,
    leases: RwLock<BTreeMap<i64, Lease>>,
    bindings: RwLock<Bindings>,
    has_alarms: AtomicBool,
}

#[derive(Debug)]
struct Lease {
    ttl: Duration,
    /// Only needed for permission checks, so empty unless authentication is enabled.
    keys: BTreeSet<Bytes>,
    /// Saves the renewals of a lease with many keys from checking them all.
    writer: Option<Arc<Writer>>,
}

impl Lease {
    fn new(ttl: Duration, keys: BTreeSet<Bytes>) -> Self {
        let writer = None;
        Self { ttl, keys, writer }
    }
}

/// A caller who, under `auth`, may write every key that was attached to a lease since this record was.
#[derive(Debug)]
struct Writer {
    caller: Caller,
    auth: Arc<Auth>,
    /// Whether the caller may write the older keys too.
    is_verified: AtomicBool,
}

impl Writer {
    fn may_write(&self, key: &Bytes) -> bool {
        let checked = self
            .auth
            .may_touch_keys(Some(&self.caller), Access::Write, [key]);
        checked.is_ok()
    }

    fn authorizes(&self, caller: &Caller, auth: &Arc<Auth>) -> bool {
        Arc::ptr_eq(&self.auth, auth)
            && self.caller.user == caller.user
            && self.is_verified.load(Ordering::Acquire)
    }
}

fn copy_leases(state: &State) -> BTreeMap<i64, Lease> {
    let leases = state.leases_from(i64::MIN).map(|(id, lease)| {
        let keys = match state.auth().is_enabled() {
            true => BTreeSet::clone(&lease.keys),
            false => BTreeSet::new(),
        };
        (id, Lease::new(lease.time_to_live(), keys))
    });
    leases.collect()
}

impl LeaseView {
    /// Creates a view of `state`.
    pub fn new(state: &State) -> Self {
        Self {
            auth: RwLock::new(Arc::new(state.auth().clone())),
            leases: RwLock::new(copy_leases(state)),
            bindings: RwLock::new(Bindings::of(state)),
            has_alarms: AtomicBool::new(!state.alarms().is_empty()),
        }
    }

    /// Replaces the whole view, after a snapshot was installed.
    pub fn reset(&self, state: &State) {
        self.copy_alarms(state);
        let leases = copy_leases(state);
        let _replaced = std::mem::replace(&mut *self.leases.write(), leases);
        let bindings = Bindings::of(state);
        let _replaced = std::mem::replace(&mut *self.bindings.write(), bindings);
        *self.auth.write() = Arc::new(state.auth().clone());
    }

    /// Catches up with a batch of entries. `state` is the state after the batch.
    pub fn update(&self, state: &State, effects: &[Effect], revisions: &[Arc<RevisionEvents>]) {
        self.copy_alarms(state);
        let is_auth_enabled = state.auth().is_enabled();
        if effects.contains(&Effect::AuthChanged) {
            if is_auth_enabled != self.auth().is_enabled() {
                return self.reset(state);
            }
            let auth = Arc::new(state.auth().clone());
            *self.auth.write() = auth;
        }
        for effect in effects {
            if let Effect::SessionBound { id } = *effect {
                self.bindings.write().copy(state, id);
            }
            // Dropped outside the lock: a lease may have many keys.
            let _removed = match *effect {
                Effect::LeaseGranted { id, ttl } => {
                    let keys = BTreeSet::new();
                    self.leases.write().insert(id, Lease::new(ttl, keys))
                }
                Effect::LeaseRevoked { id } => self.leases.write().remove(&id),
                _ => None,
            };
        }
        debug_assert!(
            effects.iter().all(|effect| match *effect {
                Effect::LeaseGranted { id, .. } | Effect::LeaseRevoked { id } => {
                    self.ttl(id) == state.lease(id).map(|lease| lease.time_to_live())
                }
                _ => true,
            }),
            "renewals must see the state's leases after {effects:?}"
        );
        if !is_auth_enabled {
            return;
        }
        for event in revisions.iter().flat_map(|revision| &revision.events) {
            let before = event.previous.as_ref().map_or(0, |p| p.known().lease);
            for id in [before, event.kv.lease].into_iter().filter(|id| *id != 0) {
                self.copy_key(state, id, &event.kv.key);
            }
        }
    }

    fn copy_alarms(&self, state: &State) {
        let has_alarms = !state.alarms().is_empty();
        self.has_alarms.store(has_alarms, Ordering::Release);
    }

    /// Returns true only if the state machine is certain to accept this grant now. Errs on the side of false.
    pub(super) fn admits_grant(&self, id: i64, caller: Option<&Caller>) -> bool {
        let auth = self.auth();
        let is_current = |caller: &Caller| {
            caller.retry_id.is_empty() && [0, auth.revision()].contains(&caller.auth_revision)
        };
        id != 0
            && self.ttl(id).is_none()
            && !self.has_alarms.load(Ordering::Acquire)
            && caller.is_none_or(is_current)
            && auth.permissions_of(caller).is_ok()
    }

    fn copy_key(&self, state: &State, id: i64, key: &Bytes) {
        // The state's own key, which keeps no request buffer alive.
        let attached = state.lease(id).and_then(|lease| lease.keys.get(key));
        if let Some(lease) = self.leases.write().get_mut(&id) {
            match attached {
                Some(key) => {
                    lease.writer.take_if(|writer| !writer.may_write(key));
                    lease.keys.insert(key.clone())
                }
                None => lease.keys.remove(key),
            };
        }
    }

    /// Returns the users and roles.
    pub fn auth(&self) -> Arc<Auth> {
        Arc::clone(&self.auth.read())
    }

    /// Returns the TTL that a lease was granted, or `None` if the lease does not exist.
    pub fn ttl(&self, id: i64) -> Option<Duration> {
        self.leases.read().get(&id).map(|lease| lease.ttl)
    }

    /// Returns the user and the token to which a session is bound.
    pub fn binding(&self, id: i64) -> Option<SessionBinding> {
        self.bindings.read().get(id).cloned()
    }

    /// Returns the user and the TTL of a live session to which a token is bound.
    pub fn session_of_token(&self, token_hash: &Bytes) -> Option<(String, Duration)> {
        let bindings = self.bindings.read();
        let id = bindings.lease_of(token_hash)?;
        Some((bindings.get(id)?.user.clone(), self.ttl(id)?))
    }

    /// Passes `read` the ids and TTLs of up to `limit` leases, in order, starting at the id `from`. No lease is removed from the view
    /// while `read` runs.
    pub fn read_ttls<T>(
        &self,
        from: i64,
        limit: usize,
        read: impl FnOnce(&mut dyn Iterator<Item = (i64, Duration)>) -> T,
    ) -> T {
        let leases = self.leases.read();
        let leases = leases.range(from..).take(limit);
        read(&mut leases.map(|(id, lease)| (*id, lease.ttl)))
    }

    /// Returns the number of keys that [`authorize`](Self::authorize) may have to check.
    pub fn keys_to_authorize(&self, id: i64) -> usize {
        let leases = self.leases.read();
        leases.get(&id).map_or(0, |lease| lease.keys.len())
    }

    /// Checks that `caller` has `access` to every key of a lease. A lease that does not exist has no keys.
    ///
    /// # Errors
    /// The caller is not a user, or lacks the permission for a key.
    pub fn authorize(&self, caller: &Caller, access: Access, id: i64) -> Result<(), ApplyError> {
        let auth = self.auth();
        if auth.permissions_of(Some(caller))?.is_everything() {
            return Ok(());
        }
        let known = match self.leases.read().get(&id) {
            None => return Ok(()),
            Some(lease) if lease.keys.len() <= STEP_KEYS => {
                return auth.may_touch_keys(Some(caller), access, &lease.keys);
            }
            Some(lease) => lease.writer.clone(),
        };
        match known {
            _ if access == Access::Read => {
                return self.authorize_in_steps(&auth, caller, access, id);
            }
            Some(writer) if writer.authorizes(caller, &auth) => return Ok(()),
            // A user who will be refused must not evict the owner.
            Some(writer) if writer.caller.user != caller.user => {
                self.authorize_in_steps(&auth, caller, access, id)?;
            }
            _ => {}
        }
        let writer = Arc::new(Writer {
            caller: Caller {
                user: caller.user.clone(),
                ..Caller::default()
            },
            auth,
            is_verified: AtomicBool::new(false),
        });
        // Recorded first, because a key can be attached between two steps.
        if let Some(lease) = self.leases.write().get_mut(&id) {
            lease.writer = Some(Arc::clone(&writer));
        }
        self.authorize_in_steps(&writer.auth, caller, access, id)?;
        writer.is_verified.store(true, Ordering::Release);
        Ok(())
    }

    fn authorize_in_steps(
        &self,
        auth: &Auth,
        caller: &Caller,
        access: Access,
        id: i64,
    ) -> Result<(), ApplyError> {
        let mut from = Bound::<Bytes>::Unbounded;
        loop {
            let leases = self.leases.read();
            let Some(lease) = leases.get(&id) else {
                return Ok(());
            };
            let mut keys = lease.keys.range((from, Bound::Unbounded));
            auth.may_touch_keys(Some(caller), access, keys.by_ref().take(STEP_KEYS))?;
            match keys.next() {
                Some(next) => from = Bound::Included(next.clone()),
                None => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::authpb::{Permission, permission};
    use baton_proto::etcdserverpb as pb;
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;

    use super::*;

    /// Applies `ops` as one batch.
    fn apply(state: &mut State, view: &LeaseView, ops: impl IntoIterator<Item = Op>) {
        let (mut effects, mut events) = (Vec::new(), Vec::new());
        for op in ops {
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            let mut applied = state.apply(1, &command, None);
            assert!(applied.outcome.is_ok(), "{command:?}");
            effects.append(&mut applied.effects);
            events.append(&mut applied.events);
        }
        view.update(state, &effects, &events);
    }

    fn user(name: &str) -> [Op; 3] {
        let name = name.to_owned();
        [
            Op::RoleAdd(pb::AuthRoleAddRequest { name: name.clone() }),
            Op::UserAdd(pb::AuthUserAddRequest {
                name: name.clone(),
                ..Default::default()
            }),
            Op::UserGrantRole(pb::AuthUserGrantRoleRequest {
                user: name.clone(),
                role: name,
            }),
        ]
    }

    fn grant(id: i64) -> Op {
        Op::LeaseGrant(pb::LeaseGrantRequest { id, ttl: 60 })
    }

    fn put(key: &str, lease: i64) -> Op {
        Op::Put(pb::PutRequest {
            key: key.to_owned().into(),
            lease,
            ..Default::default()
        })
    }

    fn allow(kind: permission::Type) -> Op {
        Op::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
            name: "app".to_owned(),
            perm: Some(Permission {
                perm_type: kind.into(),
                key: "a".into(),
                range_end: "b".into(),
            }),
        })
    }

    fn caller(user: &str) -> Caller {
        Caller {
            user: user.to_owned(),
            ..Caller::default()
        }
    }

    /// Returns a state in which lease 1 has many keys, all of which `app` may write.
    fn with_large_lease() -> (State, LeaseView) {
        let mut state = State::new();
        let view = LeaseView::new(&state);
        apply(
            &mut state,
            &view,
            ["root", "app", "other"].map(user).concat(),
        );
        let enable = Op::AuthEnable(Default::default());
        apply(
            &mut state,
            &view,
            [allow(permission::Type::Write), enable, grant(1)],
        );
        apply(
            &mut state,
            &view,
            (0..=STEP_KEYS).map(|n| put(&format!("a{n}"), 1)),
        );
        (state, view)
    }

    #[test]
    fn a_large_lease_is_not_checked_again_after_a_permitted_key_is_attached() {
        let (mut state, view) = with_large_lease();
        let writer_after_renewal = || {
            view.authorize(&caller("app"), Access::Write, 1).unwrap();
            view.leases.read()[&1].writer.clone().unwrap()
        };
        let first = writer_after_renewal();
        apply(&mut state, &view, [put("another", 1)]);
        assert!(Arc::ptr_eq(&first, &writer_after_renewal()));
    }

    #[test]
    fn a_large_lease_is_not_checked_again_after_another_user_is_refused() {
        let (_, view) = with_large_lease();
        view.authorize(&caller("app"), Access::Write, 1).unwrap();
        view.authorize(&caller("other"), Access::Write, 1)
            .unwrap_err();
        let writer = view.leases.read()[&1].writer.clone().unwrap();
        assert!(writer.authorizes(&caller("app"), &view.auth()));
    }

    #[test]
    fn a_large_lease_is_authorized_as_the_state_machine_does_it() {
        use permission::Type;
        use rand::{RngExt, SeedableRng};

        let (mut state, view) = with_large_lease();
        let mut random = rand::rngs::SmallRng::seed_from_u64(1);
        let changes = [
            put("z", 1),
            put("z", 0),
            put("another", 1),
            allow(Type::Read),
            allow(Type::Write),
        ];
        for step in 0..2000 {
            let change = changes.get(random.random_range(0..4 * changes.len()));
            apply(&mut state, &view, change.cloned());
            let caller = caller(["app", "app", "other"][random.random_range(0..3)]);
            let access = [Access::Write, Access::Read][random.random_range(0..2)];
            let expected = state.may_touch_lease(Some(&caller), access, 1);
            assert_eq!(view.authorize(&caller, access, 1), expected, "step {step}");
        }
    }

    #[test]
    fn authorization_follows_changes_of_keys_leases_and_roles() {
        let mut state = State::new();
        let view = LeaseView::new(&state);
        let many = (0..2 * STEP_KEYS).map(|n| put(&format!("a{n}"), 1));
        let revoke = |id| Op::LeaseRevoke(pb::LeaseRevokeRequest { id });
        let batches: [(Vec<Op>, [bool; 2]); 8] = [
            (vec![grant(1), grant(2), put("z", 1)], [true, true]),
            ([user("root"), user("app")].concat(), [true, true]),
            (vec![Op::AuthEnable(Default::default())], [false, true]),
            (many.chain([put("z", 2)]).collect(), [false, false]),
            (vec![allow(permission::Type::Readwrite)], [true, false]),
            (vec![put("z", 1)], [false, true]),
            (vec![put("y", 1), revoke(1), grant(1)], [true, true]),
            (vec![put("y", 2), put("y", 0), put("x", 1)], [false, true]),
        ];
        let caller = caller("app");
        for (number, (ops, expected)) in batches.into_iter().enumerate() {
            apply(&mut state, &view, ops);
            let allowed = [1, 2].map(|id| view.authorize(&caller, Access::Write, id).is_ok());
            assert_eq!(allowed, expected, "after batch {number}");
        }
    }
}
