//! Round-trip tests of the writer, and tests with randomly corrupted files.

use std::io::Write;
use std::path::Path;

use baton_snapshot::{Arriving, Contents, Database, Layout, Summary, Writer, bucket};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Buckets and their rows.
type Rows = Vec<(&'static str, Vec<(Vec<u8>, Vec<u8>)>)>;

fn fill(rows: &Rows) -> impl Fn(&mut Writer<'_>) -> std::io::Result<()> {
    move |writer| {
        for (name, rows) in rows {
            writer.bucket(name)?;
            for (key, value) in rows {
                writer.row(key, value)?;
            }
        }
        Ok(())
    }
}

fn write(path: &Path, rows: &Rows) {
    let mut file = std::fs::File::create(path).expect("a file");
    let layout = Layout::of(fill(rows)).expect("layout");
    let digest = layout.write(&mut file, fill(rows)).expect("write");
    assert_eq!(file.metadata().expect("its size").len(), layout.bytes());
    file.write_all(&digest).expect("write");
}

/// Returns rows of all sizes, so that trees have up to four levels and overflow pages.
fn random_rows(random: &mut SmallRng, count: usize, key_max: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = std::collections::BTreeMap::new();
    for _ in 0..count {
        let mut key = vec![0; random.random_range(1..=key_max)];
        random.fill(&mut key[..]);
        let bytes = match random.random_range(0..100) {
            0 => random.random_range(0..20_000),
            1..10 => 0,
            _ => random.random_range(0..200),
        };
        rows.insert(key, vec![random.random(); bytes]);
    }
    rows.into_iter().collect()
}

#[test]
fn written_rows_are_read_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("db");
    for seed in 0..60 {
        let mut random = SmallRng::seed_from_u64(seed);
        let count = 1 << random.random_range(0..13);
        let key_max = [4, 20, 1000, 9000][random.random_range(0..4)];
        let rows = vec![
            (bucket::ALARM, Vec::new()),
            (bucket::KEY, random_rows(&mut random, count, key_max)),
            (bucket::META, random_rows(&mut random, 3, 20)),
        ];
        write(&path, &rows);
        let database = Database::open(&path).expect("it opens");
        let hash = database.copy(std::io::sink(), |_| {}).expect("read");
        assert_eq!(database.digest(), Some(hash));
        let mut arriving = Arriving::default();
        let file = std::fs::read(&path).expect("read");
        for piece in file.chunks(random.random_range(1..50_000)) {
            arriving.add(piece);
        }
        assert_eq!(arriving.digest(), hash);
        let names: Vec<_> = database
            .buckets()
            .expect("buckets")
            .into_iter()
            .map(|b| b.0)
            .collect();
        assert_eq!(names, [bucket::ALARM, bucket::KEY, bucket::META]);
        for (name, expected) in rows {
            let found = database.rows(name).expect("its rows");
            let found = found.map(|row| row.map(|(key, value)| (key.to_vec(), value.to_vec())));
            let found: Vec<_> = found.collect::<Result<_, _>>().expect("rows");
            assert!(found == expected, "bucket {name} of seed {seed}");
        }
    }
}

/// Returns revision rows of mostly similar size, as one application would write them.
fn random_changes(random: &mut SmallRng) -> Vec<(Vec<u8>, Vec<u8>)> {
    let usual = 1 << random.random_range(0..15);
    let upper_bound = [1, 300, 3000][random.random_range(0..3)];
    let count = random.random_range(0..=upper_bound);
    let change = |number: u64| {
        let mut key = vec![b'_'; random.random_range(17..=18)];
        key[..8].copy_from_slice(&number.to_be_bytes());
        let bytes = match random.random_range(0..200) {
            0 => random.random_range(0..200_000),
            1..20 => random.random_range(0..2 * usual),
            _ => usual,
        };
        (key, vec![random.random(); bytes])
    };
    (0..count).map(change).collect()
}

#[test]
fn changes_that_are_only_counted_are_read_back_and_leave_few_pages_free() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("db");
    for seed in 0..60 {
        let changes = random_changes(&mut SmallRng::seed_from_u64(seed));
        let rows = changes.len() as u64;
        let bytes = changes.iter().map(|(key, value)| key.len() + value.len());
        let bytes = bytes.sum::<usize>() as u64;
        let fill = |writer: &mut Writer<'_>| {
            writer.bucket(bucket::ALARM)?;
            writer.keys(rows, bytes, |writer| {
                let mut changes = changes.iter();
                changes.try_for_each(|(key, value)| writer.row(key, value))
            })?;
            writer.bucket(bucket::META)?;
            writer.row(b"term", b"1")
        };
        let layout = Layout::of(fill).expect("layout");
        let mut file = std::fs::File::create(&path).expect("a file");
        layout.write(&mut file, fill).expect("write");
        assert_eq!(file.metadata().expect("its size").len(), layout.bytes());
        let content = bytes + 40 * rows;
        let upper_bound = content + content / 10 + 50_000;
        assert!(
            layout.bytes() <= upper_bound,
            "{rows} rows of {bytes} bytes take {layout:?}"
        );

        let database = Database::open(&path).expect("it opens");
        let found = database.rows(bucket::KEY).expect("its rows");
        let found = found.map(|row| row.map(|(key, value)| (key.to_vec(), value.to_vec())));
        let found: Vec<_> = found.collect::<Result<_, _>>().expect("rows");
        assert!(found == changes, "seed {seed}");
        assert_eq!(database.rows(bucket::META).expect("its rows").count(), 1);
    }
}

#[test]
fn more_changes_than_were_counted_are_rejected() {
    let fill =
        |writer: &mut Writer<'_>| writer.keys(1, 100, |writer| writer.row(b"a", &[0; 100_000]));
    let layout = Layout::of(fill).expect("layout");
    assert!(layout.write(std::io::sink(), fill).is_err());
}

#[test]
fn rows_out_of_order_are_rejected() {
    let write = |rows: &[&[u8]]| {
        Layout::of(|writer| {
            writer.bucket(bucket::KEY)?;
            rows.iter().try_for_each(|key| writer.row(key, b""))
        })
    };
    assert!(write(&[b"a", b"b"]).is_ok());
    assert!(write(&[b"b", b"a"]).is_err());
    assert!(write(&[b"a", b"a"]).is_err());
    assert!(write(&[b""]).is_err());
    let swapped = Layout::of(|writer| {
        writer.bucket(bucket::META)?;
        writer.bucket(bucket::KEY)
    });
    assert!(swapped.is_err());
}

#[test]
fn rows_that_differ_from_the_layout_are_rejected() {
    let one = vec![(bucket::KEY, vec![(b"a".to_vec(), vec![0; 100])])];
    let other = vec![(bucket::KEY, vec![(b"a".to_vec(), vec![0; 5000])])];
    let layout = Layout::of(fill(&one)).expect("layout");
    assert!(layout.write(std::io::sink(), fill(&other)).is_err());
}

/// Reading a corrupt file always terminates, with rows or an error.
#[test]
fn corrupt_files_are_read_or_rejected() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("damaged");
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples");
    let whole = std::fs::read(samples.join("etcd-3.7.snapshot")).expect("the sample exists");
    // Drop the SHA-256, which would reveal the corruption at once.
    let whole = &whole[..whole.len() - 32];
    let mut refused = 0;
    for seed in 0..1500 {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut file = whole.to_vec();
        for _ in 0..random.random_range(1..8) {
            // Mostly in page headers.
            let page = 4096 * random.random_range(0..file.len() / 4096);
            let within = if random.random_bool(0.7) { 200 } else { 4096 };
            let at = page + random.random_range(0..within);
            file[at] = match random.random_range(0..3) {
                0 => 0,
                1 => 255,
                _ => random.random(),
            };
        }
        if random.random_bool(0.1) {
            file.truncate(random.random_range(0..file.len()));
        }
        std::fs::write(&path, &file).expect("write");
        let read = Database::open(&path).and_then(|database| {
            Contents::read(&database)?;
            Summary::of(&database, |_| {})
        });
        refused += u32::from(read.is_err());
    }
    assert!(
        (300..1500).contains(&refused),
        "{refused} of 1500 were refused"
    );
}
