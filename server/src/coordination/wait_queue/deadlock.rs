//! Circles of sessions that wait for each other.
//!
//! A session waits for all that it stands in line for, so it goes on once each of these turns has come. From the one that asks,
//! this follows who is in whose way, takes out those who can go on, and then those who can after these; whoever is left can't.
//!
//! Only places are looked at that are not younger than that of the one who asks, and each looks when its own is there. So of
//! those who close a circle together the last one finds it, and no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_state_machine::reserved::candidates;
use baton_state_machine::{KeyRange, State};
use bytes::Bytes;

use super::election::leads_of;
use super::position::{Rule, Spot};
use super::semaphore::{limit_key, limit_of, permits_of, semaphore_of};
use super::{Line, NoPlace, Place};
use crate::base::core_thread;
use crate::core::scan;

/// So many who are in somebody's way are looked at. Where there are more, no circle is found.
const LOOKED_AT_MAX: usize = 10_000;

/// So many who wait for whom are told, and so many right behind each place.
const WAITS_MAX: usize = 100;
const BEHIND_MAX: usize = 10;

/// A session that waits for another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Its lease.
    pub session: i64,
    /// The key by which it waits.
    pub key: Bytes,
    /// What it waits for, as the recipes call it.
    pub name: String,
    /// The lease of one that is in its way.
    pub behind: i64,
}

/// A place whose turn has not come.
#[derive(Debug)]
struct Waiting {
    key: Bytes,
    name: String,
    /// The leases that are in its way, with what each of them takes.
    before: Vec<(i64, u64)>,
    /// Its turn comes when those who are left take no more than this.
    room: u64,
}

/// Limits of semaphores by their keys, with the revision that set them.
type Limits = BTreeMap<Bytes, (Option<i64>, u32)>;

/// One of the places of a session.
type At = (i64, usize);

/// Why a search ended early.
enum Halt {
    /// This limit has to be read first.
    Limit(Bytes),
    TooMany,
}

/// All who wait, from one session on, by their leases.
#[derive(Default)]
struct Graph {
    waiting: BTreeMap<i64, Vec<Waiting>>,
    looked_at: usize,
}

impl Graph {
    /// `tried` are places that one of the sessions does not have, as if it had them.
    fn from(
        state: &State,
        sessions: &[i64],
        tried: &[Spot],
        until: i64,
        limits: &Limits,
    ) -> Result<Self, Halt> {
        let mut graph = Self::default();
        let mut next = sessions.to_vec();
        while let Some(session) = next.pop() {
            if graph.waiting.contains_key(&session) {
                continue;
            }
            let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
            let tried = tried.iter().map(|spot| &spot.key);
            let keys = keys.chain(tried.filter(|key| state.create_revision(key).is_none()));
            let mut waiting = Vec::new();
            for spot in keys.filter_map(|key| Spot::of_key(key, session)) {
                let created = state.create_revision(&spot.key).unwrap_or(until);
                if created <= until {
                    waiting.extend(graph.waiting_at(state, &spot, created, until, limits)?);
                }
            }
            let before = waiting.iter().flat_map(|place| &place.before);
            next.extend(before.map(|(session, _)| *session));
            graph.waiting.insert(session, waiting);
        }
        Ok(graph)
    }

    /// `None` if its turn has come.
    fn waiting_at(
        &mut self,
        state: &State,
        spot: &Spot,
        created: i64,
        until: i64,
        limits: &Limits,
    ) -> Result<Option<Waiting>, Halt> {
        let mut before = Vec::new();
        let mut room = 0;
        let mut name = spot.name();
        match spot.rule {
            Rule::Shared => before.extend(spot.before(state, created)),
            Rule::Alone => before = in_line(state, spot, &spot.directory, created),
            Rule::Kept => {
                let Some(leads) = leads_of(&spot.key) else {
                    return Ok(None);
                };
                // One that leads already has nobody but those before it in its way, and not itself.
                let own = state.create_revision(&leads.key);
                let until = own.unwrap_or(until.saturating_add(1));
                before = in_line(state, &leads, &leads.directory, until);
                name = leads.name();
            }
            Rule::Permits { wanted, .. } => {
                let key = limit_key(&semaphore_of(spot));
                let limited_at = state.mod_revision(&key);
                let known = limits.get(&key).filter(|(at, _)| *at == limited_at);
                let (_, limit) = known.ok_or(Halt::Limit(key))?;
                before = state.earlier(&spot.directory, created, LOOKED_AT_MAX);
                room = u64::from(limit.saturating_sub(wanted));
            }
        }
        self.looked_at += before.len();
        if self.looked_at >= LOOKED_AT_MAX {
            return Err(Halt::TooMany);
        }
        let takes = |key: &[u8]| match spot.rule {
            Rule::Permits { .. } => u64::from(permits_of(key)),
            _ => 1,
        };
        let before: Vec<_> = before
            .into_iter()
            .map(|key| (state.lease_of(key).unwrap_or_default(), takes(key)))
            .collect();
        let taken: u64 = before.iter().map(|(_, takes)| takes).sum();
        Ok((taken > room).then(|| Waiting {
            key: spot.key.clone(),
            name,
            before,
            room,
        }))
    }

    /// Takes out all who can go on, and then those who can after these.
    fn keep_stuck(&mut self) {
        let places = self.waiting.iter().flat_map(|(session, places)| {
            let places = places.iter().enumerate();
            places.map(move |(at, place)| ((*session, at), place))
        });
        // What is still in the way of each place, and whose way each session is in.
        let mut left = BTreeMap::new();
        let mut behind: BTreeMap<i64, Vec<(At, u64)>> = BTreeMap::new();
        for (at, place) in places {
            left.insert(at, place.before.iter().map(|(_, takes)| takes).sum::<u64>());
            for (session, takes) in &place.before {
                behind.entry(*session).or_default().push((at, *takes));
            }
        }
        let mut waits: BTreeMap<i64, usize> = self
            .waiting
            .iter()
            .map(|(session, places)| (*session, places.len()))
            .collect();
        let free = waits.iter().filter(|(_, places)| **places == 0);
        let mut free: Vec<i64> = free.map(|(session, _)| *session).collect();
        while let Some(session) = free.pop() {
            self.waiting.remove(&session);
            for (at, takes) in behind.remove(&session).unwrap_or_default() {
                let (Some(left), Some(places)) = (left.get_mut(&at), waits.get_mut(&at.0)) else {
                    continue;
                };
                let room = self
                    .waiting
                    .get(&at.0)
                    .map_or(u64::MAX, |places| places[at.1].room);
                let had_to_wait = *left > room;
                *left -= takes;
                if had_to_wait && *left <= room {
                    *places -= 1;
                    if *places == 0 {
                        free.push(at.0);
                    }
                }
            }
        }
    }

    /// One in which those who are left go round.
    fn any_circle(&self) -> Option<Vec<Wait>> {
        let mut at = *self.waiting.keys().next()?;
        let mut seen = BTreeSet::new();
        while seen.insert(at) {
            let before = self.waiting[&at].iter().flat_map(|place| &place.before);
            let mut before = before.map(|(session, _)| *session);
            at = before.find(|session| self.waiting.contains_key(session))?;
        }
        self.circle(at)
    }

    /// The shortest way from a session back to itself.
    fn circle(&self, session: i64) -> Option<Vec<Wait>> {
        let mut came_by: BTreeMap<i64, Wait> = BTreeMap::new();
        let mut next = VecDeque::from([session]);
        let mut seen = BTreeSet::from([session]);
        while let Some(at) = next.pop_front() {
            for place in self.waiting.get(&at).into_iter().flatten() {
                let stuck = place.before.iter().map(|(session, _)| *session);
                for behind in stuck.filter(|session| self.waiting.contains_key(session)) {
                    let wait = Wait {
                        session: at,
                        key: place.key.clone(),
                        name: place.name.clone(),
                        behind,
                    };
                    if behind == session {
                        let mut circle = vec![wait];
                        while let Some(before) = came_by.get(&circle[0].session) {
                            circle.insert(0, before.clone());
                        }
                        return Some(circle);
                    }
                    if seen.insert(behind) {
                        came_by.insert(behind, wait);
                        next.push_back(behind);
                    }
                }
            }
        }
        None
    }
}

/// Who is in the way of one that wants to be alone: all that share with the last before it, and the one that doesn't, behind
/// which everybody else is.
fn in_line<'a>(
    state: &'a State,
    spot: &Spot,
    directory: &KeyRange,
    mut created: i64,
) -> Vec<&'a [u8]> {
    let mut before = Vec::new();
    while before.len() < LOOKED_AT_MAX
        && let Some(key) = state.predecessor(directory, created)
    {
        before.push(key);
        if !spot.readers().contains(key) {
            break;
        }
        created = state.create_revision(key).unwrap_or_default();
    }
    before
}

/// Whether somebody stands behind a session elsewhere than at its newest place. Else it closes no circle, however long the line
/// is in which it waits: whoever came behind it there looks for itself.
fn is_in_the_way(state: &State, session: i64, newest: &Place) -> bool {
    let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
    let keys = keys.filter(|key| !newest.keys().any(|own| own == *key));
    let mut spots = keys.filter_map(|key| Spot::of_key(key, session));
    spots.any(|spot| {
        let created = state.create_revision(&spot.key).unwrap_or(i64::MAX);
        // Those who wait to lead with a priority don't stand in the leader's line.
        let waits_to_lead = || {
            let others = KeyRange::directory(candidates(&spot.name()).as_bytes());
            let mut others = state.by_directory(&others);
            others.any(|key| state.lease_of(key) != Some(session))
        };
        let is_behind = |own: &Spot| own.directory == spot.directory;
        state.successor(&spot.directory, created).is_some()
            || newest.spots.iter().any(is_behind)
            || spot.rule == Rule::Alone && waits_to_lead()
    })
}

fn around(state: &State, sessions: &[i64], name: &str, limits: &Limits) -> Result<Vec<Wait>, Halt> {
    let now = i64::MAX - 1;
    let mut graph = Graph::from(state, sessions, &[], now, limits)?;
    let mut waits = Vec::new();
    for (session, places) in &graph.waiting {
        for place in places.iter().filter(|place| place.name != name) {
            waits.extend(place.before.first().map(|(behind, _)| Wait {
                session: *session,
                key: place.key.clone(),
                name: place.name.clone(),
                behind: *behind,
            }));
        }
    }
    let mut seen: BTreeSet<i64> = graph.waiting.keys().copied().collect();
    let mut next: VecDeque<i64> = sessions.iter().copied().collect();
    while let Some(session) = next.pop_front()
        && waits.len() < WAITS_MAX
    {
        let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
        for spot in keys.filter_map(|key| Spot::of_key(key, session)) {
            if spot.name() == name {
                continue;
            }
            let mut created = state.create_revision(&spot.key).unwrap_or(now);
            for _ in 0..BEHIND_MAX {
                let Some(key) = state.successor(&spot.directory, created) else {
                    break;
                };
                created = state.create_revision(key).unwrap_or(now);
                let other = state.lease_of(key).unwrap_or_default();
                let Some(behind) = Spot::of_key(key, other).filter(|_| !seen.contains(&other))
                else {
                    continue;
                };
                let waiting = graph.waiting_at(state, &behind, created, now, limits)?;
                let is_behind = |place: &Waiting| place.before.iter().any(|(it, _)| *it == session);
                if let Some(place) = waiting.filter(is_behind) {
                    seen.insert(other);
                    next.push_back(other);
                    waits.push(Wait {
                        session: other,
                        key: place.key,
                        name: place.name,
                        behind: session,
                    });
                }
            }
        }
    }
    Ok(waits)
}

impl Line {
    /// The circle that the session of a place closes by waiting for it: who waits for whom, from that session on.
    ///
    /// # Errors
    /// A limit cannot be read.
    pub async fn circle(&self, place: &Place, session: i64) -> Result<Option<Vec<Wait>>, NoPlace> {
        core_thread::leave_if_many_keys(self.core.state(), session).await;
        if !is_in_the_way(&self.core.state().read(), session, place) {
            return Ok(None);
        }
        core_thread::leave().await;
        let (sessions, until) = ([session], place.create_revision);
        let stuck = self.stuck(&sessions, &place.spots, until).await?;
        Ok(stuck.circle(session))
    }

    /// A circle that none of its sessions can leave, if one of these is in it or waits for it.
    ///
    /// # Errors
    /// A limit cannot be read.
    pub async fn deadlock(&self, sessions: &[i64]) -> Result<Option<Vec<Wait>>, NoPlace> {
        Ok(self.stuck(sessions, &[], i64::MAX - 1).await?.any_circle())
    }

    /// Who of these sessions, and of those they wait for, can never go on, by the places that are not younger than `until`.
    async fn stuck(&self, sessions: &[i64], tried: &[Spot], until: i64) -> Result<Graph, NoPlace> {
        let mut limits = Limits::new();
        loop {
            let graph = Graph::from(&self.core.state().read(), sessions, tried, until, &limits);
            match graph {
                Ok(mut graph) => {
                    graph.keep_stuck();
                    return Ok(graph);
                }
                Err(Halt::TooMany) => return Ok(Graph::default()),
                Err(Halt::Limit(key)) => self.learn(&mut limits, key).await?,
            }
        }
    }

    async fn learn(&self, limits: &mut Limits, key: Bytes) -> Result<(), NoPlace> {
        let stored = scan::pair(&self.core, &key).await?;
        let limited_at = stored.as_ref().map(|stored| stored.mod_revision);
        let limit = stored.map_or(Ok(0), |stored| limit_of(&stored.value))?;
        limits.insert(key, (limited_at, limit));
        Ok(())
    }

    /// What the sessions in the line for `name` wait for elsewhere, who waits for what they have there, and so on.
    ///
    /// # Errors
    /// A limit cannot be read.
    pub async fn waits_around(&self, sessions: &[i64], name: &str) -> Result<Vec<Wait>, NoPlace> {
        let mut limits = Limits::new();
        loop {
            let waits = around(&self.core.state().read(), sessions, name, &limits);
            match waits {
                Ok(waits) => return Ok(waits),
                Err(Halt::TooMany) => return Ok(Vec::new()),
                Err(Halt::Limit(key)) => self.learn(&mut limits, key).await?,
            }
        }
    }
}
