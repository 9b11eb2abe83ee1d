//! Invariants that must hold for any input file, shared by a test and a fuzz target in `tools/fuzz/`.

use std::path::Path;

use crate::format::Meta;
use crate::{Contents, Database};

const PAGE: usize = 512;
/// Input bytes per page. The 8-byte page ID is generated rather than taken from the input.
const CONTENT: usize = PAGE - 8;

/// Writes `input` to `path` as database pages. Asserts that reading them terminates and yields no more bytes than the file has.
pub fn pages(input: &[u8], path: &Path) {
    let pages = input.chunks(CONTENT);
    let meta = Meta {
        page_size: PAGE as u32,
        root: 2,
        end: 2 + pages.len() as u64,
        transaction: 1,
    };
    let mut file: Vec<u8> = (0..2)
        .flat_map(|id| meta.encode(id).into_iter().take(PAGE))
        .collect();
    for (id, content) in (2_u64..).zip(pages) {
        let end = file.len() + PAGE;
        file.extend_from_slice(&id.to_le_bytes());
        file.extend_from_slice(content);
        file.resize(end, 0);
    }
    assert!(std::fs::write(path, &file).is_ok());
    let database = Database::open(path);
    let Ok(database) = database else {
        panic!("{database:?}");
    };
    for (_, rows) in database.buckets().unwrap_or_default() {
        let rows = rows.map_while(Result::ok);
        let bytes: usize = rows.map(|(key, value)| key.len() + value.len()).sum();
        assert!(bytes <= file.len());
    }
    // May fail, but must not panic or hang.
    let _ = Contents::read(&database);
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;
    use crate::format::{HEADER, IS_BUCKET, LEAF, header};

    /// Encodes a leaf as fuzz input (without its page ID), declaring `overflow` overflow pages.
    fn leaf(rows: &[(&[u8], &[u8])], flags: u32, overflow: u32) -> Vec<u8> {
        let mut page = header(0, LEAF, rows.len() as u16, overflow).to_vec();
        let mut start = 16 * rows.len() as u32;
        for (element, (key, value)) in (0..).step_by(16).zip(rows) {
            let lengths = [key.len() as u32, value.len() as u32];
            for field in [flags, start - element, lengths[0], lengths[1]] {
                page.extend_from_slice(&field.to_le_bytes());
            }
            start += lengths[0] + lengths[1];
        }
        for (key, value) in rows {
            page.extend_from_slice(key);
            page.extend_from_slice(value);
        }
        assert!(page.len() <= PAGE && page.len() > HEADER);
        page.resize(PAGE, 0);
        page.split_off(8)
    }

    fn root(page: u64) -> [u8; 16] {
        let mut bucket = [0; 16];
        bucket[..8].copy_from_slice(&page.to_le_bytes());
        bucket
    }

    #[test]
    fn any_pages_are_read_to_their_end() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("db");
        let buckets: [(&[u8], &[u8]); 2] = [(b"key", &root(3)), (b"meta", &root(4))];
        let rows: [(&[u8], &[u8]); 2] = [(b"a", b"value"), (b"b", b"")];
        let whole = [
            leaf(&buckets, IS_BUCKET, 0),
            leaf(&rows, 0, 0),
            leaf(&rows, 0, 0),
        ];
        pages(&whole.concat(), &path);
        let database = Database::open(&path).expect("it opens");
        assert_eq!(database.rows("meta").expect("a bucket").count(), 2);
        for input in inputs(&[&whole.concat()], 2_000) {
            pages(&input, &path);
        }
    }

    #[test]
    fn pages_that_several_buckets_have_are_not_read_for_each() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("db");
        let buckets: [(&[u8], &[u8]); 3] = [(b"a", &root(3)), (b"b", &root(3)), (b"c", &root(3))];
        let large = leaf(&[(b"a", b"value")], 0, 9);
        let input = [leaf(&buckets, IS_BUCKET, 0), large, vec![0; 9 * CONTENT]].concat();
        pages(&input, &path);
        let database = Database::open(&path).expect("it opens");
        let error = database.buckets().expect_err("it is refused").to_string();
        assert!(
            error.contains("referenced by more than one page"),
            "{error}"
        );
    }
}
