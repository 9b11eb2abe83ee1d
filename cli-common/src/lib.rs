//! Input and output code of `batond`, `batonctl` and `baton-recipes`. It promises no stable API.

pub mod bounded;
pub mod built;
pub mod certificate_host;
pub mod endpoints;
pub mod env_file;
pub mod go_syntax;
pub mod sanitize;
pub mod session_id;
pub mod size;
pub mod text;
pub mod variables;
