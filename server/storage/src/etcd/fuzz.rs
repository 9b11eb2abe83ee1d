//! Invariants that must hold for any etcd WAL and snapshot file, shared by tests and a fuzz target in `tools/fuzz/`.

use std::collections::BTreeSet;

use prost::Message;

use super::members::{Members, RaftSnapshot, SnapshotFile};
use super::wal::{CRC, Content, ENTRY, Record, Wal};

/// Reads `input` as a WAL segment and as a snapshot file, and then as their content, with valid checksums. Reading may fail, but
/// must not panic or hang, and the entries that it returns are in order.
pub fn files(input: &[u8]) {
    read(input);
    let lines = input.split(|byte| *byte == b'\n');
    let records = lines.map(|line| match line.split_first() {
        Some((kind, data)) => (i64::from(kind % 6), data.to_vec()),
        None => (ENTRY, Vec::new()),
    });
    read(&segment(0, records).0);
    let _ = Members::from_snapshot(input);
    let _ = Members::from_snapshot(&snapshot_file(input));
}

fn read(segment: &[u8]) {
    let mut wal = Wal::after(0);
    let _ = wal.read_segment(segment);
    assert!(wal.entries.is_sorted_by(|a, b| a.0 < b.0));
    let mut members = Members::default();
    for (index, content) in &wal.entries {
        assert!(wal.span.is_some_and(|(_, last)| *index <= last));
        if let Content::ConfChange(change) = content {
            let _ = members.apply(change, &BTreeSet::new());
        }
    }
}

/// Encodes records, given as type and data, as a segment that continues the checksum `crc`. Also returns the last checksum.
fn segment(mut crc: u32, records: impl IntoIterator<Item = (i64, Vec<u8>)>) -> (Vec<u8>, u32) {
    let mut segment = Vec::new();
    for (kind, data) in [(CRC, Vec::new())].into_iter().chain(records) {
        crc = crc32c::crc32c_append(crc, &data);
        let record = Record { kind, crc, data }.encode_to_vec();
        let padding = record.len().next_multiple_of(8) - record.len();
        let top = if padding == 0 { 0 } else { 0x80 | padding };
        segment.extend((record.len() as u64 | (top as u64) << 56).to_le_bytes());
        segment.extend(record);
        segment.resize(segment.len() + padding, 0);
    }
    (segment, crc)
}

fn snapshot_file(json: &[u8]) -> Vec<u8> {
    let data = json.to_vec();
    let data = RaftSnapshot { data }.encode_to_vec();
    let crc = crc32c::crc32c(&data);
    SnapshotFile { crc, data }.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::PutRequest;
    use baton_test_cluster::inputs::inputs;

    use super::super::wal::{
        CONF_CHANGE, ConfChange, HARD_STATE, HardState, METADATA, Metadata, NORMAL, Operation,
        RaftEntry, Request, V2Request,
    };
    use super::*;

    const V2_STORE: &str = r#"{"Root":{"Value":"","Children":{"1":{"Value":"","Children":{}},"0":{"Value":"","Children":{
        "members":{"Value":"","Children":{"a1":{"Value":"","Children":{
            "raftAttributes":{"Value":"{\"peerURLs\":[\"http://a:1\"]}","Children":null}}}}}}}}}}"#;

    fn entry(kind: i32, index: u64, data: &impl Message) -> (i64, Vec<u8>) {
        let data = data.encode_to_vec();
        (ENTRY, RaftEntry { kind, index, data }.encode_to_vec())
    }

    fn put(index: u64) -> (i64, Vec<u8>) {
        let request = Request {
            header: None,
            operation: Some(Operation::Put(PutRequest::default())),
        };
        entry(NORMAL, index, &request)
    }

    fn records() -> Vec<(i64, Vec<u8>)> {
        let metadata = Metadata {
            member_id: 1,
            cluster_id: 2,
        };
        let add = ConfChange {
            context: br#"{"peerURLs":["http://a:1"]}"#.to_vec(),
            ..ConfChange::default()
        };
        vec![
            (METADATA, metadata.encode_to_vec()),
            entry(CONF_CHANGE, 1, &add),
            put(2),
            put(3),
            (HARD_STATE, HardState { commit: 2 }.encode_to_vec()),
        ]
    }

    fn read_all(applied: u64, segments: &[&[u8]]) -> Result<Wal, String> {
        let mut wal = Wal::after(applied);
        for segment in segments {
            wal.read_segment(segment).map_err(|it| it.to_string())?;
        }
        Ok(wal)
    }

    fn indexes(wal: &Wal) -> Vec<u64> {
        wal.entries.iter().map(|(index, _)| *index).collect()
    }

    #[test]
    fn any_input_is_read_or_rejected() {
        let lines = records().into_iter();
        let lines = lines.map(|(kind, data)| [&[kind as u8][..], &data, b"\n"].concat());
        let lines = lines.collect::<Vec<_>>().concat();
        let samples = [&segment(0, records()).0[..], &lines, V2_STORE.as_bytes()];
        inputs(&samples, 5_000).for_each(|input| files(&input));
    }

    #[test]
    fn a_flipped_bit_is_rejected_or_changes_no_entry() {
        let (intact, _) = segment(0, records());
        let expected = read_all(0, &[&intact]).unwrap();
        // The checksum does not cover a record's type, so a flip there can hide the record.
        let hides_a_record = |at: usize| intact[at - 1] == 0x08 && at % 8 == 1;
        for bit in (8..intact.len() * 8).filter(|bit| !hides_a_record(bit / 8)) {
            let mut damaged = intact.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(wal) = read_all(0, &[&damaged]) {
                assert_eq!(wal, expected, "bit {bit}");
            }
        }
    }

    #[test]
    fn applied_requests_and_overwritten_entries_are_dropped() {
        let (first, crc) = segment(7, records());
        assert_eq!(indexes(&read_all(2, &[&first]).unwrap()), [1, 3]);
        let (mut second, _) = segment(crc, [entry(NORMAL, 2, &())]);
        second.resize(10_000, 0);
        let wal = read_all(0, &[&first, &second]).unwrap();
        assert_eq!((indexes(&wal), wal.span), (vec![1], Some((1, 2))));
    }

    #[test]
    fn a_missing_segment_and_a_torn_record_are_rejected() {
        let (first, _) = segment(0, records());
        let error = read_all(0, &[&first, &segment(9, [put(9)]).0]).unwrap_err();
        assert!(error.contains("does not continue"), "{error}");
        let error = read_all(0, &[&first[..first.len() - 8]]).unwrap_err();
        assert!(error.contains("is incomplete"), "{error}");
        let after_a_hole = [&first[..], &[0; 512], &first].concat();
        assert!(read_all(0, &[&after_a_hole]).is_err());
    }

    #[test]
    fn only_writes_by_clients_count_as_v2_keys() {
        let v2 = |index, path: &str| {
            let (method, path) = (b"PUT".to_vec(), path.into());
            entry(NORMAL, index, &V2Request { method, path })
        };
        let (segment, _) = segment(0, [v2(1, "/0/version"), v2(2, "/1/key")]);
        let wal = read_all(0, &[&segment]).unwrap();
        assert_eq!(wal.entries, [(2, Content::V2Write)]);
        let snapshot = Members::from_snapshot(&snapshot_file(V2_STORE.as_bytes()));
        let (members, has_v2_keys) = snapshot.unwrap();
        assert_eq!(members.membership().configs[0].ids, [0xa1]);
        assert!(!has_v2_keys);
    }
}
