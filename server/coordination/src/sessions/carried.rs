//! The releases that an acquisition carries.
