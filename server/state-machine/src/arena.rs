//! An arena for copying many small keys and values with few allocations.

use bytes::{Bytes, BytesMut};

/// Size of the first chunk in bytes. Each further chunk doubles, up to [`CHUNK_MAX`].
const CHUNK_MIN: usize = 1 << 10;
const CHUNK_MAX: usize = 32 << 10;

/// Copies bytes into shared chunks, because an allocation costs more than a small copy. A chunk is freed with its last copy,
/// so use one arena only for data with similar lifetimes.
#[derive(Debug, Default)]
pub struct Arena {
    piece: BytesMut,
    /// Size of the current chunk in bytes.
    len: usize,
}

impl Arena {
    /// Returns a copy of `bytes`.
    pub fn of(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > CHUNK_MAX / 8 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.piece.capacity() < bytes.len() {
            self.len = (self.len * 2).clamp(CHUNK_MIN.max(bytes.len()), CHUNK_MAX);
            self.piece = BytesMut::with_capacity(self.len);
        }
        self.piece.extend_from_slice(bytes);
        self.piece.split().freeze()
    }
}
