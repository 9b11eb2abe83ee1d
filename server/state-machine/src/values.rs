//! The in-memory value cache and its eviction.
//!
//! When the cache is over its limit, a clock hand sweeps the keys and evicts the large values it passes, which are then read from the
//! archive. This needs no recency list, and a frequently written value returns with its next write.

use bytes::Bytes;

/// Limits for caching the newest values in memory. Other values are read from the [`Archive`](crate::Archive).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueCacheLimits {
    /// Approximate limit on the total size of long values, in bytes.
    pub long_bytes: u64,
    /// Values up to this length are short and are never evicted.
    pub short: usize,
}

/// Caches all values.
impl Default for ValueCacheLimits {
    fn default() -> Self {
        Self {
            long_bytes: u64::MAX,
            short: usize::MAX,
        }
    }
}

/// Accounting for the value cache.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values {
    kept: ValueCacheLimits,
    long_bytes: u64,
    /// Whether any value has ever been evicted or left uncached.
    some_are_gone: bool,
    /// Position of the clock hand.
    pub hand: Bytes,
}

/// The cache is not part of the replicated state, so equality ignores it.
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

    /// Accounts for evicting a value if it is long. If this returns true, the index must drop the value.
    pub fn evict(&mut self, value: &[u8]) -> bool {
        let bytes = self.counted(Some(value));
        self.long_bytes -= bytes;
        self.some_are_gone |= bytes > 0;
        bytes > 0
    }

    /// Accounts for a removed value. `None` means that it was not cached.
    pub fn remove(&mut self, value: Option<&[u8]>) {
        self.long_bytes -= self.counted(value);
    }

    /// Admits a value loaded from the archive, or returns `None` if the cache has no room.
    pub fn admit<'a>(&mut self, value: &'a [u8]) -> Option<&'a [u8]> {
        if self.long_bytes + self.counted(Some(value)) > self.kept.long_bytes {
            self.some_are_gone = true;
            return None;
        }
        self.add(value);
        Some(value)
    }

    pub fn is_complete(&self) -> bool {
        !self.some_are_gone
    }

    /// Bytes over the limit.
    pub fn excess(&self) -> u64 {
        self.long_bytes.saturating_sub(self.kept.long_bytes)
    }

    /// Number of keys that the clock hand sweeps before each entry. It grows with the excess.
    pub fn visits(&self) -> usize {
        match self.excess() {
            0 => 0,
            excess => (excess >> 12).clamp(64, 4096) as usize,
        }
    }

    /// Maximum length of values that are never evicted.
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

    const LIMITS: ValueCacheLimits = ValueCacheLimits {
        long_bytes: 1000,
        short: 10,
    };

    /// Bytes of the long values that a state has in memory.
    fn long_bytes(state: &State) -> usize {
        let all = KeyRange::all();
        let values = state.index.live(&all).filter_map(|entry| entry.live()?.1);
        values
            .map(<[u8]>::len)
            .filter(|len| *len > LIMITS.short)
            .sum()
    }

    #[test]
    fn cached_long_values_stay_within_the_limit() {
        let mut state = Loading::keeping(LIMITS).finish().unwrap();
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
            // The clock hand may need a few entries to reach an evictable value.
            assert!(long_bytes(&state) <= 1200, "after entry {number}");
        }
        assert!(long_bytes(&state) > 900, "there is room for some");
        let rows = rows.into_iter().filter(|row| row.table == Table::Rev);
        let mut rows = rows.map(|row| (row.table, row.key, row.value.unwrap()));
        let loaded = long_bytes(&Loading::keeping(LIMITS).load(&mut rows).unwrap());
        assert!((900..=1000).contains(&loaded), "{loaded} bytes");
    }
}
