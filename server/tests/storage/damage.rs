//! Corruption tests of the WAL: it must either recover every acknowledged change or refuse to open.

use batond::node::sim::runtime;
use batond_storage::wal::survey;
use batond_storage::wal::{
    Driver, Log, LogEntry, LogId, LogOptions, LogState, Payload, Survey, Vote,
};
use batond_storage::{Disk, SimDisk};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::helpers::{append, entry, id, open, wait};

const SEGMENT: u64 = 8 << 10;
const SECTOR: usize = 512;

fn small() -> LogOptions {
    LogOptions {
        segment_bytes: SEGMENT,
        ..LogOptions::default()
    }
}

/// Returns a disk whose WAL has every kind of record, recycled segments and long runs of zeros, with the acknowledged state and
/// entries.
fn written() -> (SimDisk, LogState, Vec<LogEntry>) {
    let disk = SimDisk::new(1);
    let log = Log::open(disk.clone(), small(), Driver::Thread).expect("log opens");
    for i in 0..60 {
        append(&log, vec![entry(1, i, 40 * (i % 9) as usize)]);
        if i % 8 == 7 {
            wait(|done| log.purge(id(1, i - 4), done)).expect("purge");
        }
    }
    let vote = Vote {
        term: 2,
        member_id: 3,
        committed: false,
    };
    wait(|done| log.save_vote(vote, done)).expect("vote");
    wait(|done| log.truncate_after(Some(id(1, 57)), done)).expect("truncate");
    let zeros = LogEntry {
        id: id(2, 58),
        payload: Payload::Command(Bytes::from(vec![0; 1600])),
    };
    append(&log, vec![zeros, entry(2, 59, 700)]);
    append(&log, vec![entry(2, 60, 30)]);
    append(&log, vec![entry(2, 61, 900), entry(2, 62, 0)]);
    let (state, entries) = (log.state(), crate::helpers::all(&log));
    drop(log);
    (disk, state, entries)
}

/// The recovered WAL, or `None` if recovery refuses it.
type Recovered = Option<(LogState, Vec<LogEntry>)>;

fn strict(survey: Survey) -> Recovered {
    survey
        .error
        .is_none()
        .then_some((survey.state, survey.entries))
}

/// A deliberately wrong reader, which treats all corruption as a torn write.
fn lenient(survey: Survey) -> Recovered {
    Some((survey.state, survey.entries))
}

/// Flips each byte of each segment in turn, and counts the flips after which `read` recovers anything but `expected`.
fn wrong_after_flips(disk: &SimDisk, expected: &Recovered, read: fn(Survey) -> Recovered) -> usize {
    let mut wrong = 0;
    for name in segments(disk) {
        for at in 0..SEGMENT as usize {
            let bits = [0xff, 1 << (at % 8)][at / 8 % 2];
            disk.damage(&name, |bytes| bytes[at] ^= bits);
            let recovered = read(survey(disk));
            wrong += usize::from(recovered.is_some() && recovered != *expected);
            disk.damage(&name, |bytes| bytes[at] ^= bits);
        }
    }
    wrong
}

fn segments(disk: &SimDisk) -> Vec<String> {
    let mut names = disk.list().expect("list");
    names.retain(|name| name.ends_with(".log"));
    names
}

#[test]
fn an_intact_wal_is_recovered_completely() {
    let (disk, state, entries) = written();
    assert!(segments(&disk).len() >= 2, "the sweep crosses segments");
    assert_eq!(strict(survey(&disk)), Some((state, entries)));
}

#[test]
fn no_flipped_byte_silently_truncates_the_wal() {
    let (disk, state, entries) = written();
    assert_eq!(wrong_after_flips(&disk, &Some((state, entries)), strict), 0);
}

#[test]
fn the_sweep_catches_a_reader_that_treats_corruption_as_a_torn_write() {
    let (disk, state, entries) = written();
    let wrong = wrong_after_flips(&disk, &Some((state, entries)), lenient);
    assert!(wrong > 1000, "{wrong}");
}

#[test]
fn every_flipped_byte_of_the_last_batch_is_detected() {
    let (disk, ..) = written();
    let last = segments(&disk).pop().expect("a segment");
    let mut end = 0;
    disk.damage(&last, |bytes| end = written_end(bytes));
    // The batch's two entries occupy two sectors.
    for at in end - 2 * SECTOR..end {
        disk.damage(&last, |bytes| bytes[at] ^= 0x10);
        let survey = survey(&disk);
        assert!(survey.error.is_some(), "byte {at}");
        disk.damage(&last, |bytes| bytes[at] ^= 0x10);
    }
}

/// Returns the end of the WAL in its last segment: the end of the last sector with the segment's serial number.
fn written_end(bytes: &[u8]) -> usize {
    let serial = &bytes[504..508];
    let mut sectors = bytes.as_chunks::<SECTOR>().0.iter();
    let last = sectors.rposition(|sector| sector[504..508] == *serial);
    (last.expect("the header has the serial number") + 1) * SECTOR
}

#[test]
fn a_segment_of_the_wrong_length_is_rejected() {
    let (disk, ..) = written();
    for name in segments(&disk) {
        let lens = (0..SEGMENT as usize).chain([SEGMENT as usize + 1]);
        for len in lens {
            let copy = disk.copy();
            copy.damage(&name, |bytes| bytes.resize(len, 0));
            assert!(survey(&copy).error.is_some(), "{name} at length {len}");
        }
    }
}

#[test]
fn a_missing_segment_before_the_last_is_rejected() {
    let (disk, ..) = written();
    let names = segments(&disk);
    for name in &names[..names.len() - 1] {
        let copy = disk.copy();
        copy.remove(name).expect("remove");
        assert!(survey(&copy).error.is_some(), "{name}");
    }
}

#[test]
fn a_corruption_error_names_the_file_and_the_remedy() {
    let (disk, ..) = written();
    let last = segments(&disk).pop().expect("a segment");
    disk.damage(&last, |bytes| bytes[SECTOR + 20] ^= 1);
    let error = survey(&disk)
        .error
        .expect("the corruption is detected")
        .to_string();
    for part in [last.as_str(), "at byte 512", "batonctl member replace"] {
        assert!(error.contains(part), "{error}");
    }
}

/// Returns a disk whose last batch, with entries of `lens` bytes, was written but not synced, and the entries without and with
/// that batch.
fn with_unsynced_batch(lens: &[usize]) -> (SimDisk, Vec<LogEntry>, Vec<LogEntry>) {
    let (disk, state, before) = written();
    let next = state.last.map_or(0, |LogId { index, .. }| index + 1);
    let batch: Vec<_> = (next..)
        .zip(lens)
        .map(|(i, len)| entry(2, i, *len))
        .collect();
    runtime(0).block_on(async {
        let driver = Driver::Task {
            sync: Box::new(|| Box::pin(std::future::pending())),
        };
        let log = Log::open(disk.clone(), small(), driver).expect("log opens");
        log.append(batch.clone(), Box::new(|_| {}));
        // Let the writer reach the fsync.
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    });
    (disk, before.clone(), [before, batch].concat())
}

/// Crashes a copy of the disk, keeping the selected sectors, and checks what is recovered.
fn check_crash(disk: &SimDisk, before: &[LogEntry], after: &[LogEntry], keeps: &[(u64, bool)]) {
    let copy = disk.copy();
    copy.crash_keeping(|_, sector| keeps.contains(&(sector, true)));
    let found = survey(&copy);
    assert!(found.error.is_none(), "{keeps:?}: {:?}", found.error);
    let whole = keeps.iter().all(|(_, kept)| *kept);
    assert!(
        found.entries == after || (!whole && found.entries == before),
        "{keeps:?}"
    );
}

#[test]
fn any_part_of_an_unsynced_batch_may_be_lost() {
    let (disk, before, after) = with_unsynced_batch(&[600, 0, 700]);
    let last = segments(&disk).pop().expect("a segment");
    let sectors = disk.unsynced_sectors(&last);
    assert!((3..=16).contains(&sectors.len()), "{sectors:?}");
    for mask in 0..1_u32 << sectors.len().min(12) {
        let keeps: Vec<_> = (sectors.iter().enumerate())
            .map(|(bit, sector)| (*sector, mask >> bit & 1 == 1))
            .collect();
        check_crash(&disk, &before, &after, &keeps);
    }
}

#[test]
fn any_part_of_a_large_unsynced_batch_may_be_lost() {
    let (disk, before, after) = with_unsynced_batch(&[2500, 2000]);
    let last = segments(&disk).pop().expect("a segment");
    let sectors = disk.unsynced_sectors(&last);
    let mut rng = StdRng::seed_from_u64(5);
    for round in 0..3000 {
        let odds = [0.1, 0.5, 0.95][round % 3];
        let keeps: Vec<_> = sectors
            .iter()
            .map(|s| (*s, rng.random_bool(odds)))
            .collect();
        check_crash(&disk, &before, &after, &keeps);
    }
}

#[test]
fn no_flipped_byte_silently_truncates_a_wal_with_a_torn_write() {
    let (disk, before, _) = with_unsynced_batch(&[600, 0, 700]);
    let last = segments(&disk).pop().expect("a segment");
    let lost = disk.unsynced_sectors(&last)[3];
    disk.crash_keeping(|_, sector| sector != lost);
    let found = survey(&disk);
    assert_eq!(found.entries, before, "the batch is torn");
    let expected = Some((found.state, found.entries));
    assert_eq!(wrong_after_flips(&disk, &expected, strict), 0);
}

#[test]
fn a_write_torn_at_any_byte_loses_no_acknowledged_entry() {
    let (disk, before, after) = with_unsynced_batch(&[600, 0, 700]);
    let last = segments(&disk).pop().expect("a segment");
    let full = disk.copy();
    full.crash_keeping(|_, _| true);
    let mut end = 0;
    full.damage(&last, |bytes| end = written_end(bytes));
    for cut in end - 3 * SECTOR..end {
        let copy = full.copy();
        copy.damage(&last, |bytes| bytes[cut..end].fill(0));
        let found = survey(&copy);
        let intact = found.entries == before || found.entries == after;
        assert!(found.error.is_some() || intact, "cut at {cut}");
    }
}

#[test]
fn opening_the_wal_erases_a_torn_batch() {
    let (disk, before, _) = with_unsynced_batch(&[600, 0, 700]);
    let last = segments(&disk).pop().expect("a segment");
    // Only the first sector of the batch is lost.
    let mut end = 0;
    let full = disk.copy();
    full.crash_keeping(|_, _| true);
    full.damage(&last, |bytes| end = written_end(bytes));
    let first = (end / SECTOR - 3) as u64;
    disk.crash_keeping(|_, sector| sector != first);
    drop(open(disk.clone()));
    disk.damage(&last, |bytes| {
        assert_eq!(
            written_end(bytes),
            end - 3 * SECTOR,
            "the torn batch is erased"
        );
    });
    assert_eq!(survey(&disk).entries, before);
}

#[test]
fn stale_contents_of_a_recycled_segment_are_ignored() {
    let (disk, _, entries) = written();
    let last = segments(&disk).pop().expect("a segment");
    let mut stale = 0;
    disk.damage(&last, |bytes| {
        let end = written_end(bytes);
        stale = bytes[end..]
            .as_chunks::<SECTOR>()
            .0
            .iter()
            .filter(|s| s[504..508] != [0; 4])
            .count();
    });
    assert!(stale > 0, "the last segment was used before");
    assert_eq!(survey(&disk).entries, entries);
}
