//! The work of every RPC beside 1 and 10 times the state. It may grow only as the response does.
//!
//! `state.txt` builds the state, and `calls.txt` has the measured calls. See [`script`] for their
//! syntax. Work is counted, not timed, and includes what a call causes in the background.

mod member;
mod script;

use std::fmt::Write as _;

use baton_proto::RPCS;
use prost_reflect::DynamicMessage;

use member::{Member, WORK, Work};
use script::{Block, Line};

/// Factor between the two sizes of the state.
const SCALE: u32 = 10;
/// Factor by which work may grow without explanation, as trees get deeper and names longer.
const TOLERANCE: f64 = 1.25;
/// Work that is never a finding, in the order of [`WORK`].
const SLACK: Work = [30, 30, 16 << 10, 0];
/// A smaller response counts as this many bytes, so that a longer number explains nothing.
const RESPONSE_BYTES_MIN: u64 = 100;
/// Runs of each block. The least work counts, which leaves out periodic tasks and growing buffers.
const TRIALS: usize = 3;

#[test]
#[ignore = "slow"]
fn no_call_grows_with_the_state_more_than_its_response() {
    let findings = findings(&script::read("state.txt"), &script::read("calls.txt"));
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn every_rpc_has_a_measured_call() {
    let blocks = script::read("calls.txt");
    let mut missing = RPCS.to_vec();
    missing.retain(|rpc| lines(&blocks).all(|line| line.path != *rpc));
    assert!(missing.is_empty(), "calls.txt lacks {missing:?}");
}

#[test]
fn a_scan_is_found_although_it_does_not_allocate() {
    let state = r#"
        repeat 20
        Put {"key": "b:k/${n}"}"#;
    let calls = r#"
        Range {"key": "b:k/1"}
        Range {"key": "b:k/", "range_end": "b:k0"}
        Range {"key": "b:k/", "range_end": "b:k0", "max_mod_revision": 1}"#;
    let findings = findings(&script::parse(state), &script::parse(calls));
    let [finding] = &findings[..] else {
        panic!("{findings:#?}");
    };
    assert!(finding.contains("max_mod_revision"), "{finding}");
    assert!(finding.contains("too many visits:"), "{finding}");
}

fn lines(blocks: &[Block]) -> impl Iterator<Item = &Line> {
    blocks.iter().flat_map(|block| &block.lines)
}

/// The result of a call.
#[derive(Default)]
struct Outcome {
    work: Work,
    /// Size of all messages that clients received meanwhile, on any stream.
    response_bytes: u64,
    /// The first message.
    response: Option<DynamicMessage>,
}

/// Describes each call that fails, or whose work grows too much.
fn findings(state: &[Block], calls: &[Block]) -> Vec<String> {
    let [small, large] = [1, SCALE].map(|scale| outcomes(state, calls, scale));
    let findings = lines(calls).zip(small).zip(large);
    let findings = findings.filter_map(|((line, small), large)| {
        let finding = match (small, large) {
            (Ok(small), Ok(large)) => judge(line, &small, &large)?,
            (Err(error), _) | (_, Err(error)) => error,
        };
        Some(format!("{}\n    {finding}", line.text))
    });
    findings.collect()
}

/// Returns the outcome of each line of `calls`, beside `scale` times the state.
fn outcomes(state: &[Block], calls: &[Block], scale: u32) -> Vec<Result<Outcome, String>> {
    let mut member = Member::start(scale);
    for block in state {
        for _ in 0..block.repeat.map_or(1, |times| times * scale) {
            member.build(block);
        }
    }
    member.settle();
    let mut outcomes = Vec::new();
    for block in calls {
        let trials = (0..TRIALS).map(|_| member.measure(block));
        let least = trials.reduce(|a, b| a.into_iter().zip(b).map(least).collect());
        outcomes.extend(least.into_iter().flatten());
    }
    outcomes
}

fn least(pair: (Result<Outcome, String>, Result<Outcome, String>)) -> Result<Outcome, String> {
    let (a, b) = (pair.0?, pair.1?);
    Ok(Outcome {
        work: std::array::from_fn(|kind| a.work[kind].min(b.work[kind])),
        response_bytes: a.response_bytes.min(b.response_bytes),
        response: b.response,
    })
}

fn judge(line: &Line, small: &Outcome, large: &Outcome) -> Option<String> {
    let exceeding = |factor: f64| {
        let allowed = |kind: usize| (small.work[kind] + SLACK[kind]) as f64 * factor * TOLERANCE;
        let kinds = (0..WORK.len()).filter(|kind| large.work[*kind] as f64 > allowed(*kind));
        kinds.map(|kind| WORK[kind]).collect::<Vec<_>>().join(", ")
    };
    let response_growth =
        large.response_bytes as f64 / small.response_bytes.max(RESPONSE_BYTES_MIN) as f64;
    let unexplained = exceeding(response_growth.max(1.0));
    let mut finding = match (line.is_linear, exceeding(SCALE.into())) {
        (false, _) if !unexplained.is_empty() => format!("too many {unexplained}:"),
        (true, _) if unexplained.is_empty() => "needs no reason for linear work:".to_owned(),
        (true, kinds) if !kinds.is_empty() => format!("more than linear in {kinds}:"),
        _ => return None,
    };
    for (kind, name) in WORK.iter().enumerate() {
        let (small, large) = (small.work[kind], large.work[kind]);
        let _ = write!(finding, " {small} and {large} {name},");
    }
    let response = serde_json::to_string(&large.response).expect("JSON");
    Some(format!(
        "{finding} for {} and {} bytes of response\n    {response:.200}",
        small.response_bytes, large.response_bytes
    ))
}
