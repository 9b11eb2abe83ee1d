//! Degraded links: delay, throttling, loss, duplication, reordering and connection resets.
//!
//! UDP probes and the injecting mechanism's counter prove each fault.

use std::time::Duration;

use tokio::time::Instant;

use super::{Abort, FaultResult, Injection, NetworkFaultGuard, idle, need, parties, skip};
use crate::history::Member;
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::net::{Rule, between, duplicate, some};
use crate::real::shaper::Shaper;
use crate::real::tool::run;
use crate::real::udp_probe::{self, Burst, PING, ProbeResult};
use crate::real::wait::until;
use crate::seed;

/// Time that a healed link may take to return to normal.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn delay(injection: &mut Injection, ms: u64, jitter_ms: u64) -> FaultResult {
    need("iptables")?;
    let (delay, jitter) = (Duration::from_millis(ms), Duration::from_millis(jitter_ms));
    let (from, to) = ends(injection)?;
    let network = injection.on_the_network();
    injection.installing();
    let rng = seed::stream(
        injection.nemesis.seed,
        &format!("fault/{}/packets", injection.number),
    );
    let shaper = match Shaper::install(delay, jitter, rng).await {
        Ok(shaper) => shaper,
        Err(error) => return skip(format!("{error:#}")),
    };
    let burst = Burst {
        count: 30,
        gap: Duration::from_millis(5),
        timeout: delay + jitter + Duration::from_millis(500),
        ..PING
    };
    let (seen, disturbed) = observe(&network, from, to, burst).await?;
    let least = delay.saturating_sub(jitter);
    // Jitter of several datagram intervals must reorder some.
    let reordered = seen.overtaken > 0 || jitter < 4 * burst.gap || disturbed;
    let late = seen.median() >= least || (seen.arrived == 0 && disturbed);
    let text = format!(
        "the median latency of {} datagrams was {:?}, and {} were reordered; {} packets delayed",
        seen.arrived,
        seen.median(),
        seen.overtaken,
        shaper.delayed()
    );
    injection.proved_if(late && reordered && shaper.delayed() > 0, text);
    injection.hold().await;
    injection.healing();
    let delayed = shaper.delayed();
    shaper.remove().await?;
    let quick = |seen: &ProbeResult| {
        seen.delays
            .iter()
            .min()
            .is_some_and(|fastest| *fastest < least)
    };
    recovered(&network, from, to, PING, |seen| {
        least.is_zero() || quick(seen)
    })
    .await?;
    injection.healed(format!("delay removed after {delayed} packets"));
    Ok(())
}

pub(super) async fn loss(injection: &mut Injection, percent: u32) -> FaultResult {
    need("nft")?;
    let (from, to) = ends(injection)?;
    let everybody = parties(&injection.everybody());
    let mut pairs = between(&everybody, &everybody);
    pairs.sort_unstable();
    pairs.dedup();
    let network = injection.on_the_network();
    injection.installing();
    let rule = Rule::install(&pairs, &some(percent)).await?;
    let seen = udp_probe::send(from, to, many(percent)).await?;
    let hits = rule.hits().await?;
    let lost = seen.sent - seen.arrived;
    injection.proved_if(
        lost > 0 && hits > 0,
        format!(
            "{lost} of {} datagrams lost, {hits} packets dropped",
            seen.sent
        ),
    );
    injection.hold().await;
    injection.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    recovered(&network, from, to, PING, |seen| seen.arrived == seen.sent).await?;
    injection.healed(format!("datagrams arrive again, after {hits} lost packets"));
    Ok(())
}

pub(super) async fn repeat(injection: &mut Injection, percent: u32) -> FaultResult {
    need("nft")?;
    let (from, to) = ends(injection)?;
    let network = injection.on_the_network();
    injection.installing();
    let rule = match duplicate(&injection.everybody(), percent).await {
        Ok(rule) => rule,
        Err(error) => return skip(format!("{error:#}")),
    };
    let burst = Burst {
        linger: true,
        ..many(percent)
    };
    let began = Instant::now();
    // Another fault may have dropped all duplicates.
    let (seen, disturbed) = loop {
        let (seen, disturbed) = observe(&network, from, to, burst).await?;
        if seen.again > 0 || !disturbed || began.elapsed() >= RECOVERY_TIMEOUT {
            break (seen, disturbed);
        }
    };
    let hits = rule.hits().await?;
    let twice = seen.again > 0 || (seen.arrived == 0 && disturbed);
    injection.proved_if(
        twice && hits > 0,
        format!(
            "{} of {} datagrams arrived twice, {hits} packets duplicated",
            seen.again, seen.arrived
        ),
    );
    injection.hold().await;
    injection.healing();
    let hits = rule.hits().await?;
    rule.remove().await?;
    let whole = Burst {
        linger: true,
        ..PING
    };
    recovered(&network, from, to, whole, |seen| seen.again == 0).await?;
    injection.healed(format!("duplication stopped after {hits} packets"));
    Ok(())
}

pub(super) async fn slow(injection: &mut Injection, target: Target, kbit: u64) -> FaultResult {
    need("tc")?;
    let targets = injection.aim(target).await?;
    {
        let mut slow = injection.nemesis.slow.lock();
        if targets.iter().any(|member| slow.contains(member)) {
            return idle("the target's link is already throttled");
        }
        slow.extend(&targets);
    }
    let network = injection.on_the_network();
    injection.installing();
    let rate = format!("{kbit}kbit");
    for member in &targets {
        let shape = [
            "root", "tbf", "rate", &rate, "burst", "2kb", "latency", "2s",
        ];
        let (outward, inward) = (format!("cn{member}"), format!("cv{member}"));
        let mut out = vec!["-n", &outward, "qdisc", "replace", "dev", "eth0"];
        let mut back = vec!["qdisc", "replace", "dev", &inward];
        out.extend(shape);
        back.extend(shape);
        run("tc", &out).await?;
        run("tc", &back).await?;
    }
    let from = Party::Member(targets[0]);
    // About half a second of traffic, and more than the token bucket's burst.
    let burst = Burst {
        count: u32::try_from(kbit / 16).unwrap_or(u32::MAX).clamp(10, 500),
        gap: Duration::from_micros(200),
        bytes: 1000,
        timeout: Duration::from_secs(4),
        linger: false,
    };
    let seen = udp_probe::send(from, Party::Observer, burst).await?;
    let measured = rate_of(&seen, burst.bytes);
    let slow = seen.arrived < seen.sent || measured < kbit.saturating_mul(2);
    injection.proved_if(
        slow,
        format!(
            "{} of {} datagrams at {measured} kbit/s",
            seen.arrived, seen.sent
        ),
    );
    injection.hold().await;
    injection.healing();
    for member in &targets {
        let (outward, inward) = (format!("cn{member}"), format!("cv{member}"));
        run(
            "tc",
            &["-n", &outward, "qdisc", "del", "dev", "eth0", "root"],
        )
        .await?;
        run("tc", &["qdisc", "del", "dev", &inward, "root"]).await?;
    }
    let fast = |seen: &ProbeResult| rate_of(seen, burst.bytes) > kbit;
    recovered(&network, from, Party::Observer, burst, fast).await?;
    let mut slow = injection.nemesis.slow.lock();
    slow.retain(|member| !targets.contains(member));
    drop(slow);
    injection.healed("bandwidth restored");
    Ok(())
}

pub(super) async fn reset(injection: &mut Injection, target: Target) -> FaultResult {
    need("ss")?;
    let targets = injection.aim(target).await?;
    injection.installing();
    let Some(gone) = until(RECOVERY_TIMEOUT, || some_of(&targets, true)).await else {
        return idle("the targets have no connections");
    };
    let gone = gone?;
    injection.proved(format!("{gone} connections reset"));
    injection.hold().await;
    injection.healing();
    let new = until(RECOVERY_TIMEOUT, || some_of(&targets, false)).await;
    let new = new.transpose()?.unwrap_or_default();
    // A reset needs no healing. Reconnecting is up to the endpoints.
    injection.healed(format!("{new} new connections since the reset"));
    Ok(())
}

/// Counts, or also resets, the connections of members, if there are any.
async fn some_of(members: &[Member], reset: bool) -> Option<anyhow::Result<usize>> {
    let mut all = 0;
    for member in members {
        match connections(*member, reset).await {
            Ok(count) => all += count,
            Err(error) => return Some(Err(error)),
        }
    }
    (all > 0).then_some(Ok(all))
}

/// Counts, or also resets, the connections of a member.
async fn connections(member: u64, reset: bool) -> anyhow::Result<usize> {
    let namespace = format!("--net=/run/netns/cn{member}");
    let mut arguments = vec![namespace.as_str(), "--", "ss", "-H", "-tn"];
    if reset {
        arguments.push("-K");
    }
    arguments.extend(["state", "established"]);
    Ok(run("nsenter", &arguments).await?.lines().count())
}

/// Returns two members whose link represents all links.
fn ends(injection: &mut Injection) -> FaultResult<(Party, Party)> {
    injection.members = injection.everybody();
    match injection.members[..] {
        [first, second, ..] => Ok((Party::Member(first), Party::Member(second))),
        _ => skip("there is no link between members"),
    }
}

/// Returns a probe that is large enough to show a fault that affects `percent` of all packets.
fn many(percent: u32) -> Burst {
    Burst {
        count: (800 / percent.max(1)).clamp(50, 800),
        gap: Duration::from_micros(500),
        ..PING
    }
}

/// Kilobits per second.
fn rate_of(seen: &ProbeResult, bytes: usize) -> u64 {
    let bits = u64::from(seen.arrived) * u64::try_from(bytes).unwrap_or(u64::MAX) * 8;
    let millis = u64::try_from(seen.took.as_millis()).unwrap_or(u64::MAX);
    bits / millis.max(1)
}

/// Sends a probe, and reports whether another network fault was active before or after it.
async fn observe(
    network: &NetworkFaultGuard,
    from: Party,
    to: Party,
    burst: Burst,
) -> anyhow::Result<(ProbeResult, bool)> {
    let before = network.has_other_faults();
    let seen = udp_probe::send(from, to, burst).await?;
    Ok((seen, before || network.has_other_faults()))
}

/// Sends probes until one shows a healthy link.
async fn recovered(
    network: &NetworkFaultGuard,
    from: Party,
    to: Party,
    burst: Burst,
    well: impl Fn(&ProbeResult) -> bool,
) -> FaultResult {
    let began = Instant::now();
    loop {
        let (seen, disturbed) = observe(network, from, to, burst).await?;
        if well(&seen) || disturbed {
            return Ok(());
        }
        if began.elapsed() > RECOVERY_TIMEOUT {
            let what = anyhow::anyhow!("the link has not recovered: {seen:?}");
            return Err(Abort::Failed(what));
        }
    }
}
