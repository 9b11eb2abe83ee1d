//! Decides whether one product has more downtime than another under the same fault.

use super::outage::{Measurements, Outage};
use crate::history::Nanos;
use crate::workload::pulse::Service;

/// Names of the compared measurements other than the services.
pub const AFFECTED: &str = "affected member";
/// See [`AFFECTED`].
pub const LEADERS: &str = "leader changes";

/// Returns the median of each measurement (the better of two middle values), or `None` if there are no rounds.
pub fn middle(rounds: &[Measurements]) -> Option<Measurements> {
    let others = Service::ALL.into_iter().filter_map(|service| {
        let outages = rounds.iter().filter_map(|round| round.others.get(&service));
        Some((service, median(outages.copied())?))
    });
    Some(Measurements {
        others: others.collect(),
        affected: median(rounds.iter().filter_map(|round| round.affected)),
        leader_changes: median(rounds.iter().map(|round| round.leader_changes))?,
    })
}

/// Returns the lower median.
fn median<T: Ord + Copy>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied()
}

/// Returns how much longer than `outage` a product may be down without counting as worse. Election timeouts are randomized
/// between one and two times the configured value.
fn allowance(outage: Nanos, election_ms: u64) -> Nanos {
    (election_ms * 1_000_000 / 2).max(outage / 4)
}

/// Returns the measurements in which the first product is worse than the second by more than noise.
pub fn worse(one: &Measurements, other: &Measurements, election_ms: u64) -> Vec<&'static str> {
    let is_longer = |one: Option<&Outage>, other: Option<&Outage>| {
        let [one, other] = [one, other].map(|outage| outage.map_or(0, |outage| outage.nanos));
        one > other + allowance(other, election_ms)
    };
    let services = Service::ALL.into_iter().filter(|service| {
        let [one, other] = [one, other].map(|figures| figures.others.get(service));
        is_longer(one, other)
    });
    let affected = is_longer(one.affected.as_ref(), other.affected.as_ref());
    let leaders = one.leader_changes > other.leader_changes + 1;
    services
        .map(Service::name)
        .chain(affected.then_some(AFFECTED))
        .chain(leaders.then_some(LEADERS))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    fn figures(writes_ms: Nanos, affected_ms: Option<Nanos>) -> Measurements {
        let outage = |ms| Outage {
            nanos: ms * MS,
            ..Outage::default()
        };
        Measurements {
            others: [(Service::Writes, outage(writes_ms))].into(),
            affected: affected_ms.map(outage),
            leader_changes: writes_ms / 1000,
        }
    }

    #[test]
    fn rounds_are_combined_by_median() {
        let rounds = [9000, 1100, 1300].map(|ms| figures(ms, None));
        assert_eq!(middle(&rounds), Some(figures(1300, None)));
        assert_eq!(middle(&[]), None);
    }

    #[test]
    fn small_difference_is_not_worse() {
        let etcd = figures(1500, Some(8000));
        assert_eq!(worse(&figures(2000, Some(10_000)), &etcd, 1000), [""; 0]);
        let slow = figures(2001, Some(10_001));
        assert_eq!(worse(&slow, &etcd, 1000), ["writes", AFFECTED]);
        assert_eq!(worse(&slow, &etcd, 5000), [""; 0]);
        assert_eq!(worse(&etcd, &slow, 1000), [""; 0], "better is not worse");
    }

    #[test]
    fn leader_changes_beyond_one_extra_election_are_worse() {
        let with = |leader_changes| Measurements {
            leader_changes,
            ..figures(0, None)
        };
        assert_eq!(worse(&with(2), &with(1), 1000), [""; 0]);
        assert_eq!(worse(&with(3), &with(1), 1000), [LEADERS]);
    }
}
