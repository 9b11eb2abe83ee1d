//! Subject alternative names, and host name matching as in Go's `VerifyHostname`.

use std::net::{IpAddr, Ipv6Addr};

use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::GeneralName;

/// The subject alternative names of the four types that Go understands.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Names<'a> {
    pub(super) dns: Vec<&'a str>,
    pub(super) addresses: Vec<IpAddr>,
    pub(super) emails: Vec<&'a str>,
    pub(super) uris: Vec<&'a str>,
}

impl<'a> Names<'a> {
    pub(super) fn parse(listed: &[GeneralName<'a>]) -> Result<Self, String> {
        const INVALID: &str = "has an invalid name";
        let ascii = |name: &'a str| name.is_ascii().then_some(name).ok_or(INVALID);
        let mut names = Self::default();
        for name in listed {
            match name {
                GeneralName::DNSName(name) => names.dns.push(ascii(name)?),
                GeneralName::RFC822Name(name) => names.emails.push(ascii(name)?),
                GeneralName::URI(uri) if !is_uri(uri) => return Err(INVALID.to_owned()),
                GeneralName::URI(uri) => names.uris.push(ascii(uri)?),
                GeneralName::IPAddress(bytes) => {
                    let address = address(bytes).ok_or(INVALID)?;
                    check_unmapped(address)?;
                    names.addresses.push(address);
                }
                name if is_undecodable(name) => return Err(INVALID.to_owned()),
                _ => {}
            }
        }
        Ok(names)
    }

    /// Returns whether a name matches `host`, a host name or IP address.
    pub(super) fn matches(&self, host: &str) -> bool {
        match host_address(host) {
            Some(address) => self.addresses.contains(&address.to_canonical()),
            None => self.dns.iter().any(|name| name_matches(name, host)),
        }
    }

    /// Returns the host names and IP addresses, for error messages.
    pub(super) fn hosts(&self) -> Vec<String> {
        let names = self.dns.iter().map(ToString::to_string);
        let addresses = self.addresses.iter().map(ToString::to_string);
        names.chain(addresses).collect()
    }
}

/// Returns whether x509-parser could not decode an email address, DNS name, URI or IP address.
pub(super) fn is_undecodable(name: &GeneralName<'_>) -> bool {
    matches!(name, GeneralName::Invalid(Tag(1 | 2 | 6 | 7), _))
}

/// Rejects an IPv4-mapped address, which identifies an IPv4 host but evades IPv4 name constraints.
pub(super) fn check_unmapped(address: IpAddr) -> Result<(), String> {
    match address.to_canonical() {
        plain if plain == address => Ok(()),
        plain => Err(format!(
            "has the IPv4-mapped address {address}: reissue the certificate with {plain}"
        )),
    }
}

/// Parses a host that is an IP address, ignoring brackets and an IPv6 zone such as `%eth0`.
fn host_address(host: &str) -> Option<IpAddr> {
    let unbracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let host = unbracketed.unwrap_or(host);
    match host.split_once('%') {
        None => host.parse().ok(),
        Some((_, "")) => None,
        Some((address, _zone)) => address.parse().ok().map(IpAddr::V6),
    }
}

pub(super) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
    v4.or(v6).ok()
}

/// A wildcard stands for exactly one label, the first. If either side is not a valid host name, only equal strings match.
fn name_matches(name: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    let wildcard = name.strip_prefix("*.");
    if !is_host_name(relative) || !is_host_name(wildcard.unwrap_or(name)) {
        return !relative.is_empty() && name.eq_ignore_ascii_case(host);
    }
    match (wildcard, relative.split_once('.')) {
        (Some(parent), Some((_, of_host))) => parent.eq_ignore_ascii_case(of_host),
        (Some(_), None) => false,
        (None, _) => name.eq_ignore_ascii_case(relative),
    }
}

fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed)
    })
}

/// Returns whether `name` is empty or consists of non-empty labels of printable characters.
pub(super) fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|it| it.is_ascii_graphic());
    name.is_empty() || name.split('.').all(is_label)
}

/// Rejects the URIs that Go's `url.Parse` rejects, and those whose host is not a valid domain.
fn is_uri(uri: &str) -> bool {
    let first_segment = uri.split(['/', '?', '#']).next().unwrap_or_default();
    let has_valid_scheme = first_segment.split_once(':').is_none_or(|(scheme, _)| {
        scheme.starts_with(|it: char| it.is_ascii_alphabetic()) && scheme.chars().all(is_in_scheme)
    });
    let (user, host) = authority(uri);
    let is_in_user = |it: char| it.is_ascii_alphanumeric() || "-._:~!$&'()*+,;=%@".contains(it);
    // Go decodes neither the query nor an opaque part, as in `urn:a`.
    let (rest, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    let before_query = rest.split('?').next().unwrap_or_default();
    let is_opaque = first_segment
        .split_once(':')
        .is_some_and(|(_, rest)| !rest.is_empty());
    has_valid_scheme
        && !uri.contains(|it: char| it.is_ascii_control())
        && user.chars().all(is_in_user)
        && is_domain(host)
        && is_host_and_port(host)
        && (is_opaque || has_valid_escapes(before_query))
        && has_valid_escapes(fragment)
}

fn is_host_and_port(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some(parts) if !text.ends_with(']') => parts,
        _ => (text, ""),
    };
    let is_name = |name: &str| !name.contains([':', '[', '%', '\\', '^', '`', '{', '|', '}']);
    let is_ipv6 = |address: &str| address.parse::<Ipv6Addr>().is_ok();
    let is_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(literal) => match literal.split_once("%25") {
            Some((address, zone)) => is_ipv6(address) && !zone.is_empty() && is_name(zone),
            None => is_ipv6(literal),
        },
        None => is_name(host),
    };
    is_host && port.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether two hexadecimal digits follow every `%`.
fn has_valid_escapes(text: &str) -> bool {
    let mut escapes = text.split('%').skip(1);
    escapes.all(|rest| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2)
}

fn is_in_scheme(character: char) -> bool {
    character.is_ascii_alphanumeric() || "+-.".contains(character)
}

/// Returns the authority of a URI without its user information, or an empty string if it has none.
pub(super) fn host_and_port(uri: &str) -> &str {
    authority(uri).1
}

/// Splits the authority of a URI into the user information, and the host with its port.
fn authority(uri: &str) -> (&str, &str) {
    let rest = uri.trim_start_matches(is_in_scheme).strip_prefix("://");
    let rest = rest.or_else(|| uri.strip_prefix("//")).unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rsplit_once('@').unwrap_or(("", authority))
}
