//! A streaming bbolt writer.
//!
//! The first page holds the root of the bucket tree and the page count, which are known last. Rows are therefore supplied
//! twice: once to compute the [`Layout`] and once to write. The rows of [`keys`](Writer::keys) are too many for that and are
//! supplied once. Their total size is enough, because their leaves are nearly full and the few spare pages are left free.
//! Each bucket is a B+ tree built bottom-up, with one open page per level.

use std::io::{self, Write};

use ring::digest::{Context, SHA256};

use crate::bucket;
use crate::format::{BRANCH, DIGEST, ELEMENT, HEADER, IS_BUCKET, LEAF, Meta, PAGE, header};

/// A full leaf grows by an overflow page if closing it would leave more than `1 / EMPTY_PART` of it empty.
const EMPTY_PART: usize = 16;
/// Maximum key length in the key bucket: a revision with a tombstone marker.
const REVISION_MAX: usize = 18;

/// Returns an upper bound on the pages of a key bucket with `rows` rows whose keys and values total `bytes`.
fn pages_at_most(rows: u64, bytes: u64) -> u64 {
    let (page, element, header) = (PAGE as u64, ELEMENT as u64, HEADER as u64);
    let full = page - page / EMPTY_PART as u64 - header;
    // Add one for a partly filled last leaf, and one for an empty bucket.
    let leaves = (bytes + element * rows) / full + 2;
    let children = (page - header) / (element + REVISION_MAX as u64) - 1;
    let (mut pages, mut level) = (leaves, leaves);
    while level > 1 {
        // The last branch of each level may be partly filled.
        level = level / children + 1;
        pages += level;
    }
    pages
}

/// The page layout of a database, which must be computed before the database is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    root: u64,
    end: u64,
}

impl Layout {
    /// Computes the layout for the buckets and rows that `fill` writes.
    ///
    /// # Errors
    /// Returns any error from `fill`.
    pub fn of(fill: impl FnOnce(&mut Writer<'_>) -> io::Result<()>) -> io::Result<Self> {
        let mut writer = Writer::new(None);
        fill(&mut writer)?;
        writer.finish()
    }

    /// Returns the size of the database in bytes, excluding the checksum.
    pub fn bytes(&self) -> u64 {
        self.end * PAGE as u64
    }

    /// Writes the database to `out` and returns its SHA-256. Append the checksum to complete a snapshot file.
    ///
    /// # Errors
    /// Returns any error from `fill` or `out`. Also fails if `fill` produces a different layout than it did for
    /// [`of`](Self::of).
    pub fn write(
        self,
        out: impl Write,
        fill: impl FnOnce(&mut Writer<'_>) -> io::Result<()>,
    ) -> io::Result<[u8; DIGEST]> {
        let mut out = Hashed {
            out,
            hash: Context::new(&SHA256),
        };
        self.write_unhashed(&mut out, fill)?;
        let mut digest = [0; DIGEST];
        digest.copy_from_slice(out.hash.finish().as_ref());
        Ok(digest)
    }

    /// Like [`write`](Self::write), for callers that compute the SHA-256 themselves.
    ///
    /// # Errors
    /// See [`write`](Self::write).
    pub fn write_unhashed(
        self,
        mut out: impl Write,
        fill: impl FnOnce(&mut Writer<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        for id in 0..2 {
            let meta = Meta {
                page_size: PAGE as u32,
                root: self.root,
                end: self.end,
                transaction: 2 - id,
            };
            out.write_all(&meta.encode(id))?;
        }
        let mut writer = Writer::new(Some(&mut out));
        fill(&mut writer)?;
        if writer.finish()? != self {
            return Err(invalid("the rows do not match the computed layout"));
        }
        out.flush()
    }
}

struct Hashed<W> {
    out: W,
    hash: Context,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hash.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what)
}

/// Writes buckets and their rows. Buckets must be added in name order, and rows in key order.
pub struct Writer<'a> {
    /// `None` during the layout pass, which only counts pages.
    out: Option<&'a mut dyn Write>,
    /// ID of the next page to write.
    next: u64,
    /// The root page, with one element for each completed bucket.
    buckets: Page,
    name: Option<&'static str>,
    is_open: bool,
    /// The current bucket's open page at each tree level, starting with the leaf.
    levels: Vec<Page>,
    last: Vec<u8>,
}

impl<'a> Writer<'a> {
    fn new(out: Option<&'a mut dyn Write>) -> Self {
        let leaf = Page {
            is_counted: out.is_none(),
            ..Page::new(LEAF)
        };
        Self {
            out,
            next: 2,
            buckets: Page::new(LEAF),
            name: None,
            is_open: false,
            levels: vec![leaf],
            last: Vec::new(),
        }
    }

    /// Starts the next bucket.
    ///
    /// # Errors
    /// Fails if `name` does not sort after the previous bucket's name, or if writing fails.
    pub fn bucket(&mut self, name: &'static str) -> io::Result<()> {
        if self.name.is_some_and(|last| last >= name) {
            return Err(invalid("buckets must be written in ascending order"));
        }
        self.complete_bucket()?;
        self.name = Some(name);
        self.is_open = true;
        Ok(())
    }

    /// Adds the bucket that holds the key history. `fill` writes its `rows` rows, whose keys and values total `bytes`. `fill`
    /// is not called during the layout pass.
    ///
    /// # Errors
    /// See [`bucket`](Self::bucket). Also returns any error from `fill`, and fails if the rows overflow the space reserved for
    /// them.
    pub fn keys(
        &mut self,
        rows: u64,
        bytes: u64,
        fill: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        self.bucket(bucket::KEY)?;
        let end = self.next + pages_at_most(rows, bytes);
        if self.out.is_some() {
            fill(self)?;
        }
        self.complete_bucket()?;
        let free = end.checked_sub(self.next);
        let free = free.ok_or_else(|| invalid("there are more rows than were counted"))?;
        if let Some(out) = &mut self.out {
            (0..free).try_for_each(|_| out.write_all(&[0; PAGE]))?;
        }
        self.next = end;
        Ok(())
    }

    /// Adds a row to the current bucket.
    ///
    /// # Errors
    /// Fails if no bucket is open, if `key` is empty or does not sort after the previous key, or if writing fails.
    pub fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if key <= &self.last[..] || !self.is_open {
            return Err(invalid(
                "rows must be written in ascending key order, into an open bucket",
            ));
        }
        self.last.clear();
        self.last.extend_from_slice(key);
        let leaf = &self.levels[0];
        let bytes = leaf.bytes();
        let end = bytes.next_multiple_of(PAGE);
        let is_full = bytes + ELEMENT + key.len() + value.len() > end;
        if is_full && !leaf.elements.is_empty() && (end - bytes) * EMPTY_PART <= end {
            self.write_level(0)?;
        }
        self.levels[0].push(key, value, 0);
        Ok(())
    }

    fn finish(mut self) -> io::Result<Layout> {
        self.complete_bucket()?;
        let root = self.next;
        self.next += self.buckets.write(root, &mut self.out)?;
        Ok(Layout {
            root,
            end: self.next,
        })
    }

    fn complete_bucket(&mut self) -> io::Result<()> {
        let Some(name) = self.name.filter(|_| self.is_open) else {
            return Ok(());
        };
        self.is_open = false;
        let root = self.complete_tree()?;
        let mut value = [0; 16];
        value[..8].copy_from_slice(&root.to_le_bytes());
        self.buckets.push(name.as_bytes(), &value, IS_BUCKET);
        self.last.clear();
        Ok(())
    }

    /// Writes the open pages and returns the ID of the root.
    fn complete_tree(&mut self) -> io::Result<u64> {
        if self.levels[0].elements.is_empty() {
            let root = self.next;
            self.next += self.levels[0].write(root, &mut self.out)?;
            return Ok(root);
        }
        for level in 0.. {
            let page = &self.levels[level];
            let is_top = level + 1 == self.levels.len();
            if level > 0 && is_top && page.elements.len() == 1 {
                let root = page.child(0);
                self.levels.truncate(1);
                return Ok(root);
            }
            self.write_level(level)?;
        }
        unreachable!("each level has fewer pages than the one below")
    }

    /// Writes and clears the open page of `level`, and adds it to its parent.
    fn write_level(&mut self, level: usize) -> io::Result<()> {
        let page = &mut self.levels[level];
        let id = self.next;
        self.next += page.write(id, &mut self.out)?;
        let first = page.key(0).to_vec();
        page.clear();
        self.add_child(level + 1, &first, id)
    }

    /// Adds a child to the open branch of `level`. bbolt panics when it merges a branch with fewer than two children, so a full
    /// branch moves its last child to the next branch.
    fn add_child(&mut self, level: usize, key: &[u8], id: u64) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push(Page::new(BRANCH));
        }
        let page = &mut self.levels[level];
        if page.elements.len() > 2 && page.bytes() + ELEMENT + key.len() > PAGE {
            let (moved, child) = page.pop();
            self.write_level(level)?;
            self.levels[level].push(&moved, &child.to_le_bytes(), 0);
        }
        self.levels[level].push(key, &id.to_le_bytes(), 0);
        Ok(())
    }
}

/// A page under construction. A branch is stored like a leaf whose values are child page IDs.
struct Page {
    kind: u16,
    elements: Vec<Element>,
    /// Total size of the keys and values.
    content: usize,
    data: Vec<u8>,
    /// Set during the layout pass. The page is never written, so only its first row is kept.
    is_counted: bool,
}

struct Element {
    flags: u32,
    at: usize,
    key: usize,
    value: usize,
}

impl Page {
    fn new(kind: u16) -> Self {
        Self {
            kind,
            elements: Vec::new(),
            content: 0,
            data: Vec::new(),
            is_counted: false,
        }
    }

    fn push(&mut self, key: &[u8], value: &[u8], flags: u32) {
        self.elements.push(Element {
            flags,
            at: self.data.len(),
            key: key.len(),
            value: value.len(),
        });
        self.content += key.len() + value.len();
        if !self.is_counted || self.data.is_empty() {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
    }

    fn key(&self, index: usize) -> &[u8] {
        let Element { at, key, .. } = self.elements[index];
        &self.data[at..at + key]
    }

    fn child(&self, index: usize) -> u64 {
        let Element { at, key, .. } = self.elements[index];
        crate::format::u64_at(&self.data, at + key)
    }

    fn pop(&mut self) -> (Vec<u8>, u64) {
        let last = self.elements.len() - 1;
        let popped = (self.key(last).to_vec(), self.child(last));
        self.content = self.elements[last].at;
        self.data.truncate(self.content);
        self.elements.truncate(last);
        popped
    }

    fn clear(&mut self) {
        self.elements.clear();
        self.content = 0;
        self.data.clear();
    }

    /// Returns the encoded size, without padding.
    fn bytes(&self) -> usize {
        let children = match self.kind {
            // Child page IDs are stored inside the elements.
            BRANCH => 8 * self.elements.len(),
            _ => 0,
        };
        HEADER + ELEMENT * self.elements.len() + self.content - children
    }

    /// Writes the page with ID `id`. Returns the number of pages used, including overflow pages.
    fn write(&self, id: u64, out: &mut Option<&mut dyn Write>) -> io::Result<u64> {
        let pages = self.bytes().div_ceil(PAGE);
        let Some(out) = out else {
            return Ok(pages as u64);
        };
        let count = self.elements.len();
        let overflow = u32::try_from(pages - 1).map_err(|_| invalid("a row is too large"))?;
        let mut head = Vec::with_capacity(HEADER + count * ELEMENT);
        head.extend_from_slice(&header(id, self.kind, count as u16, overflow));
        let mut data = count * ELEMENT;
        for (index, element) in self.elements.iter().enumerate() {
            let (key, value) = (element.key as u32, element.value as u32);
            // The offset is relative to the element.
            let position = (data - index * ELEMENT) as u32;
            if self.kind == BRANCH {
                head.extend_from_slice(&position.to_le_bytes());
                head.extend_from_slice(&key.to_le_bytes());
                head.extend_from_slice(&self.child(index).to_le_bytes());
                data += element.key;
            } else {
                for number in [element.flags, position, key, value] {
                    head.extend_from_slice(&number.to_le_bytes());
                }
                data += element.key + element.value;
            }
        }
        out.write_all(&head)?;
        if self.kind == BRANCH {
            (0..count).try_for_each(|index| out.write_all(self.key(index)))?;
        } else {
            out.write_all(&self.data)?;
        }
        out.write_all(&[0; PAGE][..pages * PAGE - HEADER - data])?;
        Ok(pages as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{u16_at, u32_at, u64_at};

    /// Checks the subtree at page `id` and returns its first key.
    fn check(file: &[u8], id: u64) -> Vec<u8> {
        let page = &file[id as usize * PAGE..];
        let count = usize::from(u16_at(page, 10));
        let key = |index: usize, position: usize, size: usize| {
            let at = HEADER + index * ELEMENT;
            let start = at + u32_at(page, at + position) as usize;
            page[start..start + u32_at(page, at + size) as usize].to_vec()
        };
        if u16_at(page, 8) == LEAF {
            return key(0, 4, 8);
        }
        assert!(count >= 2, "page {id} has {count} children");
        for index in 0..count {
            let child = u64_at(page, HEADER + index * ELEMENT + 8);
            assert_eq!(check(file, child), key(index, 0, 4), "page {id}");
        }
        key(0, 0, 4)
    }

    /// bbolt relies on both invariants, and panics on a later write if either is violated.
    #[test]
    fn a_branch_has_two_children_and_names_them_by_their_first_keys() {
        for (rows, key_bytes) in [
            (1, 8),
            (2, 3000),
            (3, 3000),
            (7, 3000),
            (5000, 8),
            (997, 1300),
        ] {
            let fill = |writer: &mut Writer<'_>| {
                writer.bucket("key")?;
                (0..rows)
                    .try_for_each(|row| writer.row(format!("{row:0key_bytes$}").as_bytes(), b"v"))
            };
            let mut file = Vec::new();
            let layout = Layout::of(fill).expect("it is laid out");
            layout.write(&mut file, fill).expect("it is written");
            let top = &file[layout.root as usize * PAGE..];
            let bucket = HEADER + u32_at(top, HEADER + 4) as usize + "key".len();
            check(&file, u64_at(top, bucket));
        }
    }
}
