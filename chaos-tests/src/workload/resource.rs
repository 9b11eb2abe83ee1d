//! External resources that lock holders update: a counter that checks fencing tokens and, as a control, one that does not.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Context;
use super::wait_queue::Held;
use crate::client::Client;
use crate::history::{Effect, Record};

/// Pairs of a fenced and an unfenced resource, by name. Clones share them.
#[derive(Debug, Clone)]
pub struct Resources {
    workload: &'static str,
    all: Arc<Mutex<BTreeMap<String, Pair>>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Pair {
    fenced: u64,
    /// The highest fencing token that the fenced resource has seen.
    token: i64,
    control: u64,
}

/// The values that a holder read from a pair of resources.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    fenced: u64,
    control: u64,
}

impl Resources {
    /// Creates the resources of a workload, all zero.
    pub fn of(workload: &'static str) -> Self {
        Self {
            workload,
            all: Arc::default(),
        }
    }

    /// Reads both resources. The fenced one remembers the token.
    pub fn read(&self, name: &str, held: &Held) -> Reading {
        let mut all = self.all.lock();
        let pair = all.entry(name.to_owned()).or_default();
        pair.token = pair.token.max(held.token);
        Reading {
            fenced: pair.fenced,
            control: pair.control,
        }
    }

    /// Writes the read value plus one to both resources. The fenced one rejects a token older than one that it has seen.
    pub fn write(&self, name: &str, held: &Held, read: Reading, by: (&Context, &Client)) {
        let (context, client) = by;
        let mut all = self.all.lock();
        let pair = all.entry(name.to_owned()).or_default();
        let found = *pair;
        let accepted = held.token >= pair.token;
        if accepted {
            pair.fenced = read.fenced + 1;
            pair.token = held.token;
        }
        pair.control = read.control + 1;
        let effect = |fenced, accepted, read, found| {
            context.recorder.add(Record::Effect(Effect {
                workload: self.workload.to_owned(),
                client: client.number(),
                name: name.to_owned(),
                token: held.token,
                at: context.recorder.now(),
                fenced,
                accepted,
                read,
                found,
            }));
        };
        effect(true, accepted, read.fenced, found.fenced);
        effect(false, true, read.control, found.control);
    }
}
