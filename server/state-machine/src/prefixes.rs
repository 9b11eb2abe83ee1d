//! Prefix lookups in an ordered map.

use std::collections::BTreeMap;
use std::iter;
use std::ops::Bound;

use bytes::Bytes;

/// Returns the entries of `map` whose keys are prefixes of `key`, longest first.
pub(crate) fn prefixes_of<'a, V>(
    map: &'a BTreeMap<Bytes, V>,
    key: &[u8],
) -> impl Iterator<Item = (&'a Bytes, &'a V)> {
    let mut left = Some(key.len());
    iter::from_fn(move || {
        loop {
            // Each candidate is the last entry at or below the remaining part of the key.
            let below = (Bound::Unbounded, Bound::Included(&key[..left?]));
            let last = map.range::<[u8], _>(below).next_back()?;
            let shared = last.0.iter().zip(key).take_while(|(a, b)| a == b).count();
            if shared == last.0.len() {
                left = shared.checked_sub(1);
                return Some(last);
            }
            left = Some(shared);
        }
    })
}
