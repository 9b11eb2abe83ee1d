//! TLS endpoints for tests. The tests of `batond`'s listeners compile this file too.

use std::path::PathBuf;
use std::sync::Arc;

use baton_test_cluster::certificates::{Authority, Identity};

use super::Tls;
use super::config::{self, Action, Config};

/// Loads a configuration from flags.
pub(super) fn configured(flags: &[String]) -> Config {
    match config::load(flags, &[]).unwrap() {
        Action::Serve(config) => *config,
        other => panic!("{other:?}"),
    }
}

pub(super) fn flag(name: &str, path: impl Into<PathBuf>) -> String {
    format!("--{name}={}", path.into().display())
}

/// Returns a server that presents `identity` and requires client certificates from `authority`. `more` adds flags.
pub(super) fn server(authority: &Authority, identity: &Identity, more: &[String]) -> Arc<Tls> {
    let own = [
        "--listen-client-urls=https://127.0.0.1:1".to_owned(),
        "--advertise-client-urls=https://127.0.0.1:1".to_owned(),
        flag("cert-file", &identity.certificate),
        flag("key-file", &identity.key),
        flag("trusted-ca-file", authority.certificate()),
        "--client-cert-auth".to_owned(),
    ];
    let config = configured(&[&own, more].concat());
    Tls::load(&config.client_tls.unwrap()).unwrap()
}

/// Returns a client that presents `identity` and trusts `authority`.
pub(super) fn caller(authority: &Authority, identity: &Identity) -> Arc<Tls> {
    let config = configured(&[
        flag("peer-cert-file", &identity.certificate),
        flag("peer-key-file", &identity.key),
        flag("peer-trusted-ca-file", authority.certificate()),
    ]);
    Tls::load(&config.peer_tls.unwrap()).unwrap()
}
