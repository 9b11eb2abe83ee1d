//! On-disk framing of WAL batches, which distinguishes a torn write from later corruption.
//!
//! A segment is a sequence of 512-byte sectors. Each has 496 bytes of payload and a trailer: the batch number, the segment's serial
//! number, and a CRC32C over both, the payload and the sector's offset. Any sector can therefore be classified on its own:
//!
//! - **current**: written to this segment, in batch *n*;
//! - **unwritten**: zeros, or left over from before the file was recycled (a lower serial number);
//! - **damaged**: anything else. No write produces such a sector, because sector writes are atomic.
//!
//! A batch starts on a new sector, so no later write changes a synced sector. Batch *n + 1* is written only after the fsync of batch
//! *n* has returned, so any of its sectors proves that *n* was synced. An fsync covers the whole batch, so **one unwritten sector
//! inside a batch proves that its fsync never returned**: the batch was never acknowledged and can be discarded. A batch that has a
//! successor, or that is damaged but has no unwritten sector, may have been acknowledged, and the WAL refuses to open.
//!
//! The first sector of a batch holds its length. If that sector is unwritten, the batch was never acknowledged. If it is damaged,
//! nothing is known and the WAL refuses to open.
//!
//! Batches are hash-chained, across segments too, so a batch is valid only after its original predecessor.
//!
//! One fault is undetectable: a disk that loses a synced sector of the very last batch.

use crc32c::{crc32c, crc32c_append};

/// The unit that a disk writes atomically.
pub(super) const SECTOR: usize = 512;
/// Writes cover whole pages, so that the kernel need not read before it writes.
pub(super) const PAGE: usize = 4096;
/// Payload bytes per sector.
pub(super) const BODY: usize = 496;
/// Size of a batch header: the length of the records, and the chained checksum before and after this batch.
const BATCH_HEADER: usize = 12;

/// Classification of a sector; see the module documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sector {
    Current { batch: u64 },
    Unwritten,
    Damaged,
}

/// Fills in the trailer of the sector at `offset`.
pub(super) fn seal(sector: &mut [u8], offset: u64, serial: u32, batch: u64) {
    sector[496..504].copy_from_slice(&batch.to_le_bytes());
    sector[504..508].copy_from_slice(&serial.to_le_bytes());
    let crc = checksum(sector, offset);
    sector[508..].copy_from_slice(&crc.to_le_bytes());
}

/// Classifies the sector at `offset` of segment `serial`.
pub(super) fn classify(sector: &[u8], offset: u64, serial: u32) -> Sector {
    let found = u32_at(sector, 504);
    if checksum(sector, offset) == u32_at(sector, 508) {
        return match found.cmp(&serial) {
            std::cmp::Ordering::Less => Sector::Unwritten,
            std::cmp::Ordering::Equal => Sector::Current {
                batch: u64_at(sector, 496),
            },
            std::cmp::Ordering::Greater => Sector::Damaged,
        };
    }
    // All zeros, or a torn write into a zeroed sector. Neither the serial number nor the checksum is ever zero, so a synced
    // sector needs at least two corrupt bytes to be misclassified.
    if sector[504..] == [0; 8] {
        Sector::Unwritten
    } else {
        Sector::Damaged
    }
}

/// Returns the sector's checksum, which is never zero.
fn checksum(sector: &[u8], offset: u64) -> u32 {
    crc32c_append(crc32c(&offset.to_le_bytes()), &sector[..508]).max(1)
}

/// Returns the on-disk size of a batch with `records` bytes of records.
pub(super) fn framed_len(records: usize) -> usize {
    (BATCH_HEADER + records).div_ceil(BODY) * SECTOR
}

/// Appends the sectors of a batch that starts at `offset` to `out`. Returns the chained checksum including this batch.
pub(super) fn put_batch(
    out: &mut Vec<u8>,
    offset: u64,
    serial: u32,
    batch: u64,
    chain: u32,
    records: &[u8],
) -> u32 {
    let next = crc32c_append(chain, records);
    let mut header = [0; BATCH_HEADER];
    header[..4].copy_from_slice(&(records.len() as u32).to_le_bytes());
    header[4..8].copy_from_slice(&chain.to_le_bytes());
    header[8..].copy_from_slice(&next.to_le_bytes());
    let start = out.len();
    let (head, rest) = records.split_at(records.len().min(BODY - BATCH_HEADER));
    out.extend_from_slice(&header);
    out.extend_from_slice(head);
    out.resize(start + SECTOR, 0);
    for body in rest.chunks(BODY) {
        let at = out.len();
        out.extend_from_slice(body);
        out.resize(at + SECTOR, 0);
    }
    for (i, sector) in out[start..]
        .as_chunks_mut::<SECTOR>()
        .0
        .iter_mut()
        .enumerate()
    {
        seal(sector, offset + (i * SECTOR) as u64, serial, batch);
    }
    next
}

/// The result of reading a batch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Batch {
        records: Vec<u8>,
        /// On-disk size in bytes.
        len: usize,
        /// Chained checksum including this batch.
        chain: u32,
    },
    /// The end of the acknowledged data. The remains of a torn write end at `torn_end`, which is the batch's own offset if there
    /// are none.
    End { torn_end: usize },
    /// Corruption in data that may have been acknowledged.
    Damage { offset: usize, what: String },
}

/// Reads batch number `batch` at offset `at` of `file`, which holds a whole segment.
pub(super) fn read_batch(file: &[u8], at: usize, serial: u32, batch: u64, chain: u32) -> Found {
    let sector = |offset: usize| classify(&file[offset..offset + SECTOR], offset as u64, serial);
    let damage = |offset: usize, what: String| Found::Damage { offset, what };
    if at + SECTOR > file.len() {
        return Found::End { torn_end: at };
    }
    match sector(at) {
        Sector::Unwritten => return end(file, at, serial, batch),
        Sector::Damaged => {
            return damage(at, format!("the first sector of batch {batch} is damaged"));
        }
        Sector::Current { batch: found } if found != batch => {
            return damage(at, format!("expected batch {batch}, found batch {found}"));
        }
        Sector::Current { .. } => {}
    }
    let len = u32_at(file, at) as usize;
    let (before, with) = (u32_at(file, at + 4), u32_at(file, at + 8));
    let framed = framed_len(len);
    if before != chain || at + framed > file.len() {
        return damage(
            at,
            format!("batch {batch} does not chain to the previous batch"),
        );
    }
    let mut damaged = None;
    for offset in (at..at + framed).step_by(SECTOR) {
        match sector(offset) {
            Sector::Current { batch: found } if found == batch => {}
            Sector::Unwritten => return end(file, at, serial, batch),
            Sector::Current { .. } | Sector::Damaged => damaged = damaged.or(Some(offset)),
        }
    }
    if let Some(offset) = damaged {
        return damage(offset, format!("a sector of batch {batch} is damaged"));
    }
    match records_of(&file[at..at + framed], chain) {
        None => damage(
            at,
            format!("the content of batch {batch} does not match its checksum"),
        ),
        Some(records) => Found::Batch {
            records,
            len: framed,
            chain: with,
        },
    }
}

/// Extracts the records from the sectors of a batch. Returns `None` on a checksum mismatch.
fn records_of(sectors: &[u8], chain: u32) -> Option<Vec<u8>> {
    let (len, with) = (u32_at(sectors, 0) as usize, u32_at(sectors, 8));
    let mut records = Vec::with_capacity(len + SECTOR);
    for (i, sector) in sectors.as_chunks::<SECTOR>().0.iter().enumerate() {
        let skip = if i == 0 { BATCH_HEADER } else { 0 };
        records.extend_from_slice(&sector[skip..BODY]);
    }
    records.truncate(len);
    (records.len() == len && crc32c_append(chain, &records) == with).then_some(records)
}

/// Rereads the batch that was written at `offset`. Returns `None` if it has been overwritten or corrupted.
pub(super) fn reread_batch(
    sectors: &[u8],
    offset: u64,
    serial: u32,
    batch: u64,
) -> Option<Vec<u8>> {
    let intact = sectors
        .as_chunks::<SECTOR>()
        .0
        .iter()
        .enumerate()
        .all(|(i, sector)| {
            classify(sector, offset + (i * SECTOR) as u64, serial) == Sector::Current { batch }
        });
    if intact {
        records_of(sectors, u32_at(sectors, 4))
    } else {
        None
    }
}

/// Treats `at` as the end of the log, unless a later batch follows anywhere in the file.
fn end(file: &[u8], at: usize, serial: u32, batch: u64) -> Found {
    let mut torn_end = at;
    for (i, sector) in file[at..].as_chunks::<SECTOR>().0.iter().enumerate() {
        let offset = at + i * SECTOR;
        match classify(sector, offset as u64, serial) {
            Sector::Unwritten => {}
            Sector::Current { batch: found } if found > batch => {
                let what = format!("batch {batch} is missing, but batch {found} follows");
                return Found::Damage { offset: at, what };
            }
            Sector::Current { .. } | Sector::Damaged => torn_end = offset + SECTOR,
        }
    }
    Found::End { torn_end }
}

/// Reads a little-endian `u32` at offset `at`.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut array = [0; 4];
    array.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(array)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut array = [0; 8];
    array.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(array)
}
