//! Checks that each task ran exactly once and that all contenders got its result.

use std::collections::BTreeMap;

/// A contender's report about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word {
    /// The contender ran the task.
    Did,
    /// The contender received this result, its own or another contender's.
    Got(String),
}

/// Checks that each task ran exactly once and that all contenders got the same result.
///
/// # Errors
/// Names the task and the reports about it.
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
            return Err(format!("task {work} ran {times} times: {results:?}"));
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
    fn accepts_single_execution() {
        let said = [(1, Word::Did), (1, got("a")), (1, got("a"))];
        assert_eq!(are_done_once(&said), Ok(()));
    }

    #[test]
    fn detects_duplicate_execution() {
        let said = [(1, Word::Did), (1, got("a")), (1, Word::Did)];
        assert!(are_done_once(&said).is_err());
    }

    #[test]
    fn detects_conflicting_results() {
        let said = [(1, Word::Did), (1, got("a")), (1, got("b"))];
        assert!(are_done_once(&said).is_err());
    }
}
