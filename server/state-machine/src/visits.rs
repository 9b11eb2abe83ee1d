//! A count of the index entries and rows that this thread has visited, by which the simulation
//! finds scans. Only the feature `sim` counts, so a release build has no such code.

#[cfg(feature = "sim")]
thread_local! {
    static VISITS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Returns the number of this thread's visits so far.
#[cfg(feature = "sim")]
pub fn total() -> u64 {
    VISITS.get()
}

/// Counts one visit.
#[inline]
pub(crate) fn count() {
    #[cfg(feature = "sim")]
    VISITS.set(VISITS.get() + 1);
}

#[cfg(feature = "sim")]
pub(crate) type Counting<I> = std::iter::Inspect<I, fn(&<I as Iterator>::Item)>;
#[cfg(not(feature = "sim"))]
pub(crate) type Counting<I> = I;

/// Extends the iterators over collections that grow with the state.
pub trait Counted: Iterator + Sized {
    /// Counts each item as a visit.
    #[inline]
    fn counted(self) -> Counting<Self> {
        cfg_select! {
            feature = "sim" => self.inspect(|_| count()),
            _ => self,
        }
    }
}

impl<I: Iterator> Counted for I {}
