//! A compact sorted collection for many millions of items.
//!
//! Items are stored in blocks. A `BTreeMap` that is filled in key order leaves its nodes half empty and takes twice the memory.
//!
//! If an item's key is behind a pointer, the cache miss dominates a lookup. Each block therefore has a [`Mark`], which narrows a
//! search to one or two key comparisons.

use smallvec::SmallVec;

use crate::visits::{self, Counted};

/// Maximum number of items in a block. Shifting half of them costs less than the search.
const BLOCK: usize = 256;

/// Minimum free capacity for a block to take items from a neighbour.
const ROOM_MIN: usize = BLOCK / 8;

/// An item that is ordered by an immutable key.
pub(crate) trait Item {
    /// Whether the key is behind a pointer.
    const IS_INDIRECT: bool;

    fn key(&self) -> &[u8];
}

/// Sorted items with unique keys.
#[derive(Clone, Debug)]
pub(crate) struct Sorted<T> {
    /// No block is empty.
    blocks: Vec<Vec<T>>,
    /// One for each block, or none at all.
    marks: Vec<Mark>,
    len: usize,
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Self {
            blocks: Vec::new(),
            marks: Vec::new(),
            len: 0,
        }
    }
}

impl<T: Item + PartialEq> PartialEq for Sorted<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

/// A summary of a block's keys that can be searched without dereferencing them.
#[derive(Clone, Debug, Default)]
struct Mark {
    /// Greater than all keys of earlier blocks. Except in the first block, also a lower bound for this block's keys.
    from: SmallVec<u8, 32>,
    /// Length of the prefix of `from` that all keys share.
    shared: usize,
    /// The bytes of each key that follow the shared prefix.
    heads: Vec<u32>,
}

/// The first bytes of `rest`. The key with the lower head comes first; keys with equal heads may be in either order.
fn head(rest: &[u8]) -> u32 {
    match rest.first_chunk() {
        Some(first) => u32::from_be_bytes(*first),
        None => {
            let mut first = [0; 4];
            first[..rest.len()].copy_from_slice(rest);
            u32::from_be_bytes(first)
        }
    }
}

fn common(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

impl Mark {
    fn of(items: &[impl Item]) -> Self {
        let (first, last) = (items[0].key(), items[items.len() - 1].key());
        let mut mark = Self {
            from: first.into(),
            shared: common(first, last),
            heads: Vec::with_capacity(items.len()),
        };
        mark.take_heads(items);
        mark
    }

    fn take_heads(&mut self, items: &[impl Item]) {
        self.heads.clear();
        let heads = items.iter().map(|item| head(&item.key()[self.shared..]));
        self.heads.extend(heads);
    }

    fn search(&self, items: &[impl Item], key: &[u8]) -> Result<usize, usize> {
        let shared = &self.from[..self.shared];
        let Some(rest) = key.strip_prefix(shared) else {
            return Err(if key < shared { 0 } else { items.len() });
        };
        let head = head(rest);
        let start = self.heads.partition_point(|other| *other < head);
        // The keys of a session differ only near their end, so a whole block can share one head.
        let same = self.heads[start..].partition_point(|other| *other == head);
        let same = &items[start..start + same];
        let found = same.binary_search_by(|item| item.key().cmp(key));
        found.map(|at| start + at).map_err(|at| start + at)
    }

    /// Updates the mark after an item was inserted at `at`.
    fn insert(&mut self, items: &[impl Item], at: usize) {
        let key = items[at].key();
        let shared = common(&self.from[..self.shared], key);
        if shared < self.shared {
            self.shared = shared;
            self.take_heads(items);
        } else {
            self.heads.insert(at, head(&key[shared..]));
        }
    }
}

/// The position of an item, or an insertion point. Valid until the next mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    block: usize,
    at: usize,
}

impl Slot {
    pub const START: Self = Slot { block: 0, at: 0 };

    /// Returns the slot after this one.
    pub fn after(self) -> Self {
        Slot {
            at: self.at + 1,
            ..self
        }
    }
}

impl<T: Item> Sorted<T> {
    /// Builds the collection from sorted items.
    pub fn of(items: impl Iterator<Item = T>) -> Self {
        let mut items = items.peekable();
        let mut sorted = Self::default();
        // Many collections never get a second block.
        sorted.blocks.reserve_exact(1);
        while items.peek().is_some() {
            let mut block: Vec<_> = items.by_ref().take(BLOCK).collect();
            block.shrink_to_fit();
            sorted.len += block.len();
            sorted.push_block(block);
        }
        sorted
    }

    fn push_block(&mut self, block: Vec<T>) {
        if T::IS_INDIRECT {
            self.marks.push(Mark::of(&block));
        }
        self.blocks.push(block);
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the slot past the last item.
    pub fn end(&self) -> Slot {
        match self.blocks.last() {
            Some(last) => Slot {
                block: self.blocks.len() - 1,
                at: last.len(),
            },
            None => Slot::START,
        }
    }

    /// Returns the slot of the item with this key, or the insertion point as the error.
    pub fn search(&self, key: &[u8]) -> Result<Slot, Slot> {
        visits::count();
        let after = match T::IS_INDIRECT {
            true => self.marks.partition_point(|mark| mark.from[..] <= *key),
            false => self.blocks.partition_point(|b| b[0].key() <= key),
        };
        let block = after.saturating_sub(1);
        let Some(items) = self.blocks.get(block) else {
            return Err(Slot::START);
        };
        let found = match self.marks.get(block) {
            Some(mark) => mark.search(items, key),
            None => items.binary_search_by(|item| item.key().cmp(key)),
        };
        let slot = |at| Slot { block, at };
        found.map(slot).map_err(slot)
    }

    /// Returns the number of items that [`between`](Self::between) yields, without visiting them.
    pub fn count_between(&self, from: Slot, to: Slot) -> usize {
        let to = to.max(from);
        let blocks = self.blocks[from.block..to.block].iter();
        blocks.map(Vec::len).sum::<usize>() + to.at - from.at
    }

    pub fn get(&self, slot: Slot) -> &T {
        &self.blocks[slot.block][slot.at]
    }

    pub fn get_mut(&mut self, slot: Slot) -> &mut T {
        &mut self.blocks[slot.block][slot.at]
    }

    pub fn first(&self) -> Option<&T> {
        self.blocks.first()?.first()
    }

    pub fn last(&self) -> Option<&T> {
        self.blocks.last()?.last()
    }

    /// Inserts an item at the insertion point that [`search`](Self::search) returned.
    pub fn insert(&mut self, slot: Slot, item: T) {
        self.len += 1;
        let Some(block) = self.blocks.get_mut(slot.block) else {
            // Many collections never get a second block, so reserve only one.
            self.blocks.reserve_exact(1);
            self.push_block(vec![item]);
            return;
        };
        if block.len() < BLOCK {
            block.insert(slot.at, item);
            if let Some(mark) = self.marks.get_mut(slot.block) {
                mark.insert(block, slot.at);
            }
            return;
        }
        self.insert_into_full(slot, item);
    }

    /// Rebuilds the mark of a block whose items changed.
    fn mark(&mut self, number: usize) {
        if let Some(mark) = self.marks.get_mut(number) {
            *mark = Mark::of(&self.blocks[number]);
        }
    }

    /// Inserts into a full block by moving items to a neighbour or by splitting the block.
    fn insert_into_full(&mut self, Slot { block, at }: Slot, item: T) {
        let room = |block: usize| self.blocks.get(block).map_or(0, |it| BLOCK - it.len());
        let (before, after) = (block.checked_sub(1).map_or(0, room), room(block + 1));
        if after < ROOM_MIN && before >= ROOM_MIN {
            let moved = before / 2;
            let [first, second] = self.two(block - 1);
            first.extend(second.drain(..moved));
            match at.checked_sub(moved) {
                Some(at) => second.insert(at, item),
                None => first.insert(first.len() - moved + at, item),
            }
            self.mark(block - 1);
            self.mark(block);
            return;
        }
        let stay = if after >= ROOM_MIN {
            BLOCK - after / 2
        } else {
            self.blocks.insert(block + 1, Vec::new());
            if T::IS_INDIRECT {
                self.marks.insert(block + 1, Mark::default());
            }
            // Split near the end, so that blocks stay full when items arrive mostly in order.
            let is_last = at > BLOCK - ROOM_MIN && block + 2 == self.blocks.len();
            if is_last { at } else { BLOCK / 2 }
        };
        let [first, second] = self.two(block);
        second.splice(..0, first.drain(stay..));
        match at.checked_sub(stay) {
            Some(at) => second.insert(at, item),
            None => first.insert(at, item),
        }
        self.mark(block);
        self.mark(block + 1);
    }

    /// A block and the next one.
    fn two(&mut self, first: usize) -> [&mut Vec<T>; 2] {
        let two = self.blocks.get_disjoint_mut([first, first + 1]);
        two.expect("the caller checked that both blocks exist")
    }

    pub fn remove(&mut self, slot: Slot) -> T {
        let block = &mut self.blocks[slot.block];
        let item = block.remove(slot.at);
        if let Some(mark) = self.marks.get_mut(slot.block) {
            mark.heads.remove(slot.at);
        }
        self.len -= 1;
        if block.len() < BLOCK / 4 {
            self.join(slot.block);
        }
        item
    }

    /// Merges a sparse block with a neighbour if together they fill at most half a block.
    fn join(&mut self, number: usize) {
        let len = self.blocks[number].len();
        let fits = |other: Option<&Vec<T>>| other.is_some_and(|b| b.len() + len <= BLOCK / 2);
        if len == 0 {
            self.take_block(number);
        } else if fits(self.blocks.get(number + 1)) {
            let next = self.take_block(number + 1);
            self.blocks[number].extend(next);
            self.mark(number);
        } else if number > 0 && fits(self.blocks.get(number - 1)) {
            let block = self.take_block(number);
            self.blocks[number - 1].extend(block);
            self.mark(number - 1);
        } else if len < self.blocks[number].capacity() / 4 {
            self.blocks[number].shrink_to(len * 2);
        }
    }

    fn take_block(&mut self, number: usize) -> Vec<T> {
        if T::IS_INDIRECT {
            self.marks.remove(number);
        }
        self.blocks.remove(number)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.blocks.iter().flatten().counted()
    }

    /// Iterates over the items in `from..to`.
    pub fn between(&self, from: Slot, to: Slot) -> impl DoubleEndedIterator<Item = &T> {
        let to = to.max(from);
        let blocks = self.blocks.get(from.block..=to.block).unwrap_or_default();
        let last = to.block - from.block;
        blocks.iter().enumerate().flat_map(move |(number, block)| {
            let start = if number == 0 { from.at } else { 0 };
            let end = if number == last { to.at } else { block.len() };
            block[start..end].iter().counted()
        })
    }

    /// Iterates over the items starting at `from`.
    pub fn iter_mut_from(&mut self, from: Slot) -> impl Iterator<Item = &mut T> {
        let blocks = self.blocks.get_mut(from.block..).unwrap_or_default();
        blocks
            .iter_mut()
            .enumerate()
            .flat_map(move |(number, block)| {
                let start = if number == 0 { from.at } else { 0 };
                block[start..].iter_mut().counted()
            })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// A key alone.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Key<const IS_INDIRECT: bool>(Vec<u8>);

    impl<const IS_INDIRECT: bool> Item for Key<IS_INDIRECT> {
        const IS_INDIRECT: bool = IS_INDIRECT;

        fn key(&self) -> &[u8] {
            &self.0
        }
    }

    /// Keys that sort like their numbers.
    fn in_order<const IS_INDIRECT: bool>(number: u32) -> Key<IS_INDIRECT> {
        Key(format!("some/{number:07}").into())
    }

    /// Keys in scrambled order and of varying length, some of them prefixes of others.
    fn mixed<const IS_INDIRECT: bool>(number: u32) -> Key<IS_INDIRECT> {
        let digits = [b"\0", b"a", b"/", b"\xff"];
        let digits = (0..7).map(|slot| digits[(number >> (2 * slot)) as usize % 4]);
        let digits: Vec<u8> = digits.flatten().copied().collect();
        Key([
            &[b'p'; 40][..number as usize % 3 * 20],
            &digits[..number as usize % 8],
        ]
        .concat())
    }

    /// Compares each range with a `BTreeSet`, from both ends.
    fn check<const IS_INDIRECT: bool>(
        sorted: &Sorted<Key<IS_INDIRECT>>,
        set: &BTreeSet<Key<IS_INDIRECT>>,
        ends: impl Iterator<Item = [Key<IS_INDIRECT>; 2]>,
    ) {
        assert!(sorted.iter().eq(set));
        assert_eq!(sorted.len(), set.len());
        assert_eq!((sorted.first(), sorted.last()), (set.first(), set.last()));
        assert!(
            sorted
                .blocks
                .iter()
                .all(|block| (1..=BLOCK).contains(&block.len()))
        );
        let slot = |bound: &Key<IS_INDIRECT>| match sorted.search(&bound.0) {
            Ok(slot) | Err(slot) => slot,
        };
        for mut ends in ends {
            ends.sort();
            let [from, to] = ends;
            let count = sorted.count_between(slot(&from), slot(&to));
            assert_eq!(count, set.range(&from..&to).count());
            let found = sorted.between(slot(&from), slot(&to));
            assert!(found.eq(set.range(&from..&to)), "{from:?}..{to:?}");
            let found = sorted.between(slot(&from), slot(&to)).rev();
            assert!(found.eq(set.range(&from..&to).rev()), "{from:?}..{to:?}");
            assert_eq!(sorted.between(slot(&to), slot(&from)).count(), 0);
        }
    }

    fn compare_with_a_set<const IS_INDIRECT: bool>(seed: u64, key: fn(u32) -> Key<IS_INDIRECT>) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut set: BTreeSet<_> = (0..rng.random_range(0..3000)).map(key).collect();
        let mut sorted = Sorted::of(set.iter().cloned());
        for phase in 0..12 {
            let grows = if phase % 3 == 2 { 0.1 } else { 0.9 };
            // Ascending, descending or random order.
            let start: u32 = rng.random_range(0..9_000);
            for n in 0..1000 {
                let item = key(match phase % 4 {
                    0 => start + n,
                    1 => start + 1000 - n,
                    _ => rng.random_range(0..10_000),
                });
                let found = sorted.search(&item.0);
                assert_eq!(found.is_ok(), set.contains(&item));
                match found {
                    Ok(slot) if !rng.random_bool(grows) => {
                        assert_eq!(sorted.remove(slot), item);
                        set.remove(&item);
                    }
                    Err(slot) if rng.random_bool(grows) => {
                        sorted.insert(slot, item.clone());
                        set.insert(item);
                    }
                    _ => {}
                }
            }
            let ends = (0..5).map(|_| [(); 2].map(|()| key(rng.random_range(0..12_000))));
            check(&sorted, &set, ends);
        }
        for item in set {
            let slot = sorted.search(&item.0).expect("it is there");
            sorted.remove(slot);
        }
        assert!(sorted.is_empty() && sorted.blocks.is_empty() && sorted.marks.is_empty());
    }

    #[test]
    fn sorted_behaves_like_a_set() {
        for seed in 0..15 {
            compare_with_a_set::<true>(seed, in_order);
            compare_with_a_set::<true>(seed, mixed);
            compare_with_a_set::<false>(seed, mixed);
        }
    }

    /// How full blocks are on average.
    fn fill(items: impl Iterator<Item = u32>) -> f64 {
        let mut sorted = Sorted::default();
        for item in items.map(|item| Key::<true>(item.to_be_bytes().into())) {
            if let Err(slot) = sorted.search(&item.0) {
                sorted.insert(slot, item);
            }
        }
        sorted.len() as f64 / (sorted.blocks.len() * BLOCK) as f64
    }

    #[test]
    fn blocks_stay_full_for_any_insertion_order() {
        assert!(fill(0..100_000) > 0.99);
        // Several writers, none of them far ahead.
        assert!(fill((0..100_000).map(|n| n ^ 0b111)) > 0.9);
        assert!(fill((0..100_000).map(|n| n ^ 0b11_1000_0000)) > 0.8);
        let mut rng = StdRng::seed_from_u64(1);
        assert!(fill((0..100_000).map(|_| rng.random())) > 0.8);
        assert!(fill((0..100_000).rev()) > 0.5);
    }
}
