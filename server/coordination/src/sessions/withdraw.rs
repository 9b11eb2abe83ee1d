//! Decides a `no_wait` call for a hold that was not granted at its creation.
