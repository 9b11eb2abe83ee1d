//! Network partitions: firewall rules drop the packets between some parties.
//!
//! Lost UDP probes and the rule's counter prove a partition. Probes that arrive prove that it is healed.

use std::time::Duration;

use futures_util::future::try_join_all;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::{Abort, Injection, NetworkFaultGuard, names, need, parties, skip};
use crate::history::Member;
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::net::{PEER_PORTS, Rule, between};
use crate::real::udp_probe::{self, KNOCK};
use crate::real::wait::until;

/// How long a path that was opened may take to let something through.
const OPENS: Duration = Duration::from_secs(10);

/// How long a rule may take to meet a packet of members that talk all the time.
const MEETS: Duration = Duration::from_secs(2);

pub(super) async fn isolate(act: &mut Injection, target: Target) -> Result<(), Abort> {
    let inside = act.aim(target).await?;
    let outside = others(act, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let text = format!(
        "nothing passes between {} and {}",
        names(&inside),
        names(&outside)
    );
    hold(act, pairs, text).await
}

pub(super) async fn one_way(
    act: &mut Injection,
    target: Target,
    inbound: bool,
) -> Result<(), Abort> {
    let inside = act.aim(target).await?;
    let outside = others(act, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let inside = parties(&inside);
    let one_way = pairs
        .into_iter()
        .filter(|(_, to)| inside.contains(to) == inbound)
        .collect();
    let text = if inbound {
        "the target hears nothing from the others"
    } else {
        "the others hear nothing from the target"
    };
    hold(act, one_way, text.to_owned()).await
}

/// Its own connections to the peer addresses of others are not met, for what comes back on them goes to other ports.
pub(super) async fn answers_nobody(act: &mut Injection, target: Target) -> Result<(), Abort> {
    need("nft")?;
    let inside = act.aim(target).await?;
    let outside = others(act, &inside)?;
    let inbound: Vec<(Party, Party)> = between(&parties(&outside), &parties(&inside))
        .into_iter()
        .filter(|(_, to)| parties(&inside).contains(to))
        .collect();
    let _network = act.on_the_network();
    act.installing();
    let [first, other] = PEER_PORTS;
    let to_them = format!("tcp dport {{ {first}, {other} }}");
    let rule = Rule::install(&inbound, &to_them, "drop").await?;
    let met = || async { rule.hits().await.ok().filter(|hits| *hits > 0) };
    let hits = until(MEETS, met).await.unwrap_or_default();
    act.proved_if(
        hits > 0,
        format!(
            "{hits} packets to ports {first} and {other} of {} dropped",
            names(&inside)
        ),
    );
    act.hold().await;
    act.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    act.healed(format!("its rule is gone after {hits} packets"));
    Ok(())
}

pub(super) async fn link(act: &mut Injection, target: Target) -> Result<(), Abort> {
    let one = act.aim(target).await?[0];
    let mut others = others(act, &[one])?;
    if others.len() < 2 {
        return skip("there is nobody else to see both");
    }
    others.shuffle(&mut act.rng);
    let other = others[0];
    act.members = vec![one, other];
    let pairs = between(&parties(&[one]), &parties(&[other]));
    let text = format!("m{one} and m{other} do not see each other, and everybody else sees both");
    hold(act, pairs, text).await
}

pub(super) async fn bridge(act: &mut Injection) -> Result<(), Abort> {
    let mut all = act.everybody();
    if all.len() < 3 {
        return skip("a bridge needs two sides");
    }
    all.shuffle(&mut act.rng);
    let (middle, sides) = (all[0], &all[1..]);
    let (left, right) = sides.split_at(sides.len() / 2);
    let pairs = between(&parties(left), &parties(right));
    let text = format!(
        "{} and {} see each other only through m{middle}",
        names(left),
        names(right)
    );
    act.members = all.clone();
    hold(act, pairs, text).await
}

pub(super) async fn ring(act: &mut Injection) -> Result<(), Abort> {
    let mut all = act.everybody();
    let count = all.len();
    if count < 5 {
        return skip("a ring of overlapping majorities needs five members");
    }
    all.shuffle(&mut act.rng);
    let mut pairs = Vec::new();
    for (index, a) in all.iter().enumerate() {
        for (other, b) in all.iter().enumerate().skip(index + 1) {
            let apart = other - index;
            if apart != 1 && apart != count - 1 {
                pairs.extend(between(&parties(&[*a]), &parties(&[*b])));
            }
        }
    }
    act.members = all.clone();
    let text = format!("each sees only its neighbours in {}", names(&all));
    hold(act, pairs, text).await
}

pub(super) async fn clients(act: &mut Injection, target: Target) -> Result<(), Abort> {
    let inside = act.aim(target).await?;
    let pairs = between(&parties(&inside), &[Party::Clients]);
    let text = format!("no client gets through to {}", names(&inside));
    hold(act, pairs, text).await
}

pub(super) async fn flap(act: &mut Injection, target: Target, period_ms: u64) -> Result<(), Abort> {
    let inside = act.aim(target).await?;
    let outside = others(act, &inside)?;
    let pairs = between(&parties(&inside), &parties(&outside));
    let period = Duration::from_millis(period_ms);
    need("nft")?;
    let network = act.on_the_network();
    act.installing();
    let mut rule = Some(Rule::install(&pairs, "", "drop").await?);
    prove(act, &pairs, rule.as_ref(), "cut and joined, over and over").await?;
    let mut cuts = 1;
    while act.holds() {
        act.wait(period).await;
        match rule.take() {
            Some(rule) => rule.remove().await?,
            None => {
                rule = Some(Rule::install(&pairs, "", "drop").await?);
                cuts += 1;
            }
        }
    }
    act.healing();
    if let Some(rule) = rule {
        rule.remove().await?;
    }
    healed(act, &pairs, &network, &format!(" after {cuts} cuts")).await
}

pub(super) async fn swizzle(act: &mut Injection) -> Result<(), Abort> {
    let mut all = act.everybody();
    if all.len() < 2 {
        return skip("there is nobody to be cut off from");
    }
    need("nft")?;
    act.members = all.clone();
    let network = act.on_the_network();
    act.installing();
    all.shuffle(&mut act.rng);
    let step = act.hold / u32::try_from(all.len() * 2).unwrap_or(2);
    let mut rules = Vec::new();
    let mut pairs = Vec::new();
    for member in &all {
        let alone = between(&parties(&[*member]), &parties(&act.everybody()));
        let rule = Rule::install(&alone, "", "drop").await?;
        if rules.is_empty() {
            prove(
                act,
                &alone,
                Some(&rule),
                "the first is cut off, the others follow",
            )
            .await?;
        }
        rules.push(rule);
        pairs.extend(alone);
        act.wait(step).await;
    }
    rules.shuffle(&mut act.rng);
    act.healing();
    let mut cut_off = rules.len();
    for rule in rules {
        rule.remove().await?;
        cut_off -= 1;
        if cut_off > 0 {
            act.wait(step).await;
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    healed(act, &pairs, &network, " in another order").await
}

/// Everybody who is not among `inside`.
fn others(act: &Injection, inside: &[Member]) -> Result<Vec<Member>, Abort> {
    let mut outside = act.everybody();
    outside.retain(|member| !inside.contains(member));
    if outside.is_empty() {
        return skip("there is nobody to be cut off from");
    }
    Ok(outside)
}

async fn hold(act: &mut Injection, pairs: Vec<(Party, Party)>, text: String) -> Result<(), Abort> {
    need("nft")?;
    let network = act.on_the_network();
    act.installing();
    let rule = Rule::install(&pairs, "", "drop").await?;
    prove(act, &pairs, Some(&rule), &text).await?;
    act.hold().await;
    act.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    healed(
        act,
        &pairs,
        &network,
        &format!(" after {hits} packets were dropped"),
    )
    .await
}

async fn prove(
    act: &mut Injection,
    pairs: &[(Party, Party)],
    rule: Option<&Rule>,
    text: &str,
) -> Result<(), Abort> {
    let knocks = pairs.iter().map(|(from, to)| async {
        let open = udp_probe::send(*from, *to, KNOCK).await?.arrived > 0;
        let path = format!("{} to {}", from.address(), to.address());
        anyhow::Ok(open.then_some(path))
    });
    let open: Vec<String> = try_join_all(knocks).await?.into_iter().flatten().collect();
    let hits = match rule {
        Some(rule) => rule.hits().await?,
        None => 0,
    };
    if open.is_empty() && hits > 0 {
        act.proved(format!(
            "{text}: no datagram crosses, {hits} packets dropped"
        ));
    } else {
        act.unproved(format!("open: {}; {hits} packets dropped", open.join(", ")));
    }
    Ok(())
}

async fn healed(
    act: &Injection,
    pairs: &[(Party, Party)],
    network: &NetworkFaultGuard,
    text: &str,
) -> Result<(), Abort> {
    let began = Instant::now();
    for (from, to) in pairs {
        while udp_probe::send(*from, *to, KNOCK).await?.arrived == 0 {
            if network.has_company() {
                act.healed(format!(
                    "its rules are gone{text}; another fault holds the network"
                ));
                return Ok(());
            }
            if began.elapsed() > OPENS {
                return Err(Abort::Failed(anyhow::anyhow!(
                    "nothing gets from {} to {} though the cut is gone",
                    from.address(),
                    to.address()
                )));
            }
        }
    }
    act.healed(format!("datagrams cross again{text}"));
    Ok(())
}
