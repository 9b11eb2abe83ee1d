//! Name constraints (RFC 5280, section 4.2.1.10). As in Go, they apply only to subject alternative names.

use std::net::IpAddr;

use x509_parser::extensions::{self, GeneralName, GeneralSubtree};

use super::names::{Names, address, check_unmapped, host_and_port, is_domain, is_undecodable};

/// The names that a CA's descendants may have.
#[derive(Debug)]
pub(super) struct NameConstraints<'a> {
    permitted: Subtrees<'a>,
    excluded: Subtrees<'a>,
    /// Whether a constraint is on a type of name that is not checked, such as a directory name.
    pub(super) has_unknown_type: bool,
}

#[derive(Debug, Default)]
struct Subtrees<'a> {
    dns: Vec<&'a str>,
    /// Addresses, each followed by its mask.
    networks: Vec<&'a [u8]>,
    /// Mailboxes and domains.
    emails: Vec<&'a str>,
    /// Domains.
    uris: Vec<&'a str>,
    has_unknown_type: bool,
}

impl<'a> Subtrees<'a> {
    fn parse(listed: &[GeneralSubtree<'a>]) -> Result<Self, String> {
        let is_suffix =
            |name: &str| name != "." && is_domain(name.strip_prefix('.').unwrap_or(name));
        let mut subtrees = Self::default();
        for subtree in listed {
            let is_valid = match subtree.base {
                GeneralName::DNSName(name) => {
                    subtrees.dns.push(name);
                    is_suffix(name)
                }
                GeneralName::IPAddress(network) => {
                    subtrees.networks.push(network);
                    let (base, mask) = network.split_at(network.len() / 2);
                    address(base).map_or(Ok(()), check_unmapped)?;
                    matches!(network.len(), 8 | 32) && is_prefix_mask(mask)
                }
                GeneralName::RFC822Name(name) => {
                    subtrees.emails.push(name);
                    if name.contains('@') && mailbox(name).is_none() {
                        return Err(format!("has the invalid email address {name:?}"));
                    }
                    name.contains('@') || is_suffix(name)
                }
                GeneralName::URI(name) => {
                    subtrees.uris.push(name);
                    is_suffix(name) && name.parse::<IpAddr>().is_err()
                }
                ref name => {
                    subtrees.has_unknown_type = true;
                    !is_undecodable(name)
                }
            };
            if !is_valid {
                return Err("has an invalid constraint".to_owned());
            }
        }
        Ok(subtrees)
    }
}

impl<'a> NameConstraints<'a> {
    pub(super) fn parse(listed: &extensions::NameConstraints<'a>) -> Result<Self, String> {
        let permitted = listed.permitted_subtrees.as_deref().unwrap_or_default();
        let excluded = listed.excluded_subtrees.as_deref().unwrap_or_default();
        if permitted.is_empty() && excluded.is_empty() {
            return Err("is empty".to_owned());
        }
        let (permitted, excluded) = (Subtrees::parse(permitted)?, Subtrees::parse(excluded)?);
        Ok(Self {
            has_unknown_type: permitted.has_unknown_type || excluded.has_unknown_type,
            permitted,
            excluded,
        })
    }

    /// Returns the first of `names` that is not allowed. A name that cannot be parsed is never allowed.
    pub(super) fn violation(&self, names: &Names<'_>) -> Option<String> {
        let (permitted, excluded) = (&self.permitted, &self.excluded);
        let address = names.addresses.iter().find(|address| {
            let contains = |network: &[u8]| is_in_network(**address, network);
            !allows(&permitted.networks, &excluded.networks, contains)
        });
        let dns = names
            .dns
            .iter()
            .find(|name| !is_domain(name) || !allows_domain(&permitted.dns, &excluded.dns, name));
        let uri = names.uris.iter().find(|uri| {
            !uri_domain(uri).is_some_and(|it| allows_domain(&permitted.uris, &excluded.uris, it))
        });
        let email = names.emails.iter().find(|email| {
            !mailbox(email).is_some_and(|(local, domain)| {
                let contains = |constraint: &str| match mailbox(constraint) {
                    Some(exact) => exact.0 == local && exact.1.eq_ignore_ascii_case(domain),
                    None => is_in_domain(domain, constraint),
                };
                allows(&permitted.emails, &excluded.emails, contains)
            })
        });
        let name = dns.or(uri).or(email).map(ToString::to_string);
        name.or_else(|| address.map(ToString::to_string))
    }
}

/// A CA that permits no name of some type does not restrict that type.
fn allows<T: Copy>(permitted: &[T], excluded: &[T], contains: impl Fn(T) -> bool) -> bool {
    let is_in = |subtrees: &[T]| subtrees.iter().any(|subtree| contains(*subtree));
    (permitted.is_empty() || is_in(permitted)) && !is_in(excluded)
}

fn allows_domain(permitted: &[&str], excluded: &[&str], name: &str) -> bool {
    // `*.example.com` would be valid for an excluded `db.example.com`.
    let is_covered = |excluded: &&str| match (name.split_once('.'), excluded.split_once('.')) {
        (Some((first, parent)), Some((_, other))) => {
            first.starts_with('*') && parent.eq_ignore_ascii_case(other)
        }
        _ => false,
    };
    allows(permitted, excluded, |domain| is_in_domain(name, domain))
        && !excluded.iter().any(is_covered)
}

/// A `domain` with a leading dot contains only its subdomains, and an empty one contains every name.
fn is_in_domain(name: &str, domain: &str) -> bool {
    let start = name.len().checked_sub(domain.len());
    let Some((labels, suffix)) = start.and_then(|start| name.split_at_checked(start)) else {
        return false;
    };
    let is_at_label = labels.is_empty() || labels.ends_with('.') || domain.starts_with('.');
    domain.is_empty() || is_at_label && suffix.eq_ignore_ascii_case(domain)
}

fn is_in_network(address: IpAddr, network: &[u8]) -> bool {
    let address = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (base, mask) = network.split_at(network.len() / 2);
    address.len() == base.len() && (0..base.len()).all(|i| (address[i] ^ base[i]) & mask[i] == 0)
}

fn is_prefix_mask(mask: &[u8]) -> bool {
    let bits = mask
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
    bits.skip_while(|bit| *bit == 1).all(|bit| bit == 0)
}

/// Splits an email address into its local part and domain. Quoted local parts are not supported.
fn mailbox(email: &str) -> Option<(&str, &str)> {
    let (local, domain) = email.split_once('@')?;
    let is_special = |it: char| "\"(),:;<>[\\]".contains(it);
    let is_valid = !local.is_empty() && is_domain(local) && !local.contains(is_special);
    (is_valid && is_domain(domain) && !domain.contains('@')).then_some((local, domain))
}

/// Returns a URI's host, unless that is missing or an IP address.
fn uri_domain(uri: &str) -> Option<&str> {
    let host = host_and_port(uri);
    let host = host.rsplit_once(':').map_or(host, |(host, _port)| host);
    let is_name = !host.contains(['[', ':']) && host.parse::<IpAddr>().is_err();
    (is_name && !host.is_empty() && is_domain(host)).then_some(host)
}
