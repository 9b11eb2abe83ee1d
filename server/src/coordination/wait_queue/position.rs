//! A place in one line: its key, and the rule by which its turn comes. The recipes have the same keys and rules.
//!
//! | Rule | Its turn comes when | Key |
//! | --- | --- | --- |
//! | [`Alone`](Rule::Alone) | nobody stands before it | `name/<lease>` |
//! | [`Shared`](Rule::Shared) | nobody before it wants to be alone | `name/+readers/<number>/<lease>` |
//! | [`Permits`](Rule::Permits) | those before it leave as many permits as it wants (`permits.rs`) | `baton.recipes/semaphore/<name>/line/<number>/<permits>/<lease>` |
//! | [`Kept`](Rule::Kept) | at once: it is a candidate (`candidates.rs`) | `baton.recipes/candidates/<election>/<priority>/<lease>` |
//!
//! Whoever comes later stands behind, so a turn that has come stays. The numbers are there for those who hold together with the
//! same lease.

use baton_proto::etcdserverpb::Compare;
use baton_state_machine::reserved::RESERVED;
use baton_state_machine::{KeyRange, State, hex, place};
use bytes::Bytes;

use super::election::{as_good, leads_of};
use super::requests::{if_created, over};
use super::semaphore::permits_of;

/// `+` comes before every digit, so those who want to be alone are one range.
pub const READERS: &str = "+readers";

/// By which a turn comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// After everybody before it.
    Alone,
    /// After everybody before it who is alone.
    Shared,
    /// When so many are free.
    Permits {
        /// How many.
        wanted: u32,
        /// How many there are, if nobody has said so.
        limit: u32,
    },
    /// At once.
    Kept,
}

/// A place in one line, taken or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spot {
    /// Its key.
    pub key: Bytes,
    /// All keys in line.
    pub directory: KeyRange,
    /// How its turn comes.
    pub rule: Rule,
}

impl Spot {
    /// In the line for a lock or a leadership, to have it alone.
    pub fn alone(name: &[u8], lease: i64) -> Self {
        Self {
            key: place(name, lease),
            directory: KeyRange::directory(name),
            rule: Rule::Alone,
        }
    }

    /// In the line for a lock, to share it.
    pub fn shared(name: &str, lease: i64, number: u32) -> Self {
        Self {
            key: format!("{name}/{READERS}/{number}/{}", hex(lease)).into(),
            directory: KeyRange::directory(name.as_bytes()),
            rule: Rule::Shared,
        }
    }

    /// The place that a session has by this key; `None` for one that stands in no line.
    pub fn of_key(key: &[u8], lease: i64) -> Option<Self> {
        let text = std::str::from_utf8(key).ok()?;
        if !text.ends_with(&format!("/{}", hex(lease))) {
            return None;
        }
        let mut parts = text.rsplitn(4, '/').skip(1);
        let (parent, kind, above) = (parts.next()?, parts.next(), parts.next());
        let (line, rule) = match (text.strip_prefix(RESERVED), kind, above) {
            (Some(rest), Some(_), Some(line)) if rest.starts_with("semaphore/") => {
                let permits = Rule::Permits {
                    wanted: permits_of(key),
                    limit: 0,
                };
                (line, permits)
            }
            (Some(rest), Some(_), _) if rest.starts_with("candidates/") => {
                (text.rsplitn(3, '/').nth(2)?, Rule::Kept)
            }
            (Some(_), ..) => return None,
            (None, Some(READERS), Some(name)) if parent.parse::<u32>().is_ok() => {
                (name, Rule::Shared)
            }
            (None, ..) => (text.rsplit_once('/')?.0, Rule::Alone),
        };
        Some(Self {
            key: Bytes::copy_from_slice(key),
            directory: KeyRange::directory(line.as_bytes()),
            rule,
        })
    }

    /// What one stands in line for here, as the recipes call it.
    pub fn name(&self) -> String {
        let line = String::from_utf8_lossy(self.directory.start());
        let name = line.strip_suffix('/').unwrap_or(&line);
        let is_semaphore = matches!(self.rule, Rule::Permits { .. });
        let name = name
            .strip_suffix("/line")
            .filter(|_| is_semaphore)
            .unwrap_or(name);
        name.to_owned()
    }

    /// The same, or the place that a session has there already with this create revision. Those that are alone have the same key
    /// anyway.
    pub fn of_session(mut self, state: &State, lease: i64, create_revision: i64) -> Self {
        let is_same = |key: &Bytes| match self.rule {
            Rule::Alone | Rule::Kept => false,
            Rule::Shared => self.readers().contains(key),
            Rule::Permits { wanted, .. } => {
                self.directory.contains(key) && permits_of(key) == wanted
            }
        };
        let keys = state.lease(lease).into_iter().flat_map(|it| &it.keys);
        let mut keys = keys.filter(|key| state.create_revision(key) == Some(create_revision));
        if let Some(key) = keys.find(|key| is_same(key)) {
            self.key = key.clone();
        }
        self
    }

    /// Of the lock: where those stand that share it.
    pub(super) fn readers(&self) -> KeyRange {
        KeyRange::directory(&[&self.directory.start()[..], READERS.as_bytes()].concat())
    }

    /// What holds as long as its turn would come at once, and a candidate would lead. Permits have to be counted instead.
    pub(super) fn is_free(&self) -> Vec<Compare> {
        let (start, end) = self.directory.bounds_on_wire();
        let nobody = |from: &Bytes, to| over(if_created(from, 0), to);
        match self.rule {
            Rule::Alone => vec![nobody(&start, end)],
            Rule::Shared => {
                let (readers, readers_end) = self.readers().bounds_on_wire();
                vec![nobody(&start, readers), nobody(&readers_end, end)]
            }
            Rule::Kept => {
                let (_, as_good_end) = as_good(self).bounds_on_wire();
                let leads = leads_of(&self.key).into_iter();
                let leads = leads.flat_map(|leads| leads.is_free());
                leads.chain([nobody(&start, as_good_end)]).collect()
            }
            Rule::Permits { .. } => Vec::new(),
        }
    }

    /// The first key that has to go before its turn can come, if it was taken at `create_revision`.
    pub fn before<'a>(&self, state: &'a State, create_revision: i64) -> Option<&'a [u8]> {
        match self.rule {
            Rule::Alone => state.predecessor(&self.directory, create_revision),
            Rule::Shared => {
                state.predecessor_but(&self.directory, &self.readers(), create_revision)
            }
            Rule::Permits { .. } | Rule::Kept => None,
        }
    }
}
