//! An arena for copying many small keys and values with few allocations.

use bytes::{Bytes, BytesMut};

/// Bytes of the first piece; each is twice as large as the one before, up to [`PIECE_MAX`].
const PIECE: usize = 1 << 10;
const PIECE_MAX: usize = 32 << 10;

/// Makes copies that share pieces of memory, because asking for memory for each takes longer than copying. A piece goes with the
/// last copy in it, so they are for what goes together.
#[derive(Debug, Default)]
pub struct Arena {
    piece: BytesMut,
    /// Bytes of the last piece.
    len: usize,
}

impl Arena {
    /// A copy.
    pub fn of(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > PIECE_MAX / 8 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.piece.capacity() < bytes.len() {
            self.len = (self.len * 2).clamp(PIECE.max(bytes.len()), PIECE_MAX);
            self.piece = BytesMut::with_capacity(self.len);
        }
        self.piece.extend_from_slice(bytes);
        self.piece.split().freeze()
    }
}
