//! Network partitions: firewall rules drop the packets between some parties.
//!
//! Lost UDP probes and the rule's counter prove a partition. Probes that arrive prove that it is healed.

use std::time::Duration;

use futures_util::future::try_join_all;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::{Abort, FaultResult, Injection, NetworkFaultGuard, names, need, parties, skip};
use crate::history::Member;
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::net::{PEER_PORTS, Rule, between};
use crate::real::udp_probe::{self, PING};
use crate::real::wait::until;

/// Time that a healed path may take to carry a datagram.
const HEAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that a firewall rule may take to match a peer packet.
const FIRST_HIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn isolate(injection: &mut Injection, target: Target) -> FaultResult {
    let inside = injection.aim(target).await?;
    let outside = others(injection, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let text = format!(
        "partition between {} and {}",
        names(&inside),
        names(&outside)
    );
    hold(injection, pairs, text).await
}

pub(super) async fn one_way(
    injection: &mut Injection,
    target: Target,
    inbound: bool,
) -> FaultResult {
    let inside = injection.aim(target).await?;
    let outside = others(injection, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let inside = parties(&inside);
    let one_way = pairs
        .into_iter()
        .filter(|(_, to)| inside.contains(to) == inbound)
        .collect();
    let text = if inbound {
        "packets from the other members to the target are dropped"
    } else {
        "packets from the target to the other members are dropped"
    };
    hold(injection, one_way, text.to_owned()).await
}

/// The target's outbound connections are unaffected, because their replies go to ephemeral ports.
pub(super) async fn drop_inbound(injection: &mut Injection, target: Target) -> FaultResult {
    need("nft")?;
    let inside = injection.aim(target).await?;
    let outside = others(injection, &inside)?;
    let inbound: Vec<(Party, Party)> = between(&parties(&outside), &parties(&inside))
        .into_iter()
        .filter(|(_, to)| parties(&inside).contains(to))
        .collect();
    let _network = injection.on_the_network();
    injection.installing();
    let [first, other] = PEER_PORTS;
    let to_them = format!("tcp dport {{ {first}, {other} }}");
    let rule = Rule::install(&inbound, &to_them).await?;
    let met = || async { rule.hits().await.ok().filter(|hits| *hits > 0) };
    let hits = until(FIRST_HIT_TIMEOUT, met).await.unwrap_or_default();
    injection.proved_if(
        hits > 0,
        format!(
            "{hits} packets to ports {first} and {other} of {} dropped",
            names(&inside)
        ),
    );
    injection.hold().await;
    injection.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    injection.healed(format!("firewall rule removed after {hits} packets"));
    Ok(())
}

pub(super) async fn link(injection: &mut Injection, target: Target) -> FaultResult {
    let one = injection.aim(target).await?[0];
    let mut others = others(injection, &[one])?;
    if others.len() < 2 {
        return skip("cutting one link needs a third member that reaches both ends");
    }
    others.shuffle(&mut injection.rng);
    let other = others[0];
    injection.members = vec![one, other];
    let pairs = between(&parties(&[one]), &parties(&[other]));
    let text =
        format!("m{one} and m{other} cannot reach each other, but all other members reach both");
    hold(injection, pairs, text).await
}

pub(super) async fn bridge(injection: &mut Injection) -> FaultResult {
    let mut all = injection.everybody();
    if all.len() < 3 {
        return skip("a bridge needs three members");
    }
    all.shuffle(&mut injection.rng);
    let (middle, sides) = (all[0], &all[1..]);
    let (left, right) = sides.split_at(sides.len() / 2);
    let pairs = between(&parties(left), &parties(right));
    let text = format!(
        "{} and {} are connected only through m{middle}",
        names(left),
        names(right)
    );
    injection.members = all.clone();
    hold(injection, pairs, text).await
}

pub(super) async fn ring(injection: &mut Injection) -> FaultResult {
    let mut all = injection.everybody();
    let count = all.len();
    if count < 5 {
        return skip("a ring of overlapping majorities needs five members");
    }
    all.shuffle(&mut injection.rng);
    let mut pairs = Vec::new();
    for (index, a) in all.iter().enumerate() {
        for (other, b) in all.iter().enumerate().skip(index + 1) {
            let apart = other - index;
            if apart != 1 && apart != count - 1 {
                pairs.extend(between(&parties(&[*a]), &parties(&[*b])));
            }
        }
    }
    injection.members = all.clone();
    let text = format!(
        "each member reaches only its neighbours in the ring {}",
        names(&all)
    );
    hold(injection, pairs, text).await
}

pub(super) async fn clients(injection: &mut Injection, target: Target) -> FaultResult {
    let inside = injection.aim(target).await?;
    let pairs = between(&parties(&inside), &[Party::Clients]);
    let text = format!("clients cannot reach {}", names(&inside));
    hold(injection, pairs, text).await
}

pub(super) async fn flap(injection: &mut Injection, target: Target, period_ms: u64) -> FaultResult {
    let inside = injection.aim(target).await?;
    let outside = others(injection, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let period = Duration::from_millis(period_ms);
    need("nft")?;
    let network = injection.on_the_network();
    injection.installing();
    let first = Rule::install(&pairs, "").await?;
    prove(injection, &pairs, &first, "flapping partition").await?;
    let mut rule = Some(first);
    let mut cuts = 1;
    while injection.holds() {
        injection.wait(period).await;
        match rule.take() {
            Some(rule) => rule.remove().await?,
            None => {
                rule = Some(Rule::install(&pairs, "").await?);
                cuts += 1;
            }
        }
    }
    injection.healing();
    if let Some(rule) = rule {
        rule.remove().await?;
    }
    healed(
        injection,
        &pairs,
        &network,
        &format!(" after {cuts} partitions"),
    )
    .await
}

pub(super) async fn swizzle(injection: &mut Injection) -> FaultResult {
    let mut all = injection.everybody();
    if all.len() < 2 {
        return skip("a partition needs at least two members");
    }
    need("nft")?;
    injection.members = all.clone();
    let network = injection.on_the_network();
    injection.installing();
    all.shuffle(&mut injection.rng);
    let step = injection.hold / u32::try_from(all.len() * 2).unwrap_or(2);
    let mut rules = Vec::new();
    let mut pairs = Vec::new();
    for member in &all {
        let alone = between(&parties(&[*member]), &parties(&injection.everybody()));
        let rule = Rule::install(&alone, "").await?;
        if rules.is_empty() {
            let text = "the members are isolated one by one";
            prove(injection, &alone, &rule, text).await?;
        }
        rules.push(rule);
        pairs.extend(alone);
        injection.wait(step).await;
    }
    rules.shuffle(&mut injection.rng);
    injection.healing();
    let mut cut_off = rules.len();
    for rule in rules {
        rule.remove().await?;
        cut_off -= 1;
        if cut_off > 0 {
            injection.wait(step).await;
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    healed(
        injection,
        &pairs,
        &network,
        " after reconnecting the members in a different order",
    )
    .await
}

/// Returns the members that are not in `inside`.
pub(super) fn others(injection: &Injection, inside: &[Member]) -> FaultResult<Vec<Member>> {
    let mut outside = injection.everybody();
    outside.retain(|member| !inside.contains(member));
    if outside.is_empty() {
        return skip("a partition needs at least two members");
    }
    Ok(outside)
}

async fn hold(injection: &mut Injection, pairs: Vec<(Party, Party)>, text: String) -> FaultResult {
    need("nft")?;
    let network = injection.on_the_network();
    injection.installing();
    let rule = Rule::install(&pairs, "").await?;
    prove(injection, &pairs, &rule, &text).await?;
    injection.hold().await;
    injection.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    let text = format!(" after {hits} packets were dropped");
    healed(injection, &pairs, &network, &text).await
}

pub(super) async fn prove(
    injection: &mut Injection,
    pairs: &[(Party, Party)],
    rule: &Rule,
    text: &str,
) -> FaultResult {
    let knocks = pairs.iter().map(|(from, to)| async {
        let open = udp_probe::send(*from, *to, PING).await?.arrived > 0;
        let path = format!("{} to {}", from.address(), to.address());
        anyhow::Ok(open.then_some(path))
    });
    let open: Vec<String> = try_join_all(knocks).await?.into_iter().flatten().collect();
    let hits = rule.hits().await?;
    if open.is_empty() && hits > 0 {
        injection.proved(format!(
            "{text}: no datagram gets through, {hits} packets dropped"
        ));
    } else {
        injection.unproved(format!(
            "still reachable: {}; {hits} packets dropped",
            open.join(", ")
        ));
    }
    Ok(())
}

async fn healed(
    injection: &Injection,
    pairs: &[(Party, Party)],
    network: &NetworkFaultGuard,
    text: &str,
) -> FaultResult {
    let began = Instant::now();
    for (from, to) in pairs {
        while udp_probe::send(*from, *to, PING).await?.arrived == 0 {
            if network.has_other_faults() {
                injection.healed(format!(
                    "firewall rules removed{text}; another network fault is still active"
                ));
                return Ok(());
            }
            if began.elapsed() > HEAL_TIMEOUT {
                return Err(Abort::Failed(anyhow::anyhow!(
                    "{} still cannot reach {} after the partition was healed",
                    from.address(),
                    to.address()
                )));
            }
        }
    }
    injection.healed(format!("datagrams get through again{text}"));
    Ok(())
}
