//! The in-memory value cache and its eviction.
//!
//! When the cache is over its limit, a clock hand sweeps the keys and evicts the large values it passes, which are then read from the
//! archive. This needs no recency list, and a frequently written value returns with its next write.

use bytes::Bytes;

/// How much of the newest values a state keeps in memory. It reads the others from the [`Archive`](crate::Archive).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueCacheLimits {
    /// Bytes of long values, more or less.
    pub long_bytes: u64,
    /// Up to this length a value is short, and stays.
    pub short: usize,
}

/// All of them.
impl Default for ValueCacheLimits {
    fn default() -> Self {
        Self {
            long_bytes: u64::MAX,
            short: usize::MAX,
        }
    }
}

/// The values in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values {
    kept: ValueCacheLimits,
    long_bytes: u64,
    /// The archive alone has some, or had.
    some_are_gone: bool,
    /// The key at which the hand is.
    pub hand: Bytes,
}

/// What is in memory says nothing of the state.
impl PartialEq for Values {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Values {
    pub fn new(kept: ValueCacheLimits) -> Self {
        Self {
            kept,
            ..Self::default()
        }
    }

    fn counted(&self, value: Option<&[u8]>) -> u64 {
        let long = value.filter(|value| value.len() > self.kept.short);
        long.map_or(0, |value| value.len() as u64)
    }

    pub fn add(&mut self, value: &[u8]) {
        self.long_bytes += self.counted(Some(value));
    }

    /// Leaves a value to the archive, if it is long: then the index has to forget it.
    pub fn give_up(&mut self, value: &[u8]) -> bool {
        let bytes = self.counted(Some(value));
        self.long_bytes -= bytes;
        self.some_are_gone |= bytes > 0;
        bytes > 0
    }

    /// Notes that a value is gone, which was in memory unless it is `None`.
    pub fn remove(&mut self, value: Option<&[u8]>) {
        self.long_bytes -= self.counted(value);
    }

    /// A value that comes from the archive, unless it has to stay there.
    pub fn take_in<'a>(&mut self, value: &'a [u8]) -> Option<&'a [u8]> {
        if self.long_bytes + self.counted(Some(value)) > self.kept.long_bytes {
            self.some_are_gone = true;
            return None;
        }
        self.add(value);
        Some(value)
    }

    pub fn are_all_here(&self) -> bool {
        !self.some_are_gone
    }

    /// Bytes that have to go.
    pub fn excess(&self) -> u64 {
        self.long_bytes.saturating_sub(self.kept.long_bytes)
    }

    /// How many keys the hand visits before an entry: few, as long as there is little too much.
    pub fn visits(&self) -> usize {
        match self.excess() {
            0 => 0,
            excess => (excess >> 12).clamp(64, 4096) as usize,
        }
    }

    /// Up to this length values stay.
    pub fn short(&self) -> usize {
        self.kept.short
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;

    use super::*;
    use crate::{KeyRange, Loading, RowChange, State, Table};

    const KEPT: ValueCacheLimits = ValueCacheLimits {
        long_bytes: 1000,
        short: 10,
    };

    /// Bytes of the long values that a state has in memory.
    fn long_bytes(state: &State) -> usize {
        let all = KeyRange::all();
        let values = state.index.live(&all).filter_map(|entry| entry.live()?.1);
        values
            .map(<[u8]>::len)
            .filter(|len| *len > KEPT.short)
            .sum()
    }

    #[test]
    fn a_state_has_no_more_long_values_in_memory_than_it_keeps() {
        let mut state = Loading::keeping(KEPT).finish().unwrap();
        let mut rows: Vec<RowChange> = Vec::new();
        for number in 0..2000_usize {
            let key = Bytes::from((number * 7 % 90).to_string());
            let op = match number % 11 {
                0 => Op::DeleteRange(DeleteRangeRequest {
                    key,
                    ..DeleteRangeRequest::default()
                }),
                _ => Op::Put(PutRequest {
                    key,
                    value: vec![b'v'; number % 40].into(),
                    ..PutRequest::default()
                }),
            };
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            rows.extend(state.apply(1, &command, None).rows);
            // The hand may need a few entries to come to a value that can go.
            assert!(long_bytes(&state) <= 1200, "after entry {number}");
        }
        assert!(long_bytes(&state) > 900, "there is room for some");
        let rows = rows.into_iter().filter(|row| row.table == Table::Rev);
        let mut rows = rows.map(|row| (row.table, row.key, row.value.unwrap()));
        let loaded = long_bytes(&Loading::keeping(KEPT).load(&mut rows).unwrap());
        assert!((900..=1000).contains(&loaded), "{loaded} bytes");
    }
}
