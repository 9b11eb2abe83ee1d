#![doc = include_str!("../README.md")]
//!
//! # Contents
//! [`Trusted`] verifies a peer against a set of [`Authorities`], to which callers can add
//! [further conditions](Authorities::only). [`Anyone`] accepts any server. [`provider`] supplies the algorithms. [`pem`] and
//! [`shown`] load a certificate with its private key. [`describe`] words a handshake error.
//! [`dns`] resolves the name of a peer.

#[cfg(feature = "__tls")]
mod authorities;
#[cfg(feature = "__tls")]
mod credential;
pub mod dns;
#[cfg(feature = "__tls")]
mod error;
#[cfg(all(feature = "__tls", any(test, fuzzing)))]
pub mod fuzz;
#[cfg(feature = "__tls")]
pub mod pem;
#[cfg(feature = "__tls")]
mod provider;
#[cfg(test)]
mod tests;
#[cfg(feature = "__tls")]
mod verifier;
#[cfg(feature = "__tls")]
mod x509;

#[cfg(feature = "__tls")]
pub use self::{
    authorities::Authorities,
    credential::shown,
    error::describe,
    provider::provider,
    verifier::{Anyone, Trusted},
    x509::Certificate,
};
