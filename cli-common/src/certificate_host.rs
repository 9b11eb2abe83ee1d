//! The form in which a generated certificate names a host.

use std::net::IpAddr;

/// Returns `host`, with an IPv4-mapped address replaced by the IPv4 address. A certificate with
/// the mapped form is invalid, and the plain form matches both.
pub fn unmapped(host: &str) -> String {
    host.parse::<IpAddr>()
        .map_or_else(|_| host.to_owned(), |it| it.to_canonical().to_string())
}
