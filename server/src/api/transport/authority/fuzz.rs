//! Fuzz invariants of the `:authority` repair, checked by unit tests on a few inputs and by the targets in `tools/fuzz/` on
//! many.

use bytes::BytesMut;
use http::uri::Authority;

use super::{Repairer, repair_authority};

/// Checks that the repair is idempotent and independent of how the input is chunked.
pub fn connection(input: &[u8]) {
    let output = repaired(input, || usize::MAX);
    assert_eq!(repaired(input, || 1), output);
    assert_eq!(repaired(&output, || 100), output);
    // The shortest Huffman codes have five bits, and a decoded value may need an extra frame.
    assert!(output.len() <= 2 * input.len());
}

/// Checks that a replacement is a valid authority of the same length as the original.
pub fn authority(given: &[u8]) {
    if let Some(repaired) = repair_authority(given) {
        assert_eq!(repaired.len(), given.len());
        assert!(Authority::try_from(&repaired[..]).is_ok(), "{repaired:?}");
    }
}

/// Feeds `input` to a repairer in chunks of the sizes that `size` returns, then flushes it.
pub(super) fn repaired(input: &[u8], mut size: impl FnMut() -> usize) -> Vec<u8> {
    let mut repairer = Repairer::default();
    let mut output = BytesMut::new();
    let mut rest = input;
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(size().min(rest.len()));
        repairer.pass(piece, &mut output);
        rest = after;
    }
    repairer.pass_through(&mut output);
    output.to_vec()
}
