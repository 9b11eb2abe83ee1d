//! The delivery order of a queue with tenants: round robin within each priority.
//!
//! The tenants form a ring in the order of their tags, in which the jobs without a tenant have the
//! tag 0. The queue stores the last tenant that it has served at each priority. A lookup visits the
//! tenants that it serves, and skips those that are at their limit or held back.

use std::collections::BTreeMap;
use std::iter::{Peekable, from_fn};

use baton_recipes_core::job_queue::{Candidate, Dir, Keys, id};

use crate::directories::Tenants;

/// The position of a tenant's next job. The fields are in the order that defines delivery.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    priority: u32,
    /// Number of the tenant's jobs that this lookup has returned at that priority.
    round: usize,
    /// Distance in the ring from the first tenant.
    distance: u64,
    tenant: u64,
}

impl Turn {
    fn new(priority: u32, tenant: u64, first: u64) -> Self {
        Self {
            priority,
            round: 0,
            distance: tenant.wrapping_sub(first),
            tenant,
        }
    }
}

/// The jobs that one tenant may still get.
struct Lane<'a>(Peekable<Box<dyn Iterator<Item = Candidate> + 'a>>);

impl<'a> Lane<'a> {
    fn new(jobs: impl Iterator<Item = Candidate> + 'a) -> Self {
        Self((Box::new(jobs) as Box<dyn Iterator<Item = _>>).peekable())
    }

    fn priority(&mut self) -> Option<u32> {
        id::priority(&self.0.peek()?.id)
    }
}

/// Returns a tenant's available jobs in order.
pub(super) fn of_tenant(
    keys: &Keys,
    tenants: &Tenants,
    tenant: u64,
) -> impl Iterator<Item = Candidate> {
    tenants
        .available(tenant)
        .map(|(_, create_revision, id)| Candidate {
            id: id.to_owned(),
            key: keys.key(Dir::Item, id),
            create_revision,
            is_plain: false,
        })
}

/// Interleaves the jobs `without_tenant` and those of the tenants, up to `limit` claims of each.
/// `last` returns the last tenant that was served at a priority, and `allowance` the number of
/// jobs that backpressure allows a tenant.
pub(super) fn in_turns<'a>(
    keys: &'a Keys,
    tenants: &'a Tenants,
    without_tenant: impl Iterator<Item = Candidate> + 'a,
    limit: Option<u32>,
    last: impl Fn(u32) -> Option<u64> + Copy + 'a,
    allowance: impl Fn(u64) -> usize + Copy + 'a,
) -> impl Iterator<Item = Candidate> {
    let first = move |priority| last(priority).map_or(0, |tenant| tenant.wrapping_add(1));
    let limit = u64::from(limit.unwrap_or(u32::MAX));
    let unvisited = tenants.priorities().flat_map(move |priority| {
        let first = first(priority);
        let ring = tenants
            .ring(priority, first)
            .filter(move |(_, claimed)| *claimed < limit);
        ring.filter_map(move |(tenant, claimed)| {
            let room = (limit - claimed).min(allowance(tenant) as u64);
            (room > 0).then(|| (Turn::new(priority, tenant, first), room))
        })
    });
    let (mut unvisited, mut lanes) = (unvisited.peekable(), BTreeMap::new());
    let mut lane = Lane::new(without_tenant);
    lanes.extend(
        lane.priority()
            .map(|it| (Turn::new(it, 0, first(it)), lane)),
    );
    from_fn(move || {
        let is_next = |(turn, _): &(Turn, u64)| lanes.keys().next().is_none_or(|it| turn < it);
        let (turn, mut lane) = match unvisited.next_if(is_next) {
            Some((turn, room)) => (
                turn,
                Lane::new(of_tenant(keys, tenants, turn.tenant).take(room as usize)),
            ),
            None => lanes.pop_first()?,
        };
        let job = lane.0.next();
        let next = lane
            .priority()
            .map(|priority| match priority == turn.priority {
                true => Turn {
                    round: turn.round + 1,
                    ..turn
                },
                false => Turn::new(priority, turn.tenant, first(priority)),
            });
        lanes.extend(next.map(|turn| (turn, lane)));
        job
    })
}
