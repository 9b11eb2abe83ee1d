//! A place in one line, and the rule by which its turn comes.
//!
//! | Rule | Its turn comes when |
//! | --- | --- |
//! | [`Alone`](Rule::Alone) | nobody stands before it |
//! | [`Shared`](Rule::Shared) | nobody before it wants to be alone |
//! | [`Permits`](Rule::Permits) | those before it leave as many permits as it wants |
//! | [`Kept`](Rule::Kept) | at once: it is there for later |
//! | [`Candidate`](Rule::Candidate) | at once: whether it leads is [another question](crate::succession) |
//!
//! Whoever comes later stands behind, so a turn that has come stays. By itself, a place sends nothing: it says what to
//! read, and decides by what was read at one revision.
//!
//! # Readers
//! Those who share a lock stand in the line of everybody who wants it alone, below `name/+readers/`. So a lock that
//! others read is taken to every client that follows etcd's layout, and readers wait for all of these.

use baton_client::mvccpb::KeyValue;
use baton_client::{Compare, Get, Watch, prefix_end};

use crate::semaphore::Permits;
use crate::{Error, Name, SessionId, Token};

/// What a waiter does next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    /// Its turn has come: it holds.
    Hold,
    /// It looks again when one of these keys is deleted, or put once more.
    Watch(Watch),
    /// It looks again at once: not all that counts was read.
    Look,
    /// There are never as many permits as it wants.
    TooMany {
        /// How many there are.
        limit: u32,
    },
    /// It does not stand in line any more.
    Gone,
}

#[derive(Debug)]
pub(crate) enum Rule {
    Alone,
    Shared,
    Permits(Permits),
    Kept,
    Candidate {
        /// The key by which it would lead.
        leads: String,
    },
}

#[derive(Debug)]
pub(crate) struct Spot {
    /// All keys in the line begin with this.
    pub(crate) prefix: String,
    pub(crate) key: String,
    pub(crate) rule: Rule,
}

impl Spot {
    pub(crate) fn alone(name: &Name, session: SessionId) -> Self {
        Self {
            prefix: name.prefix(),
            key: name.waiter(session),
            rule: Rule::Alone,
        }
    }

    /// Those who want to be alone: everybody but the readers.
    fn writers(&self) -> (String, bytes::Bytes) {
        let readers = format!("{}{READERS}/", self.prefix);
        let behind_readers = prefix_end(readers);
        let start = String::from_utf8_lossy(&behind_readers).into_owned();
        (start, prefix_end(&self.prefix))
    }

    /// What has to be read to decide about a place that was taken at `token`, or would be taken now.
    pub(crate) fn reads(&self, token: Option<Token>) -> Vec<Get> {
        let before = |line: Get| match token {
            Some(token) => line.max_create_revision(token.revision() - 1),
            None => line,
        };
        match &self.rule {
            Rule::Alone => vec![before(Get::prefix(&self.prefix).last_created().keys_only())],
            Rule::Shared => {
                let (start, end) = self.writers();
                vec![before(Get::range(start, end).last_created().keys_only())]
            }
            Rule::Permits(permits) => permits.reads(&self.prefix, before),
            Rule::Kept | Rule::Candidate { .. } => Vec::new(),
        }
    }

    /// Decides by what the [reads](Self::reads) found.
    pub(crate) fn decide(
        &mut self,
        found: &mut impl Iterator<Item = Vec<KeyValue>>,
    ) -> Result<Step, Error> {
        match &mut self.rule {
            Rule::Alone | Rule::Shared => {
                let last = found.next().and_then(|mut line| line.pop());
                Ok(last.map_or(Step::Hold, |last| {
                    Step::Watch(Watch::key(last.key).deletes())
                }))
            }
            Rule::Permits(permits) => permits.decide(found),
            Rule::Kept | Rule::Candidate { .. } => Ok(Step::Hold),
        }
    }

    /// Its turn comes at once if this holds. `None` where no condition can tell.
    pub(crate) fn is_free(&self) -> Option<Compare> {
        match &self.rule {
            Rule::Alone => Some(Compare::absent(&self.prefix).over(prefix_end(&self.prefix))),
            Rule::Shared => {
                let (start, end) = self.writers();
                Some(Compare::absent(start).over(end))
            }
            Rule::Permits(_) | Rule::Kept | Rule::Candidate { .. } => None,
        }
    }
}

/// Readers stand below this part of the line, each with a number that is unique within its session. `+` comes before
/// every digit, so that all others are one range.
pub(crate) const READERS: &str = "+readers";

#[cfg(test)]
mod tests {
    use super::*;

    fn spot(rule: Rule) -> Spot {
        Spot {
            rule,
            ..Spot::alone(&Name::from("a"), SessionId::from_lease(0x1f))
        }
    }

    fn decided(rule: Rule, found: Vec<KeyValue>) -> Step {
        spot(rule).decide(&mut [found].into_iter()).unwrap()
    }

    #[test]
    fn whoever_nobody_precedes_holds() {
        assert_eq!(decided(Rule::Alone, vec![]), Step::Hold);
        assert_eq!(decided(Rule::Shared, vec![]), Step::Hold);
    }

    #[test]
    fn a_waiter_watches_the_youngest_that_is_older() {
        let predecessor = KeyValue {
            key: "a/1".into(),
            create_revision: 7,
            ..Default::default()
        };
        let step = decided(Rule::Alone, vec![predecessor]);
        assert_eq!(step, Step::Watch(Watch::key("a/1").deletes()));
    }

    #[test]
    fn everybody_but_readers_is_a_writer() {
        let (start, end) = spot(Rule::Shared).writers();
        let is_writer = |key: &str| key >= &*start && key.as_bytes() < &end[..];
        for key in ["a/1f", "a/-5", "a/f", "a/state", "a/ö"] {
            assert!(is_writer(key), "{key}");
        }
        for key in ["a/+readers/0/1f", "a/+readers/17/-5", "a", "a0"] {
            assert!(!is_writer(key), "{key}");
        }
    }
}
