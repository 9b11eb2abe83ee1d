//! The permissions that a request requires.

use baton_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;

use crate::history::Request;

/// What is done to keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// They are read, or compared.
    Read,
    /// They are written or deleted.
    Write,
}

/// A right that a request takes.
#[derive(Debug, Clone, Copy)]
pub struct Need<'a> {
    /// To do what.
    pub access: Access,
    /// With which keys.
    pub span: Span<'a>,
}

/// The keys that a `key` and a `range_end` mean, whether they exist or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span<'a> {
    key: &'a [u8],
    end: RangeEnd<'a>,
}

/// Where keys end. The order is that of the ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd<'a> {
    /// Before this key, or right behind it.
    At(&'a [u8], Side),
    Nowhere,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    Behind,
}

impl<'a> Span<'a> {
    /// In the API's reading of the two.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        let end = match range_end {
            [] => RangeEnd::At(key, Side::Behind),
            [0] => RangeEnd::Nowhere,
            _ => RangeEnd::At(range_end, Side::Before),
        };
        Self { key, end }
    }

    /// Whether there is no key at all in it.
    fn is_empty(&self) -> bool {
        self.end <= RangeEnd::At(self.key, Side::Before)
    }

    /// Whether others together have all of it.
    pub fn is_covered_by(&self, others: &[Self]) -> bool {
        let mut reached = RangeEnd::At(self.key, Side::Before);
        while reached < self.end {
            // Nothing lies between what is right behind a key and whatever begins there.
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

/// All that a request takes, whichever of its branches is taken: nothing, if it is not about keys by their names. `None` if it
/// names a range without keys, about which servers differ.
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
    fn several_rights_together_are_one() {
        let halves = [("b", "c"), ("a", "b")];
        assert!(is_covered("a", "c", &halves));
        assert!(is_covered("bz", "", &halves));
        assert!(!is_covered("a", "c\0", &halves));
        assert!(!is_covered("c", "", &halves));
        assert!(!is_covered("a", "c", &[("a", "b"), ("b\0", "c")]));
        assert!(is_covered("a", "c", &[("a", "b"), ("b", ""), ("b\0", "c")]));
    }

    #[test]
    fn only_a_right_without_an_end_covers_a_range_without_one() {
        assert!(is_covered("a", "\0", &[("\0", "\0")]));
        assert!(!is_covered("a", "\0", &[("a", "zzz")]));
        assert!(is_covered("a", "c", &[("a", "b"), ("b", "\0")]));
    }
}
