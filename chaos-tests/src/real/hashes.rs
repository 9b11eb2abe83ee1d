//! Polls a member's rolling state hash, if the server exposes one.

use serde::Deserialize;

use super::http;
use crate::history::{Member, MemberEvent, MemberStep, Record, Recorder};

/// One hash in this many entries is recorded. A divergence is permanent, so sampling misses none.
const EVERY: u64 = 16;

#[derive(Deserialize)]
struct HashResponse {
    hashes: Vec<Hash>,
}

#[derive(Deserialize)]
struct Hash {
    index: u64,
    term: u64,
    hash: String,
}

/// Polls a member's state hashes.
#[derive(Debug)]
pub struct Hashes {
    member: Member,
    next: u64,
    shown: bool,
}

impl Hashes {
    /// Starts at the first hash.
    pub fn of(member: Member) -> Self {
        Self {
            member,
            next: 0,
            shown: true,
        }
    }

    /// Records the new hashes.
    pub async fn follow(&mut self, recorder: &Recorder, token: Option<String>) {
        if !self.shown {
            return;
        }
        let path = format!("/debug/state-hashes?from={}", self.next);
        // The member may be down.
        let Ok((status, body)) = http::get(self.member, &path, token).await else {
            return;
        };
        if status == 404 {
            // This server does not expose state hashes.
            self.shown = false;
            return;
        }
        let Ok(response) = serde_json::from_str::<HashResponse>(&body) else {
            return;
        };
        let last = response.hashes.last().map_or(0, |hash| hash.index);
        for hash in response.hashes {
            let worth_it = hash.index % EVERY == 0 || hash.index == last;
            if let (true, Ok(value)) = (worth_it, u64::from_str_radix(&hash.hash, 16)) {
                recorder.add(Record::Member(MemberStep {
                    member: self.member,
                    at: recorder.now(),
                    event: MemberEvent::StateHash {
                        index: hash.index,
                        term: hash.term,
                        hash: value,
                    },
                }));
            }
            self.next = self.next.max(hash.index + 1);
        }
    }
}
