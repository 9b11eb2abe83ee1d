//! Double barriers: members enter when all have arrived, and continue when all have left.
//!
//! ```text
//! baton.recipes/double-barrier/<name>/generation    the number of finished generations
//! baton.recipes/double-barrier/<name>/member/<id>   a present member and the size it expects; attached to its lease
//! baton.recipes/double-barrier/<name>/ready         the roster of this generation, once all members have arrived
//! baton.recipes/double-barrier/<name>/left/<id>     a member of this generation that has left
//! baton.recipes/double-barrier/<name>/left//opened  the announcement, a summary of the roster
//! ```
//!
//! A generation starts with its first member and ends when the last one has left or crashed. One transaction then increments
//! `generation` and deletes `ready` and `left/`. Transactions compare the mod revision of `generation`, so a delayed one has
//! no effect on the next generation.
//!
//! A watch event carries the key's value, so the waiters of a large barrier watch the *announcement* instead of the roster. Earlier
//! releases write only the roster, and the oldest member then adds the announcement. A member promises to do so with a `+` before
//! its size. Earlier releases ignore the sign, and both tolerate and delete the announcement because it is under `left/`.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;

use crate::txn::{self, if_created, if_modified, over, prefix_end};

/// Prefix of all double barriers.
pub const PREFIX: &str = "baton.recipes/double-barrier/";

const GENERATION: &str = "generation";
const READY: &str = "ready";
const MEMBER: &str = "member/";
const LEFT: &str = "left/";
const ANNOUNCEMENT: &str = "left//opened";

/// Number of oldest members in a [`Layout::read`] with the roster.
const OLDEST_READ: i64 = 16;
/// Size of the largest barrier that has no announcement.
const SMALL_SIZE_MAX: usize = 16;

/// Returns the name of the barrier and the member's ID, if `key` is a member's.
pub fn split_member(key: &[u8]) -> Option<(&str, &str)> {
    let rest = str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
    let (directory, id) = rest.split_at(rest.rfind('/')? + 1);
    Some((directory.strip_suffix(MEMBER)?.strip_suffix('/')?, id))
}

/// The keys and transactions of one double barrier. `written` is the mod revision of the member's own key.
#[derive(Clone, Debug)]
pub struct Layout {
    prefix: String,
}

impl Layout {
    /// Returns the layout of the barrier with this name.
    pub fn new(name: &str) -> Self {
        Self {
            prefix: format!("{PREFIX}{name}/"),
        }
    }

    /// Returns the prefix of all keys of the barrier.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    fn key(&self, kind: &str, id: &str) -> Bytes {
        format!("{}{kind}{id}", self.prefix).into()
    }

    /// Returns the key that counts the finished generations.
    pub fn generation(&self) -> Bytes {
        self.key(GENERATION, "")
    }

    /// Returns the key of the roster.
    pub fn ready(&self) -> Bytes {
        self.key(READY, "")
    }

    /// Returns the key of the announcement.
    pub fn announcement(&self) -> Bytes {
        self.key(ANNOUNCEMENT, "")
    }

    /// Returns the key of a member.
    pub fn member(&self, id: &str) -> Bytes {
        self.key(MEMBER, id)
    }

    /// Transaction that reads a fixed number of keys, however many members there are: the oldest members, the newest one and the
    /// keys of the member `id`. They decide every step but [`EnterStep::MarkReady`]. See also [`State::needs_roster`].
    pub fn read(&self, id: &str, roster: bool) -> TxnRequest {
        let members = |order: SortOrder, limit| {
            txn::range(RangeRequest {
                sort_target: SortTarget::Create.into(),
                sort_order: order.into(),
                limit,
                ..txn::prefix(&self.member(""))
            })
        };
        let ready = RangeRequest {
            key: self.ready(),
            keys_only: !roster,
            ..RangeRequest::default()
        };
        let reads = vec![
            members(SortOrder::Ascend, if roster { OLDEST_READ } else { 1 }),
            members(SortOrder::Descend, 1),
            txn::get(&self.member(id)),
            txn::get(&self.key(LEFT, id)),
            txn::get(&self.generation()),
            txn::get(&self.announcement()),
            txn::range(ready),
        ];
        txn::when(Vec::new(), reads)
    }

    /// Transaction for [`EnterStep::Register`].
    pub fn register(&self, state: &State, id: &str, size: usize, lease: i64) -> TxnRequest {
        let key = self.member(id);
        let same_readiness = match state.ready {
            None => if_created(&self.ready(), 0),
            Some(_) => Compare {
                result: CompareResult::Greater.into(),
                target: CompareTarget::Version.into(),
                key: self.ready(),
                target_union: Some(TargetUnion::Version(0)),
                ..Compare::default()
            },
        };
        let same_member = match state.members.iter().find(|member| member.id == id) {
            None => if_created(&key, 0),
            Some(member) => if_modified(&key, member.mod_revision),
        };
        let sign = if size > SMALL_SIZE_MAX { "+" } else { "" };
        txn::when(
            vec![self.same_generation(state), same_readiness, same_member],
            vec![txn::put(&key, format!("{sign}{size}").into(), lease)],
        )
    }

    /// Transaction for [`EnterStep::MarkReady`].
    pub fn mark_ready(&self, state: &State, roster: &[String]) -> TxnRequest {
        let mut writes = vec![txn::put(&self.ready(), roster.join("/").into(), 0)];
        let is_newest = |member: &&Member| Some(&member.id) == roster.last();
        if roster.len() > SMALL_SIZE_MAX
            && let Some(newest) = state.members.iter().find(is_newest)
        {
            writes.push(self.put_announcement(Announcement {
                size: newest.size,
                cutoff: newest.create_revision,
            }));
        }
        txn::when(
            vec![self.same_generation(state), if_created(&self.ready(), 0)],
            writes,
        )
    }

    /// Transaction for [`EnterStep::Announce`]. This announcement admits no member, so each one reads the roster.
    pub fn announce(&self, state: &State) -> TxnRequest {
        let put = self.put_announcement(Announcement::default());
        txn::when(vec![self.same_generation(state)], vec![put])
    }

    /// Transaction for [`LeaveStep::MarkLeft`].
    pub fn mark_left(&self, state: &State, id: &str, written: i64) -> TxnRequest {
        let compare = vec![
            self.same_generation(state),
            if_modified(&self.member(id), written),
        ];
        txn::when(compare, vec![self.put_left(id)])
    }

    /// Transaction for [`LeaveStep::Leave`].
    pub fn leave(&self, state: &State, id: &str, written: i64) -> TxnRequest {
        let mut leave = self.mark_left(state, id, written);
        leave.success.push(txn::delete(&self.member(id)));
        leave
    }

    /// Transaction for [`LeaveStep::LeaveAsLast`].
    pub fn leave_as_last(&self, state: &State, id: &str, written: i64) -> TxnRequest {
        let (all, own) = (self.member(""), self.member(id));
        let after_own = self.member(&format!("{id}\0"));
        let compare = vec![
            self.same_generation(state),
            if_modified(&own, written),
            over(if_created(&all, 0), own.clone()),
            over(if_created(&after_own, 0), prefix_end(&all)),
        ];
        self.end_generation(state, txn::when(compare, vec![txn::delete(&own)]))
    }

    /// Transaction for [`EnterStep::Finish`] and [`LeaveStep::Finish`].
    pub fn finish(&self, state: &State) -> TxnRequest {
        let all = self.member("");
        let compare = vec![
            self.same_generation(state),
            over(if_created(&all, 0), prefix_end(&all)),
        ];
        self.end_generation(state, txn::when(compare, Vec::new()))
    }

    /// Transaction that removes a member that does not wait for the others. `entered` is the
    /// [`generation_revision`](State::generation_revision) at which the member entered, if it did.
    pub fn withdraw(&self, id: &str, written: i64, entered: Option<i64>) -> TxnRequest {
        let key = self.member(id);
        let mut withdraw = txn::when(vec![if_modified(&key, written)], vec![txn::delete(&key)]);
        if let Some(revision) = entered {
            withdraw
                .compare
                .push(if_modified(&self.generation(), revision));
            withdraw.success.push(self.put_left(id));
        }
        withdraw
    }

    fn same_generation(&self, state: &State) -> Compare {
        if_modified(&self.generation(), state.generation_revision)
    }

    fn put_announcement(&self, Announcement { size, cutoff }: Announcement) -> RequestOp {
        txn::put(&self.announcement(), format!("{size}/{cutoff}").into(), 0)
    }

    fn put_left(&self, id: &str) -> RequestOp {
        txn::put(&self.key(LEFT, id), Bytes::new(), 0)
    }

    fn end_generation(&self, state: &State, mut request: TxnRequest) -> TxnRequest {
        request.success.extend([
            txn::put(
                &self.generation(),
                (state.generation + 1).to_string().into(),
                0,
            ),
            txn::delete(&self.ready()),
            txn::op(Request::RequestDeleteRange(txn::delete_prefix(
                &self.key(LEFT, ""),
            ))),
        ]);
        request
    }
}

/// A summary of the roster: it includes every member that expects `size` and last wrote its key by the revision `cutoff`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Announcement {
    size: usize,
    cutoff: i64,
}

/// A member whose key exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's name.
    pub id: String,
    /// The number of members that it expects.
    size: usize,
    /// Whether the member performs [`EnterStep::Announce`].
    announces: bool,
    lease: i64,
    create_revision: i64,
    /// Mod revision of its key.
    pub mod_revision: i64,
}

/// The state of a double barrier at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Number of finished generations.
    pub generation: u64,
    /// Mod revision of the generation key, or 0 during the first generation.
    pub generation_revision: i64,
    /// Present members, in order of arrival.
    pub members: Vec<Member>,
    /// The roster of this generation, once all members have arrived.
    pub ready: Option<Vec<String>>,
    announcement: Option<Announcement>,
    /// Members of the roster that have left.
    left: BTreeSet<String>,
    /// Number of present members that a [`Layout::read`] left out of `members`.
    unread: usize,
}

impl State {
    /// Parses all keys under the barrier's prefix, read at one revision.
    ///
    /// # Errors
    /// The first pair that does not belong to a double barrier.
    pub fn parse<'a>(layout: &Layout, pairs: &'a [KeyValue]) -> Result<Self, &'a KeyValue> {
        Self::of_pairs(layout, pairs.iter())
    }

    fn of_pairs<'a>(
        layout: &Layout,
        pairs: impl Iterator<Item = &'a KeyValue>,
    ) -> Result<Self, &'a KeyValue> {
        let mut state = Self::default();
        for pair in pairs {
            let (Ok(key), Ok(value)) = (
                std::str::from_utf8(&pair.key),
                std::str::from_utf8(&pair.value),
            ) else {
                return Err(pair);
            };
            let tail = key.strip_prefix(layout.prefix());
            match tail.ok_or(pair)? {
                GENERATION => {
                    state.generation = value.parse().map_err(|_| pair)?;
                    state.generation_revision = pair.mod_revision;
                }
                READY => state.ready = Some(value.split('/').map(str::to_owned).collect()),
                ANNOUNCEMENT => {
                    let (size, cutoff) = value.split_once('/').ok_or(pair)?;
                    state.announcement = Some(Announcement {
                        size: size.parse().map_err(|_| pair)?,
                        cutoff: cutoff.parse().map_err(|_| pair)?,
                    });
                }
                tail => {
                    if let Some(id) = tail.strip_prefix(MEMBER) {
                        state.members.push(Member {
                            id: id.to_owned(),
                            size: value.parse().map_err(|_| pair)?,
                            announces: value.starts_with('+'),
                            lease: pair.lease,
                            create_revision: pair.create_revision,
                            mod_revision: pair.mod_revision,
                        });
                    } else if let Some(id) = tail.strip_prefix(LEFT) {
                        state.left.insert(id.to_owned());
                    } else {
                        return Err(pair);
                    }
                }
            }
        }
        // Each member registers in its own transaction, so create revisions are distinct.
        state.members.sort_by_key(|member| member.create_revision);
        state.members.dedup();
        Ok(state)
    }

    /// Describes the barrier for an operator.
    pub fn describe(&self, barrier: String) -> pb::DoubleBarrierInfo {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let member = |member: &Member| pb::Member {
            member: member.id.clone(),
            value: String::new(),
            session: member.lease,
        };
        pb::DoubleBarrierInfo {
            barrier,
            size: self.members.first().map_or(0, |first| count(first.size)),
            present: count(self.members.len() + self.unread),
            ready: self.ready.is_some(),
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Parses the response to [`Layout::read`].
    ///
    /// # Errors
    /// The first pair that does not belong to a double barrier.
    pub fn parse_read<'a>(layout: &Layout, read: &'a TxnResponse) -> Result<Self, &'a KeyValue> {
        let pairs = (0..read.responses.len()).flat_map(|index| txn::response::pairs(read, index));
        let mut state = Self::of_pairs(layout, pairs)?;
        state.unread = (txn::response::count(read, 0) as usize).saturating_sub(state.members.len());
        Ok(state)
    }

    /// Whether `size` members may have arrived, and the member `id` must read all of them to write the roster. Only the oldest and
    /// the newest member do so, and either one suffices.
    pub fn needs_all_members(&self, id: &str, size: usize) -> bool {
        let mut writers = self.first().into_iter().chain(self.members.last());
        self.ready.is_none()
            && self.unread > 0
            && self.members.len() + self.unread >= size
            && writers.any(|member| member.id == id)
    }

    /// Whether the member's [`enter_step`](Self::enter_step) depends on the names in the roster.
    pub fn needs_roster(&self, id: &str, lease: i64) -> bool {
        self.ready.is_some() && !self.left.contains(id) && !self.is_announced(id, lease)
    }

    /// Whether the announcement proves that the roster includes the member.
    fn is_announced(&self, id: &str, lease: i64) -> bool {
        let both = self.own(id, lease).zip(self.announcement);
        both.is_some_and(|(own, it)| own.size == it.size && own.mod_revision <= it.cutoff)
    }

    /// Returns the member `id` if its key is attached to `lease`.
    pub fn own(&self, id: &str, lease: i64) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.id == id && member.lease == lease)
    }

    /// Returns the oldest present member.
    fn first(&self) -> Option<&Member> {
        self.members.first()
    }

    /// Returns the next step of an entering member. `registered` means that it has already written its key.
    pub fn enter_step(&self, id: &str, lease: i64, size: usize, registered: bool) -> EnterStep {
        let own = self.own(id, lease);
        if registered && own.is_none() && self.members.iter().any(|member| member.id == id) {
            return EnterStep::Replaced;
        }
        let Some(ready) = &self.ready else {
            if own.is_none() {
                return EnterStep::Register;
            }
            let others = self.first().map_or(size, |first| first.size);
            if others != size {
                return EnterStep::Mismatch { others };
            }
            let counted = self.members.iter().filter(|member| member.size == size);
            let roster: Vec<String> = counted.take(size).map(|member| member.id.clone()).collect();
            if roster.len() == size && self.unread == 0 {
                return EnterStep::MarkReady { roster };
            }
            return EnterStep::Wait(match self.first() {
                // The oldest member watches everything, so the barrier becomes ready even if the last member crashes right
                // after it registers.
                Some(first) if first.id == id => Until::AnyChange,
                Some(first) if first.announces => Until::AnnouncedOrChanged(first.id.clone()),
                Some(first) => Until::ReadyOrGone(first.id.clone()),
                None => Until::AnyChange,
            });
        };
        let Some(first) = self.first() else {
            return EnterStep::Finish;
        };
        if self.left.contains(id) {
            EnterStep::Wait(Until::FinishedOrGone(first.id.clone()))
        } else if !self.is_announced(id, lease) && !ready.iter().any(|member| member == id) {
            EnterStep::Full {
                roster: ready.clone(),
            }
        } else if own == Some(first) && first.announces && self.announcement.is_none() {
            EnterStep::Announce
        } else if own.is_some() {
            EnterStep::Entered
        } else {
            EnterStep::Register
        }
    }

    /// Returns the next step of a leaving member that entered at `generation_revision`.
    pub fn leave_step(&self, id: &str, lease: i64, generation_revision: i64) -> LeaveStep {
        if self.generation_revision != generation_revision || self.ready.is_none() {
            return LeaveStep::Done;
        }
        let (Some(first), Some(last)) = (self.members.first(), self.members.last()) else {
            return LeaveStep::Finish;
        };
        let Some(own) = self.own(id, lease) else {
            return LeaveStep::Wait(first.id.clone());
        };
        if self.members.len() == 1 {
            return LeaveStep::LeaveAsLast;
        }
        // The oldest member stays until the others are gone and watches them one at a time; they watch only the oldest. A
        // departure therefore wakes one member, not the herd.
        if own.id != first.id {
            LeaveStep::Leave
        } else if self.left.contains(id) {
            LeaveStep::Wait(last.id.clone())
        } else {
            LeaveStep::MarkLeft
        }
    }
}

/// The next step of an entering member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnterStep {
    /// Write the member's key, or rewrite it after a restart.
    Register,
    /// All members have arrived: write the roster.
    MarkReady {
        /// The members, in order of arrival.
        roster: Vec<String>,
    },
    /// An earlier release wrote the roster: wake the members that wait for the announcement.
    Announce,
    /// The generation is ready and includes the member.
    Entered,
    /// All members of the previous generation are gone: end it.
    Finish,
    /// Wait for a change.
    Wait(Until),
    /// Fail: the members disagree on the size.
    Mismatch {
        /// The size that the first member expects.
        others: usize,
    },
    /// Fail: the generation is complete without the member.
    Full {
        /// The members of the generation.
        roster: Vec<String>,
    },
    /// Fail: another session has registered under the member's name.
    Replaced,
}

/// The change that wakes a waiting member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Until {
    /// Any key of the barrier changes.
    AnyChange,
    /// `ready` is written, or this member's key is gone.
    ReadyOrGone(String),
    /// The announcement is written, or this member's key is gone or rewritten.
    AnnouncedOrChanged(String),
    /// The generation ends, or this member's key is gone.
    FinishedOrGone(String),
    /// This member's key is gone.
    Gone(String),
}

/// The next step of a leaving member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaveStep {
    /// Record the departure, but keep the member's key for the others to watch.
    MarkLeft,
    /// Record the departure and delete the member's key.
    Leave,
    /// Delete the key of the last member and end the generation.
    LeaveAsLast,
    /// End the generation, whose members are all gone.
    Finish,
    /// Wait until this member's key is gone.
    Wait(String),
    /// All members have left.
    Done,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, size: usize, lease: i64) -> Member {
        Member {
            id: id.to_owned(),
            size,
            announces: false,
            lease,
            create_revision: 100 + lease,
            mod_revision: 100 + lease,
        }
    }

    fn arrived(ids: &[&str]) -> State {
        let members = ids.iter().zip(1..);
        State {
            members: members.map(|(id, lease)| member(id, 3, lease)).collect(),
            ..Default::default()
        }
    }

    fn ready(ids: &[&str]) -> State {
        State {
            ready: Some(vec!["a".to_owned(), "b".to_owned(), "c".to_owned()]),
            ..arrived(ids)
        }
    }

    fn left(mut state: State, ids: &[&str]) -> State {
        state.left = ids.iter().map(|&id| id.to_owned()).collect();
        state
    }

    #[test]
    fn a_member_registers_then_waits_for_the_others() {
        assert_eq!(
            arrived(&[]).enter_step("a", 1, 3, false),
            EnterStep::Register
        );
        assert_eq!(
            arrived(&["a"]).enter_step("a", 1, 3, true),
            EnterStep::Wait(Until::AnyChange)
        );
        assert_eq!(
            arrived(&["a", "b"]).enter_step("b", 2, 3, true),
            EnterStep::Wait(Until::ReadyOrGone("a".to_owned()))
        );
    }

    #[test]
    fn any_member_that_sees_all_members_marks_the_barrier_ready() {
        let roster = vec!["a".to_owned(), "b".to_owned(), "c".to_owned()];
        for (id, lease) in [("a", 1), ("b", 2), ("c", 3)] {
            assert_eq!(
                arrived(&["a", "b", "c"]).enter_step(id, lease, 3, true),
                EnterStep::MarkReady {
                    roster: roster.clone()
                }
            );
        }
    }

    #[test]
    fn a_member_that_expects_another_size_is_rejected() {
        let mut state = arrived(&["a", "b"]);
        state.members.push(member("x", 2, 3));
        assert_eq!(
            state.enter_step("a", 1, 3, true),
            EnterStep::Wait(Until::AnyChange)
        );
        assert_eq!(
            state.enter_step("x", 3, 2, true),
            EnterStep::Mismatch { others: 3 }
        );
    }

    #[test]
    fn a_surplus_member_gets_the_roster() {
        let EnterStep::Full { roster } = ready(&["a", "b", "c"]).enter_step("d", 4, 3, false)
        else {
            panic!("not refused");
        };
        assert_eq!(roster, ["a", "b", "c"]);
    }

    #[test]
    fn a_restarted_member_enters_its_generation_again_with_its_new_session() {
        assert_eq!(
            ready(&["a", "b"]).enter_step("c", 9, 3, false),
            EnterStep::Register,
            "its old key is gone"
        );
        assert_eq!(
            ready(&["a", "b", "c"]).enter_step("c", 9, 3, false),
            EnterStep::Register,
            "its old key is still there"
        );
        let mut state = ready(&["a", "b"]);
        state.members.push(member("c", 3, 9));
        assert_eq!(state.enter_step("c", 9, 3, true), EnterStep::Entered);
    }

    #[test]
    fn a_member_whose_name_another_session_took_is_replaced() {
        assert_eq!(
            arrived(&["a", "b"]).enter_step("a", 7, 3, true),
            EnterStep::Replaced
        );
    }

    #[test]
    fn the_announcement_admits_only_unchanged_members_of_the_roster() {
        let mut state = ready(&["a", "other size", "rewritten", "c", "surplus"]);
        state.members[1].size = 2;
        state.members[2].mod_revision = 200;
        state.announcement = Some(Announcement {
            size: 3,
            cutoff: 104,
        });
        let members = state.members.iter();
        let admitted = members.filter(|it| !state.needs_roster(&it.id, it.lease));
        assert_eq!(admitted.map(|it| &it.id).collect::<Vec<_>>(), ["a", "c"]);
    }

    #[test]
    fn a_partial_read_yields_no_roster() {
        let mut state = arrived(&["a", "c", "d"]);
        state.unread = 1;
        assert!(matches!(
            state.enter_step("c", 2, 3, true),
            EnterStep::Wait(_)
        ));
    }

    #[test]
    fn a_stale_ready_key_admits_no_member() {
        assert_eq!(ready(&[]).enter_step("a", 1, 3, false), EnterStep::Finish);
    }

    #[test]
    fn a_member_that_left_waits_for_the_next_generation() {
        assert_eq!(
            left(ready(&["b", "c"]), &["a"]).enter_step("a", 8, 3, false),
            EnterStep::Wait(Until::FinishedOrGone("b".to_owned()))
        );
    }

    #[test]
    fn the_first_member_leaves_last_and_the_others_watch_only_its_key() {
        let all = ready(&["a", "b", "c"]);
        assert_eq!(all.leave_step("a", 1, 0), LeaveStep::MarkLeft);
        assert_eq!(
            left(all.clone(), &["a"]).leave_step("a", 1, 0),
            LeaveStep::Wait("c".to_owned())
        );
        assert_eq!(all.leave_step("c", 3, 0), LeaveStep::Leave);
        assert_eq!(
            left(ready(&["a", "b"]), &["c"]).leave_step("c", 3, 0),
            LeaveStep::Wait("a".to_owned())
        );
        assert_eq!(
            left(ready(&["a"]), &["a", "b", "c"]).leave_step("a", 1, 0),
            LeaveStep::LeaveAsLast
        );
    }

    #[test]
    fn members_that_left_end_the_generation_if_the_last_member_crashed() {
        assert_eq!(
            left(ready(&[]), &["a", "b"]).leave_step("a", 1, 0),
            LeaveStep::Finish
        );
    }

    #[test]
    fn leaving_a_finished_generation_is_done() {
        let mut next = arrived(&["b"]);
        next.generation_revision = 200;
        assert_eq!(next.leave_step("a", 1, 0), LeaveStep::Done);
    }
}
