//! Command-line code that `batond` and `batonctl` share. It promises no stable API.

pub mod bounded;
pub mod built;
pub mod go_syntax;
pub mod sanitize;
