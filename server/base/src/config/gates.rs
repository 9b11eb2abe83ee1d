//! etcd's feature gates. Two of them enable corruption checks; the others are accepted and have no effect.

use super::{list, value};

/// etcd's gates with their defaults.
const FEATURE_GATES: &[(&str, bool)] = &[
    ("AllAlpha", false),
    ("AllBeta", false),
    ("CompactHashCheck", false),
    ("FastLeaseKeepAlive", true),
    ("InitialCorruptCheck", false),
    ("LeaseCheckpoint", false),
    ("LeaseCheckpointPersist", false),
    ("PriorityRequest", false),
    ("SetMemberLocalAddr", false),
    ("StopGRPCServiceOnDefrag", false),
    ("TxnModeWriteWithSharedBuffer", true),
];

/// The gates that have an effect.
const HONORED: [&str; 2] = ["CompactHashCheck", "InitialCorruptCheck"];

/// The gates that are beta in etcd. All others are alpha.
const BETA: [&str; 3] = [
    "AllBeta",
    "FastLeaseKeepAlive",
    "TxnModeWriteWithSharedBuffer",
];

/// One of etcd's feature gates.
#[derive(Clone, Debug)]
pub struct Feature {
    /// The name of the gate.
    pub name: &'static str,
    /// The gate's maturity in etcd: `ALPHA` or `BETA`.
    pub stage: &'static str,
    /// The effective value. A gate that has no effect always reports its default.
    pub is_on: bool,
}

/// Returns all gates with their effective values, given the value of `--feature-gates`.
pub(super) fn features(text: &str) -> Vec<Feature> {
    let features = FEATURE_GATES.iter().map(|(name, default)| Feature {
        name,
        stage: if BETA.contains(name) { "BETA" } else { "ALPHA" },
        is_on: match HONORED.contains(name) {
            true => is_on(text, name),
            false => *default,
        },
    });
    features.collect()
}

/// Whether `text` enables `gate`. The last occurrence wins.
pub(super) fn is_on(text: &str, gate: &str) -> bool {
    let pairs = list(text);
    let given = pairs.iter().filter_map(|pair| pair.split_once('='));
    let mut given = given.filter(|(name, _)| *name == gate);
    given.next_back().and_then(|(_, on)| value::parse_bool(on)) == Some(true)
}

/// Rejects unknown gates. Returns a warning for each gate that has a non-default value but no effect.
pub(super) fn check(text: &str) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for pair in list(text) {
        let (gate, on) = pair
            .split_once('=')
            .ok_or_else(|| format!("missing bool value for feature gate {pair:?}"))?;
        let default = FEATURE_GATES
            .iter()
            .find(|(name, _)| *name == gate)
            .map(|(_, default)| *default)
            .ok_or_else(|| format!("unrecognized feature gate: {gate}"))?;
        let on = value::parse_bool(on)
            .ok_or_else(|| format!("invalid value {on:?} for feature gate {gate}"))?;
        if on != default && !HONORED.contains(&gate) {
            warnings.push(format!("the feature gate {gate}={on} has no effect"));
        }
    }
    if is_on(text, "LeaseCheckpointPersist") && !is_on(text, "LeaseCheckpoint") {
        return Err(
            "setting feature gate LeaseCheckpointPersist requires LeaseCheckpoint".to_owned(),
        );
    }
    Ok(warnings)
}
