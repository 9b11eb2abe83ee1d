//! The permissions that a request requires.

use baton_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;

use crate::history::Request;

/// A kind of access to keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads and compares.
    Read,
    /// Puts and deletes.
    Write,
}

/// A permission that a request requires.
#[derive(Debug, Clone, Copy)]
pub struct Need<'a> {
    /// The kind of access.
    pub access: Access,
    /// The key range.
    pub span: Span<'a>,
}

/// The key range given by `key` and `range_end`, whether or not the keys exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span<'a> {
    key: &'a [u8],
    end: RangeEnd<'a>,
}

/// A bound of a key range, ordered by position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd<'a> {
    /// Immediately before or after this key.
    At(&'a [u8], Side),
    Nowhere,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    Behind,
}

impl<'a> Span<'a> {
    /// Interprets `key` and `range_end` as the etcd API does.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        let end = match range_end {
            [] => RangeEnd::At(key, Side::Behind),
            [0] => RangeEnd::Nowhere,
            _ => RangeEnd::At(range_end, Side::Before),
        };
        Self { key, end }
    }

    /// Returns whether the range can contain no key.
    fn is_empty(&self) -> bool {
        self.end <= RangeEnd::At(self.key, Side::Before)
    }

    /// Returns whether the union of `others` covers the range.
    pub fn is_covered_by(&self, others: &[Self]) -> bool {
        let mut reached = RangeEnd::At(self.key, Side::Before);
        while reached < self.end {
            // No key lies between the position just after a key and a range that starts there.
            let from_here = others.iter().filter(|other| other.begins_by(reached));
            match from_here.map(|other| other.end).max() {
                Some(further) if further > reached => reached = further,
                _ => return false,
            }
        }
        true
    }

    fn begins_by(&self, place: RangeEnd<'_>) -> bool {
        match place {
            RangeEnd::At(key, Side::Before) => self.key <= key,
            RangeEnd::At(key, Side::Behind) => {
                self.key <= key || self.key.strip_prefix(key) == Some(&[0])
            }
            RangeEnd::Nowhere => true,
        }
    }
}

/// Returns the permissions that a request requires in any of its branches, which are none if it names no keys. Returns `None` if
/// it names an empty range, which servers treat differently.
pub fn of(request: &Request) -> Option<Vec<Need<'_>>> {
    let mut needs = Needs(Vec::new());
    match request {
        Request::Range(range) => needs.range(range),
        Request::Put(put) => needs.put(put),
        Request::DeleteRange(delete) => needs.delete(delete),
        Request::Txn(txn) => needs.txn(txn),
        _ => {}
    }
    let Needs(needs) = needs;
    needs
        .iter()
        .all(|need| !need.span.is_empty())
        .then_some(needs)
}

struct Needs<'a>(Vec<Need<'a>>);

impl<'a> Needs<'a> {
    fn add(&mut self, access: Access, key: &'a [u8], range_end: &'a [u8]) {
        let span = Span::new(key, range_end);
        self.0.push(Need { access, span });
    }

    fn range(&mut self, range: &'a pb::RangeRequest) {
        self.add(Access::Read, &range.key, &range.range_end);
    }

    fn put(&mut self, put: &'a pb::PutRequest) {
        self.add(Access::Write, &put.key, &[]);
        if put.prev_kv {
            self.add(Access::Read, &put.key, &[]);
        }
    }

    fn delete(&mut self, delete: &'a pb::DeleteRangeRequest) {
        self.add(Access::Write, &delete.key, &delete.range_end);
        if delete.prev_kv {
            self.add(Access::Read, &delete.key, &delete.range_end);
        }
    }

    fn txn(&mut self, txn: &'a pb::TxnRequest) {
        for compare in &txn.compare {
            self.add(Access::Read, &compare.key, &compare.range_end);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(Op::RequestRange(range)) => self.range(range),
                Some(Op::RequestPut(put)) => self.put(put),
                Some(Op::RequestDeleteRange(delete)) => self.delete(delete),
                Some(Op::RequestTxn(nested)) => self.txn(nested),
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_covered(key: &str, end: &str, by: &[(&str, &str)]) -> bool {
        let others = by
            .iter()
            .map(|(key, end)| Span::new(key.as_bytes(), end.as_bytes()));
        Span::new(key.as_bytes(), end.as_bytes()).is_covered_by(&others.collect::<Vec<_>>())
    }

    #[test]
    fn permissions_combine_to_cover_a_range() {
        let halves = [("b", "c"), ("a", "b")];
        assert!(is_covered("a", "c", &halves));
        assert!(is_covered("bz", "", &halves));
        assert!(!is_covered("a", "c\0", &halves));
        assert!(!is_covered("c", "", &halves));
        assert!(!is_covered("a", "c", &[("a", "b"), ("b\0", "c")]));
        assert!(is_covered("a", "c", &[("a", "b"), ("b", ""), ("b\0", "c")]));
    }

    #[test]
    fn only_an_unbounded_permission_covers_an_unbounded_range() {
        assert!(is_covered("a", "\0", &[("\0", "\0")]));
        assert!(!is_covered("a", "\0", &[("a", "zzz")]));
        assert!(is_covered("a", "c", &[("a", "b"), ("b", "\0")]));
    }
}
