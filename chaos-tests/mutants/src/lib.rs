//! Mutants: deliberate server bugs that prove that the tests and checkers detect real ones.
//!
//! The product's source has none. The files in `patches/` add them all to a copy of the server,
//! and this crate selects one at run time. See `README.md`.

mod catalog;
mod defects;

use std::str::FromStr;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;

pub use catalog::Mutant;
pub use defects::{free_groups, lease_time};

/// Whether the server in this build has the mutants.
pub const ARE_APPLIED: bool = cfg!(feature = "applied");

/// The [ID](Mutant::id) of the active mutant, or 0 for none.
static ACTIVE: AtomicU8 = AtomicU8::new(0);

/// Returns whether a mutant is active. `once` also deactivates it.
#[macro_export]
macro_rules! mutant {
    (once $variant:ident) => {
        $crate::Mutant::$variant.take()
    };
    ($variant:ident) => {
        $crate::Mutant::$variant.is_active()
    };
}

impl Mutant {
    fn id(self) -> u8 {
        self as u8 + 1
    }

    /// Whether the mutant is active.
    pub fn is_active(self) -> bool {
        ACTIVE.load(Relaxed) == self.id()
    }

    /// Deactivates the mutant, and returns whether it was active.
    pub fn take(self) -> bool {
        ACTIVE
            .compare_exchange(self.id(), 0, Relaxed, Relaxed)
            .is_ok()
    }
}

impl FromStr for Mutant {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let mutant = Self::ALL.iter().find(|mutant| mutant.name() == name);
        mutant
            .copied()
            .ok_or_else(|| format!("unknown mutant {name:?}"))
    }
}

/// Activates a mutant for the whole process, replacing the previous one.
pub fn activate(mutant: Option<Mutant>) {
    ACTIVE.store(mutant.map_or(0, Mutant::id), Relaxed);
}

/// Returns a JSON document with every mutant, what it breaks, and whether it is active.
pub fn report() -> String {
    let mutants = Mutant::ALL.iter().map(|mutant| {
        json!({ "name": mutant.name(), "about": mutant.about(), "in_effect": mutant.is_active() })
    });
    json!({ "mutants": Vec::from_iter(mutants) }).to_string()
}
