//! Checks that each task ran exactly once and that all contenders got its result.

use std::collections::BTreeMap;

/// What a contender says of some work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word {
    /// It did it.
    Did,
    /// It was given this result, its own or that of another.
    Got(String),
}

/// An error if work was done never or more than once, or if contenders were given different results of it.
///
/// # Errors
/// The work, and what was said of it.
pub fn are_done_once(said: &[(i64, Word)]) -> Result<(), String> {
    let mut works: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (work, word) in said {
        works.entry(work).or_default().push(word);
    }
    for (work, words) in works {
        let times = words.iter().filter(|word| ***word == Word::Did).count();
        let mut results: Vec<_> = words.iter().filter(|word| ***word != Word::Did).collect();
        results.dedup();
        if times != 1 || results.len() != 1 {
            return Err(format!("work {work} was done {times} times: {results:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn got(result: &str) -> Word {
        Word::Got(result.to_owned())
    }

    #[test]
    fn work_that_one_did_for_all_is_right() {
        let said = [(1, Word::Did), (1, got("a")), (1, got("a"))];
        assert_eq!(are_done_once(&said), Ok(()));
    }

    #[test]
    fn work_that_two_did_is_found() {
        let said = [(1, Word::Did), (1, got("a")), (1, Word::Did)];
        assert!(are_done_once(&said).is_err());
    }

    #[test]
    fn two_results_of_the_same_work_are_found() {
        let said = [(1, Word::Did), (1, got("a")), (1, got("b"))];
        assert!(are_done_once(&said).is_err());
    }
}
