//! Key range permissions of roles and callers.

use std::collections::BTreeMap;

use baton_proto::authpb::permission::Type;
use baton_proto::authpb::{Permission, User};
use bytes::Bytes;

use crate::{ApplyError, KeyRange};

/// First feature level whose commands are authorized with the [rules for recipe keys](Permissions::has_recipe_rules).
pub const RECIPE_RULES_LEVEL: u32 = 10;
/// First feature level at which the permission on session keys covers a range of tombstones.
pub const HOLD_TOMBSTONES_LEVEL: u32 = 18;

/// The kind of access to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reading the key or its history.
    Read,
    /// Changing or deleting it.
    Write,
}

/// A caller's permissions.
#[derive(Clone, Copy, Debug)]
pub struct Permissions<'a> {
    /// The caller's role names and the role table, or `None` if the caller is unrestricted.
    limits: Option<(&'a [String], &'a BTreeMap<String, Role>)>,
    /// The feature level that selects the rules.
    pub(super) level: u32,
}

impl<'a> Permissions<'a> {
    pub(super) const EVERYTHING: Self = Self {
        limits: None,
        level: u32::MAX,
    };

    pub(super) fn of(user: &'a User, roles: &'a BTreeMap<String, Role>) -> Self {
        Self {
            limits: Some((&user.roles, roles)),
            level: u32::MAX,
        }
    }

    /// Returns the rights for a command of this feature level. Every member, whatever its release, must reach the same verdict
    /// on a command, now and when it replays the log. So the level in the command selects the rules, not that of the cluster.
    pub(super) fn at_level(self, level: u32) -> Self {
        Self { level, ..self }
    }

    /// Whether [reserved keys](crate::reserved) have rules of their own. Otherwise they are checked like any other key.
    pub fn has_recipe_rules(&self) -> bool {
        self.level >= RECIPE_RULES_LEVEL
    }

    /// Whether the caller is unrestricted.
    pub fn is_everything(&self) -> bool {
        self.limits.is_none()
    }

    /// Requires unrestricted (root) access.
    ///
    /// # Errors
    /// Permission is denied.
    pub fn everything(&self) -> Result<(), ApplyError> {
        allow(self.is_everything())
    }

    /// Requires `access` to every key in `range`, including keys that do not exist.
    ///
    /// # Errors
    /// Permission is denied.
    pub fn check(&self, access: Access, range: &KeyRange) -> Result<(), ApplyError> {
        let Some((names, roles)) = self.limits else {
            return Ok(());
        };
        let granted = names.iter().filter_map(|name| roles.get(name));
        let spans = granted.map(|role| match access {
            Access::Read => &role.read,
            Access::Write => &role.write,
        });
        allow(cover(spans, range))
    }

    /// Returns the readable keys, as sorted, disjoint ranges.
    pub fn readable(&self) -> Vec<KeyRange> {
        let unbounded = || Bytes::from_static(&[0]);
        let Some((names, roles)) = self.limits else {
            return vec![KeyRange::new(unbounded(), unbounded())];
        };
        let granted = names.iter().filter_map(|name| roles.get(name));
        let spans = Spans::new(granted.flat_map(|role| &role.read.0).cloned());
        let range = |(start, end): Span| KeyRange::new(start, end.unwrap_or_else(unbounded));
        spans.0.into_iter().map(range).collect()
    }
}

fn allow(is_allowed: bool) -> Result<(), ApplyError> {
    if is_allowed {
        Ok(())
    } else {
        Err(ApplyError::PermissionDenied)
    }
}

/// A role's permissions, and the readable and writable spans derived from them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Role {
    permissions: Vec<Permission>,
    read: Spans,
    write: Spans,
}

impl Role {
    /// `permissions` must be sorted by range.
    pub fn new(permissions: Vec<Permission>) -> Self {
        let of = |access| {
            let granted = permissions.iter().filter(|p| grants(p, access));
            Spans::new(granted.map(span))
        };
        Self {
            read: of(Access::Read),
            write: of(Access::Write),
            permissions,
        }
    }

    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }
}

/// An unknown permission type grants nothing.
fn grants(permission: &Permission, access: Access) -> bool {
    match Type::try_from(permission.perm_type) {
        Ok(Type::Readwrite) => true,
        Ok(Type::Read) => access == Access::Read,
        Ok(Type::Write) => access == Access::Write,
        Err(_) => false,
    }
}

/// The permission that is displayed for the root role.
pub(super) fn everything() -> Permission {
    Permission {
        perm_type: Type::Readwrite.into(),
        key: Bytes::new(),
        range_end: Bytes::from_static(&[0]),
    }
}

/// Whether a permission covers at least one key.
pub(crate) fn is_range(permission: &Permission) -> bool {
    let range = KeyRange::new(permission.key.clone(), permission.range_end.clone());
    !permission.key.is_empty() && !range.is_empty()
}

/// A half-open key range. `None` means no upper bound.
type Span = (Bytes, Option<Bytes>);

fn span(permission: &Permission) -> Span {
    let key = permission.key.clone();
    match &permission.range_end[..] {
        // Appending a zero byte gives the key's immediate successor.
        [] => (key.clone(), Some([&key[..], &[0]].concat().into())),
        [0] => (key, None),
        _ => (key, Some(permission.range_end.clone())),
    }
}

/// Sorted spans that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq)]
struct Spans(Vec<Span>);

impl Spans {
    fn new(spans: impl Iterator<Item = Span>) -> Self {
        let mut spans: Vec<_> = spans.collect();
        spans.sort();
        let mut merged: Vec<Span> = Vec::new();
        for (start, end) in spans {
            match merged.last_mut() {
                Some((_, last)) if last.as_ref().is_none_or(|last| start <= *last) => {
                    if end.is_none() || last.as_ref().is_some_and(|last| end.as_ref() > Some(last))
                    {
                        *last = end;
                    }
                }
                _ => merged.push((start, end)),
            }
        }
        Self(merged)
    }

    /// Returns the span that contains `key`.
    fn around(&self, key: &[u8]) -> Option<&Span> {
        let after = self.0.partition_point(|(start, _)| start[..] <= *key);
        let span = self.0[..after].last()?;
        let has = span.1.as_ref().is_none_or(|end| *key < end[..]);
        has.then_some(span)
    }
}

/// Whether the union of the spans covers `range`. An empty range is treated as its start key.
fn cover<'a>(all: impl Iterator<Item = &'a Spans> + Clone, range: &KeyRange) -> bool {
    let end = range.end();
    let mut at = &range.start()[..];
    loop {
        let mut reach = None;
        for (_, end) in all.clone().filter_map(|spans| spans.around(at)) {
            let Some(end) = end else { return true };
            reach = reach.max(Some(&end[..]));
        }
        let Some(reach) = reach else { return false };
        if range.is_single() || end.is_some_and(|end| reach >= end) {
            return true;
        }
        at = reach;
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// All strings of up to three letters from `a`, `b` and `c`, so that ranges are small.
    fn keys() -> Vec<Bytes> {
        let mut keys = vec![Bytes::new()];
        for at in 0..13 {
            for letter in b"abc" {
                keys.push([&keys[at][..], &[*letter]].concat().into());
            }
        }
        keys.remove(0);
        keys
    }

    fn range(random: &mut SmallRng, keys: &[Bytes]) -> (Bytes, Bytes) {
        let mut one = || keys[random.random_range(0..keys.len())].clone();
        let (key, end) = (one(), one());
        match random.random_range(0..4) {
            0 => (key, Bytes::new()),
            1 => (key, Bytes::from_static(&[0])),
            _ => (key.clone().min(end.clone()), key.max(end)),
        }
    }

    /// A range is allowed only if each of its keys is. Longer keys lie between the tested ones, so for the converse the test
    /// also checks each key's successor (the key plus a zero byte).
    #[test]
    fn a_range_is_permitted_exactly_if_each_of_its_keys_is() {
        let keys = keys();
        let mut random = SmallRng::seed_from_u64(7);
        let (mut allowed, mut refused) = (0, 0);
        for _ in 0..20_000 {
            let roles: Vec<Vec<_>> = (0..random.random_range(1..4))
                .map(|_| {
                    let count = random.random_range(0..4);
                    (0..count).map(|_| range(&mut random, &keys)).collect()
                })
                .collect();
            let spans: Vec<_> = roles
                .iter()
                .map(|granted| {
                    Spans::new(granted.iter().map(|(key, range_end)| {
                        span(&Permission {
                            perm_type: 0,
                            key: key.clone(),
                            range_end: range_end.clone(),
                        })
                    }))
                })
                .collect();
            let (key, end) = range(&mut random, &keys);
            let requested = KeyRange::new(key, end);
            let is_granted = |key: &[u8]| {
                let mut granted = roles.iter().flatten();
                granted.any(|(from, to)| KeyRange::new(from.clone(), to.clone()).contains(key))
            };
            let mut candidates: Vec<Bytes> = keys.clone();
            candidates.extend(
                keys.iter()
                    .map(|key| Bytes::from([&key[..], &[0]].concat())),
            );
            candidates.push(Bytes::from_static(b"zz"));
            let each = candidates
                .iter()
                .filter(|key| requested.contains(key) || *key == requested.start())
                .all(|key| is_granted(key));
            assert_eq!(
                cover(spans.iter(), &requested),
                each,
                "{roles:?} {requested:?}"
            );
            if each {
                allowed += 1;
            } else {
                refused += 1;
            }
        }
        assert!(allowed > 1000 && refused > 1000);
    }

    #[test]
    fn a_permission_for_an_empty_range_is_invalid() {
        let permission = |key: &'static [u8], end: &'static [u8]| Permission {
            perm_type: 0,
            key: Bytes::from_static(key),
            range_end: Bytes::from_static(end),
        };
        assert!(is_range(&permission(b"a", b"")));
        assert!(is_range(&permission(b"a", b"b")));
        assert!(is_range(&permission(b"a", b"\0")));
        assert!(!is_range(&permission(b"", b"b")));
        assert!(!is_range(&permission(b"a", b"a")));
        assert!(!is_range(&permission(b"b", b"a")));
    }
}
