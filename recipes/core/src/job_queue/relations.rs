//! A job's relations to other jobs: its tenant, its set, and supersession.
//!
//! The ID of a job ends with hashes of its tenant and set, its [`Tags`]. A member derives each
//! tenant's claims and each set's parts from the live keys alone. No transition has to maintain a
//! count, so not even a plain transaction of an earlier release can leak a slot or lose a part.

use std::fmt;

use baton_proto::v1 as pb;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::options::is_default;

/// The part of a job's metadata that needs feature level 20. Field names are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Relations {
    /// Name of the job's tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Name of the set that the job is a part of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part_of: Option<String>,
    /// Name of the set that the job waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Whether dead parts of that set release the job.
    #[serde(skip_serializing_if = "is_default")]
    pub allows_dead_parts: bool,
    /// The state of that set when the job was released or dead-lettered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// Whether the job supersedes its predecessor.
    #[serde(skip_serializing_if = "is_default")]
    pub replaces: bool,
    /// Whether a newer job has had the deduplication key while this job was dead.
    #[serde(skip_serializing_if = "is_default")]
    pub is_superseded: bool,
}

/// The state of a set's parts. The fields are those of `baton.v1.BatchOutcome`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    /// Number of parts that were pushed.
    pub total: u64,
    /// Number of parts that no longer exist, up to the first purge of a part.
    pub finished: u64,
    /// Number of dead parts.
    pub dead: u64,
}

impl From<Outcome> for pb::BatchOutcome {
    fn from(outcome: Outcome) -> Self {
        Self {
            total: outcome.total,
            finished: outcome.finished,
            dead: outcome.dead,
        }
    }
}

impl Relations {
    /// Returns the relations of a new job. An empty name means "none".
    pub(super) fn new(tenant: &str, part_of: &str, after: &str, allows_dead_parts: bool) -> Self {
        let name = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        Self {
            tenant: name(tenant),
            part_of: name(part_of),
            after: name(after),
            allows_dead_parts,
            ..Self::default()
        }
    }

    pub(super) fn tags(&self) -> Tags {
        let names = [&self.tenant, &self.part_of, &self.after];
        Tags {
            allows_dead_parts: self.allows_dead_parts,
            ..Tags::of_names(names.map(|name| name.as_deref().unwrap_or_default()))
        }
    }
}

/// The flags and hashes at the end of a job's ID, such as `.f.t694d7b1c03af19b5`. 0 means "none".
/// Those of feature level 22 come first, because earlier releases parse the others from the end.
///
/// Two names with one hash would share a limit, or wait for each other's parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tags {
    /// Whether an acknowledgement has pushed the job.
    pub is_follow_up: bool,
    /// See [`Relations::allows_dead_parts`].
    pub allows_dead_parts: bool,
    /// Hash of the deduplication key, by which a push finds the record of the completed job.
    pub key: u64,
    /// Hash of [`Relations::tenant`].
    pub tenant: u64,
    /// Hash of [`Relations::part_of`].
    pub part_of: u64,
    /// Hash of [`Relations::after`].
    pub after: u64,
}

impl Tags {
    /// Returns the tag of a name.
    pub fn hash(name: &str) -> u64 {
        match name {
            "" => 0,
            _ => xxh3_64(name.as_bytes()).max(1),
        }
    }

    pub(super) fn of_names(names: [&str; 3]) -> Self {
        let [tenant, part_of, after] = names.map(Self::hash);
        Self {
            tenant,
            part_of,
            after,
            ..Self::default()
        }
    }

    /// Parses the tags of an ID, or of a key that ends with an ID.
    pub fn of(id: impl AsRef<[u8]>) -> Self {
        let mut rest = id.as_ref();
        let mut take = |letter| {
            let (before, last) = rest.split_last_chunk::<18>()?;
            let digits = last.strip_prefix(&[b'.', letter])?;
            let tag = u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
            rest = before;
            Some(tag)
        };
        let [after, part_of, tenant, key] = b"aptk".map(|letter| take(letter).unwrap_or(0));
        let without_flag = rest.strip_suffix(b".d");
        Self {
            is_follow_up: without_flag.unwrap_or(rest).ends_with(b".f"),
            allows_dead_parts: without_flag.is_some(),
            key,
            tenant,
            part_of,
            after,
        }
    }
}

impl fmt::Display for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [(".f", self.is_follow_up), (".d", self.allows_dead_parts)];
        let mut flags = flags.into_iter().filter(|(_, is_set)| *is_set);
        flags.try_for_each(|(flag, _)| f.write_str(flag))?;
        let tags = [
            ('k', self.key),
            ('t', self.tenant),
            ('p', self.part_of),
            ('a', self.after),
        ];
        let mut tags = tags.into_iter().filter(|(_, tag)| *tag != 0);
        tags.try_for_each(|(letter, tag)| write!(f, ".{letter}{tag:016x}"))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::job_queue::id;

    #[test]
    fn an_id_keeps_its_tags_and_its_time() {
        let mut rng = StdRng::seed_from_u64(1);
        for index in 0..1000 {
            let names = [(); 3].map(|()| "é.t/".repeat(rng.random_range(0..3)));
            let tags = Tags {
                is_follow_up: rng.random(),
                allows_dead_parts: rng.random(),
                key: rng.random_range(0..2),
                ..Tags::of_names(names.each_ref().map(String::as_str))
            };
            let id = format!("{}{tags}", id::timed(7, 99, rng.random(), Some(index)));
            assert_eq!((Tags::of(&id), id::enqueued_ms(&id)), (tags, Some(99)));
        }
    }
}
