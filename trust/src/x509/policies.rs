//! Certificate policy processing (RFC 5280, section 6.1).
//!
//! As in etcd, every policy is acceptable, so a chain fails only if one of its certificates requires an explicit policy and no
//! policy is valid for the whole chain. That needs only the deepest level of the RFC's policy tree.

use std::collections::{BTreeMap, BTreeSet};

use x509_parser::asn1_rs::Oid;
use x509_parser::extensions::{PolicyInformation, PolicyMappings};

use super::Certificate;

/// The encoding of `anyPolicy`, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];

/// The policy extensions of one certificate. Each number counts the certificates that may follow before its rule applies.
#[derive(Debug, Default)]
pub(super) struct Policies<'a> {
    asserted: Vec<Oid<'a>>,
    /// Pairs of the issuer's policy and the subject's equivalent.
    mappings: Vec<(Oid<'a>, Oid<'a>)>,
    pub(super) require_explicit: Option<u32>,
    pub(super) inhibit_mapping: Option<u32>,
    pub(super) inhibit_any: Option<u32>,
}

impl<'a> Policies<'a> {
    pub(super) fn assert(&mut self, listed: &[PolicyInformation<'a>]) -> Result<(), &'static str> {
        self.asserted = listed.iter().map(|it| it.policy_id.clone()).collect();
        let distinct: BTreeSet<_> = self.asserted.iter().map(Oid::as_bytes).collect();
        match distinct.len() == listed.len() {
            true => Ok(()),
            false => Err("lists a policy twice"),
        }
    }

    pub(super) fn map(&mut self, listed: &PolicyMappings<'a>) {
        for mapping in &listed.mappings {
            let (from, to) = (
                &mapping.issuer_domain_policy,
                &mapping.subject_domain_policy,
            );
            self.mappings.push((from.clone(), to.clone()));
        }
    }
}

/// One level of the policy tree: each valid policy, with the policies that satisfy it in the next certificate.
type Level<'a> = BTreeMap<&'a [u8], Vec<&'a [u8]>>;

/// Returns whether a chain, which starts at the leaf and ends at the root, satisfies its policy constraints.
pub(super) fn are_satisfied(chain: &[&Certificate<'_>]) -> bool {
    let [leaf, intermediates @ .., _root] = chain else {
        return true;
    };
    let [mut explicit, mut mapping, mut any] = [u32::MAX; 3];
    let mut level = Level::from([(ANY, vec![ANY])]);
    let mut has_policies = true;
    for certificate in intermediates.iter().rev() {
        let policies = &certificate.extensions.policies;
        let is_self_issued = certificate.subject() == certificate.issuer();
        level = descend(&level, policies, any > 0 || is_self_issued);
        // Go ignores mappings, even invalid ones, from the first certificate without policies on. No policy is valid by then.
        has_policies &= !policies.asserted.is_empty();
        if has_policies && !apply_mappings(&mut level, policies, mapping > 0) {
            return false;
        }
        for (left, limit) in [
            (&mut explicit, policies.require_explicit),
            (&mut mapping, policies.inhibit_mapping),
            (&mut any, policies.inhibit_any),
        ] {
            *left = left.saturating_sub(u32::from(!is_self_issued));
            *left = limit.map_or(*left, |limit| limit.min(*left));
        }
    }
    let policies = &leaf.extensions.policies;
    let is_required = explicit <= 1 || policies.require_explicit == Some(0);
    !is_required || !descend(&level, policies, any > 0).is_empty()
}

fn descend<'a>(parents: &Level<'a>, policies: &'a Policies<'_>, allows_any: bool) -> Level<'a> {
    let expected: BTreeSet<&[u8]> = parents.values().flatten().copied().collect();
    let mut valid: BTreeSet<&[u8]> = policies.asserted.iter().map(Oid::as_bytes).collect();
    let asserts_any = valid.remove(ANY);
    valid.retain(|policy| expected.contains(policy) || parents.contains_key(ANY));
    if asserts_any && allows_any {
        valid.extend(expected);
    }
    valid.into_iter().map(|it| (it, vec![it])).collect()
}

/// Returns `false` if a mapping is invalid.
fn apply_mappings<'a>(level: &mut Level<'a>, policies: &'a Policies<'_>, is_allowed: bool) -> bool {
    let mut mapped = Level::new();
    for (from, to) in &policies.mappings {
        let (from, to) = (from.as_bytes(), to.as_bytes());
        if !is_allowed {
            level.remove(from);
        } else if from == ANY || to == ANY {
            return false;
        } else if level.contains_key(from) || level.contains_key(ANY) {
            mapped.entry(from).or_default().push(to);
        }
    }
    level.extend(mapped);
    true
}
