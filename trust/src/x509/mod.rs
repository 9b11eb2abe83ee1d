//! Certificate path validation with the rules of Go's `crypto/x509`, which etcd uses.
//!
//! webpki cannot be configured to apply them. It rejects a trusted certificate that is presented directly, a leaf with
//! `CA:TRUE`, version 1, critical policies and short wildcards. It accepts an issuer without `keyCertSign`, and ignores a root's
//! dates, basic constraints and extended key usage. Here, x509-parser decodes the certificates, `grammar` rejects the
//! encodings that Go rejects, and the crypto provider verifies the signatures.

mod certificate;
pub(crate) mod der;
mod distrusted;
mod grammar;
mod key;
mod name_constraints;
mod names;
mod path;
mod policies;
mod signature;
mod subject;

pub use certificate::Certificate;
pub(crate) use key::public_key;
pub(crate) use path::{Purpose, Roots, verify};
pub(crate) use signature::verify_signature;
