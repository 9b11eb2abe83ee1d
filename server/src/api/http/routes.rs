//! The routing table for plain HTTP. `tests/e2e/route_permissions.rs` requires an entry for every route in it.

use super::Paths::{self, Client, Monitoring, Peer};
use super::health::Check;

/// Path prefixes that other modules serve on the client port.
pub const MOUNTS: [&str; 6] = ["/v1/", "/v3/", "/v3alpha/", "/v3beta/", "/v2/", "/ui"];
/// The mounts of the gRPC gateway.
pub const RPC_MOUNTS: &[&str] = MOUNTS.as_slice().split_at(4).0;

/// Whether `path` is under one of the gateway's mounts.
pub fn is_rpc_path(path: &str) -> bool {
    RPC_MOUNTS.iter().any(|prefix| path.starts_with(prefix))
}

pub(super) fn is_health_check(path: &str) -> bool {
    matches!(
        Page::find(Client, path),
        Some(Page::Health | Page::Checks(_))
    )
}

/// A page that this module serves itself.
#[derive(Clone, Copy, Debug)]
pub(super) enum Page {
    Version,
    Vars,
    StateHashes,
    #[cfg(feature = "chaos")]
    ChaosPoints,
    Members,
    Health,
    Checks(&'static [Check]),
    Metrics,
}

/// Each path, the listeners that serve it, and its page.
const PAGES: &[(&str, &[Paths], Page)] = &[
    ("/version", &[Client, Peer], Page::Version),
    ("/debug/vars", &[Client], Page::Vars),
    ("/debug/state-hashes", &[Client], Page::StateHashes),
    #[cfg(feature = "chaos")]
    ("/debug/chaos/points", &[Client], Page::ChaosPoints),
    ("/members", &[Peer], Page::Members),
    ("/health", &[Client, Monitoring], Page::Health),
    ("/livez", &[Client, Monitoring], Page::Checks(Check::LIVEZ)),
    (
        "/readyz",
        &[Client, Monitoring],
        Page::Checks(Check::READYZ),
    ),
    ("/metrics", &[Client, Monitoring], Page::Metrics),
];

fn pages(listener: Paths) -> impl Iterator<Item = (&'static str, Page)> {
    let served = PAGES
        .iter()
        .filter(move |(_, on, _)| on.contains(&listener));
    served.map(|(path, _, page)| (*path, *page))
}

/// Returns the paths that a listener serves outside [`MOUNTS`].
pub fn page_paths(listener: Paths) -> impl Iterator<Item = &'static str> {
    pages(listener).map(|(path, _)| path)
}

impl Page {
    pub(super) fn find(listener: Paths, path: &str) -> Option<Self> {
        pages(listener).find_map(|(start, page)| match (path.strip_prefix(start)?, page) {
            ("", page) => Some(page),
            // `/livez/<check>` and `/readyz/<check>` run a single check.
            (rest, Self::Checks(checks)) => {
                let name = rest.strip_prefix('/')?;
                let at = checks.iter().position(|check| check.name() == name)?;
                Some(Self::Checks(&checks[at..=at]))
            }
            _ => None,
        })
    }
}
