//! The checkpoint: a list of the rows of the live keys, with which a start skips the history.
//!
//! It is a hint that lives beside the rows that it lists, and that earlier releases ignore. Rows never change, so it stays valid
//! until a compaction passes it. A member without a valid one reads all rows.

use baton_state_machine::Rev;
use bytes::{Buf, BufMut};

/// Changes with the encoding.
const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 1 + 8 + 8;
const ROW_BYTES: usize = 8 + 4;

/// See the module documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The revision when the listing began. All rows from this revision on must be loaded.
    pub began: i64,
    /// The revision when the listing ended. The loaded rows give the state from this revision on.
    pub ended: i64,
    /// The rows before `began` of the keys that were live and unchanged when they were listed.
    pub rows: Vec<Rev>,
}

impl Checkpoint {
    /// Encodes the header, the rows in revision order and a CRC-32C.
    pub(super) fn encode(mut self) -> Vec<u8> {
        self.rows.sort_unstable();
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.rows.len() * ROW_BYTES + 4);
        bytes.put_u8(FORMAT);
        bytes.put_i64(self.began);
        bytes.put_i64(self.ended);
        for rev in self.rows {
            bytes.put_i64(rev.main);
            bytes.put_u32(rev.sub as u32);
        }
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes
    }

    /// Returns `None` if `bytes` are damaged or have another format.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut bytes, crc) = bytes.split_last_chunk()?;
        let is_whole = crc32c::crc32c(bytes) == u32::from_be_bytes(*crc)
            && bytes.len().checked_sub(HEADER_BYTES)? % ROW_BYTES == 0;
        if !is_whole || bytes.get_u8() != FORMAT {
            return None;
        }
        let (began, ended) = (bytes.get_i64(), bytes.get_i64());
        let rows = (0..bytes.len() / ROW_BYTES).map(|_| Rev {
            main: bytes.get_i64(),
            sub: bytes.get_u32().into(),
        });
        Some(Self {
            began,
            ended,
            rows: rows.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_undamaged_checkpoint_decodes() {
        let rows = [(2, 0), (2, 70_000), (i64::MAX, 1)];
        let checkpoint = Checkpoint {
            began: 7,
            ended: 9,
            rows: rows.map(|(main, sub)| Rev { main, sub }).into(),
        };
        let bytes = checkpoint.clone().encode();
        assert_eq!(Checkpoint::decode(&bytes), Some(checkpoint));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(Checkpoint::decode(&flipped), None);
            assert_eq!(Checkpoint::decode(&bytes[..at]), None);
        }
    }
}
