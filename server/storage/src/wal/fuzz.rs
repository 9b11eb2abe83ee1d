//! Fuzz harnesses for WAL decoding and recovery. Unit tests run them on a few inputs, the targets in `tools/fuzz/` on many.

use super::frame::{BODY, Found, SECTOR, framed_len, put_batch, read_batch, seal, u32_at};
use super::record::{Record, decode_state};
use super::segment::Header;
use super::survey;
use crate::{Disk, DiskFile, SimDisk};

const SERIAL: u32 = 1;

/// Checks that decoded records re-encode to the same bytes.
pub fn records(input: &[u8]) {
    if let Some(records) = Record::decode_all(input) {
        let mut written = Vec::new();
        records
            .iter()
            .for_each(|record| record.encode(&mut written));
        assert_eq!(written, input);
    }
}

/// Checks that arbitrary sectors with valid checksums never yield a batch larger than the file.
pub fn sectors(input: &[u8]) {
    let mut file = Vec::new();
    for body in input.chunks(BODY) {
        let at = file.len();
        file.extend_from_slice(body);
        file.resize(at + SECTOR, 0);
        seal(&mut file[at..], at as u64, SERIAL, 1);
    }
    if file.is_empty() {
        return;
    }
    let chain = u32_at(&file, 4);
    if let Found::Batch { records, len, .. } = read_batch(&file, 0, SERIAL, 1, chain) {
        assert!(records.len() < len && len <= file.len());
    }
}

/// Checks that a segment with arbitrary records is read or rejected without a panic. The input is the segment's initial state,
/// followed by length-prefixed batches.
pub fn segment(mut input: &[u8]) {
    let state = decode_state(&mut input).unwrap_or_default();
    let (mut batches, mut batch, mut chain) = (Vec::new(), 1, 0);
    while let Some((length, rest)) = input.split_first() {
        let (records, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let at = (SECTOR + batches.len()) as u64;
        chain = put_batch(&mut batches, at, SERIAL, batch, chain, records);
        batch += 1;
        input = rest;
    }
    let header = Header {
        serial: SERIAL,
        len: (SECTOR + batches.len()) as u64,
        batch: 1,
        chain: 0,
        state,
    };
    let disk = SimDisk::new(0);
    let written = disk.create(&header.name()).and_then(|mut file| {
        file.write_at(0, &header.encode())?;
        file.write_at(SECTOR as u64, &batches)
    });
    assert!(written.is_ok());
    let found = survey(&disk);
    if batch == 1 {
        assert_eq!(found.state, state);
    }
}

/// Loses or corrupts one sector, and checks that the batches before it are still read. Only a lost sector in the last batch may
/// end the log; anything else must be reported as corruption. The first four input bytes choose the batch size, the sector and
/// the fault, and the rest is the payload.
pub fn damage(input: &[u8]) {
    let Some((&[length, sector, at, flip], content)) = input.split_first_chunk() else {
        return;
    };
    let batches: Vec<_> = content.chunks(1 + 8 * usize::from(length)).collect();
    let (mut file, mut chain) = (Vec::new(), 0);
    for (batch, records) in (1..).zip(&batches) {
        let offset = file.len() as u64;
        chain = put_batch(&mut file, offset, SERIAL, batch, chain, records);
    }
    if file.is_empty() {
        return;
    }
    let start = usize::from(sector) * SECTOR % file.len();
    let is_lost = flip == 0;
    if is_lost {
        file[start..start + SECTOR].fill(0);
    } else {
        file[start + usize::from(at) * 2 + usize::from(flip & 1)] ^= flip;
    }

    let (mut position, mut chain) = (0, 0);
    for (batch, expected) in (1..).zip(&batches) {
        let is_hit = (position..position + framed_len(expected.len())).contains(&start);
        let is_last = batch == batches.len() as u64;
        match read_batch(&file, position, SERIAL, batch, chain) {
            Found::Batch {
                records,
                len,
                chain: with,
            } => {
                assert!(!is_hit && records == *expected);
                position += len;
                chain = with;
            }
            Found::End { .. } => return assert!(is_hit && is_lost && is_last),
            Found::Damage { .. } => return assert!(is_hit && !(is_lost && is_last)),
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;
    use bytes::Bytes;

    use super::*;
    use crate::wal::entry::{LogEntry, LogId, LogState, Payload, Vote};
    use crate::wal::record::encode_state;

    fn sample() -> Vec<u8> {
        let id = LogId { term: 3, index: 9 };
        let next = LogId { term: 3, index: 10 };
        let vote = Vote {
            term: 4,
            member_id: 1,
            committed: true,
        };
        let payload = Payload::Command(Bytes::from_static(b"command"));
        let mut written = Vec::new();
        for record in [
            Record::Entry(LogEntry { id: next, payload }),
            Record::Vote(vote),
            Record::Commit(id),
            Record::Truncate(Some(id)),
            Record::Purge(next),
        ] {
            record.encode(&mut written);
        }
        written
    }

    fn sample_segment() -> Vec<u8> {
        let id = LogId { term: 3, index: 9 };
        let state = LogState {
            last: Some(id),
            purged: Some(id),
            ..LogState::default()
        };
        let mut written = Vec::new();
        encode_state(&state, &mut written);
        let records = sample();
        written.push(records.len() as u8);
        [written, records].concat()
    }

    /// etcd's CVE-2020-15106 and CVE-2020-15112: lengths and indexes in a corrupt WAL were not validated.
    #[test]
    fn arbitrary_files_round_trip_or_are_rejected() {
        for input in inputs(&[&sample()], 5_000) {
            records(&input);
        }
        for input in inputs(&[&sample_segment()], 1_000) {
            segment(&input);
        }
        for input in inputs(&[&[0x0c, 0, 0, 0, 7], &[0xff; 1500]], 1_000) {
            sectors(&input);
        }
    }

    #[test]
    fn a_lost_sector_ends_the_log_only_at_its_end_and_a_damaged_one_never_does() {
        let content: Vec<u8> = (0..4_000_u32).map(|byte| byte as u8).collect();
        let faults = (0..8).flat_map(|sector| [[90, sector, 100, 0], [90, sector, 252, 1]]);
        let samples: Vec<_> = faults
            .map(|fault| [&fault[..], &content].concat())
            .collect();
        let samples: Vec<_> = samples.iter().map(Vec::as_slice).collect();
        for input in inputs(&samples, 1_000) {
            damage(&input);
        }
    }
}
