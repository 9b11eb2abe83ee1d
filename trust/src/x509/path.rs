//! Builds a chain from a peer's certificate to a trusted root, and checks it as Go's `Certificate.Verify` does.

use std::time::Duration;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::signature::{self, Algorithm};
use super::{Certificate, distrusted, key, policies};
use crate::error::rejected;

/// Maximum number of candidate issuers per verification, which bounds the work that a peer can cause. Same as in Go.
const CANDIDATES_MAX: u32 = 100;

/// The role in which a peer presents its certificate.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// The server with this name.
    Server(&'a ServerName<'a>),
    Client,
}

/// The trusted certificates.
pub(crate) trait Roots {
    /// Returns the certificates whose subject has this DER encoding.
    fn with_subject(&self, subject: &[u8]) -> Vec<Certificate<'_>>;
}

/// Verifies that `presented` is one of `roots`, or chains to one through any of `others`.
pub(crate) fn verify(
    presented: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    roots: &dyn Roots,
    purpose: Purpose<'_>,
    now: UnixTime,
    algorithms: &[Algorithm],
) -> Result<(), CertificateError> {
    let leaf = Certificate::parse(presented)?;
    let intermediates = others.iter().map(Certificate::parse);
    let intermediates = intermediates.collect::<Result<Vec<_>, _>>()?;
    leaf.check_key()?;
    // Go rejects a malformed key even in a certificate that the chain does not need.
    for intermediate in &intermediates {
        key::check_encoding(intermediate.parsed.public_key())?;
    }
    check_extensions(&leaf)?;
    check_dates(&leaf, now)?;
    let mut search = Search {
        roots,
        intermediates: &intermediates,
        purpose,
        now,
        algorithms,
        candidates_left: CANDIDATES_MAX,
    };
    let namesakes = roots.with_subject(leaf.subject());
    match namesakes.iter().any(|root| root.der == leaf.der) {
        true => check_chain(&[&leaf], purpose)?,
        false => search.extend(&[&leaf], &leaf)?,
    }
    match purpose {
        Purpose::Server(name) if !is_valid_for(&leaf, name) => {
            Err(CertificateError::NotValidForNameContext {
                expected: name.to_owned(),
                presented: leaf.extensions.names.hosts(),
            })
        }
        _ => Ok(()),
    }
}

/// rustls removes the trailing dot of a host name, so the certificate may name either form.
fn is_valid_for(leaf: &Certificate<'_>, name: &ServerName<'_>) -> bool {
    let host = name.to_str();
    leaf.is_valid_for(&host)
        || matches!(name, ServerName::DnsName(_)) && leaf.is_valid_for(&format!("{host}."))
}

/// A depth-first search for a valid chain.
struct Search<'a> {
    roots: &'a dyn Roots,
    intermediates: &'a [Certificate<'a>],
    purpose: Purpose<'a>,
    now: UnixTime,
    algorithms: &'a [Algorithm],
    candidates_left: u32,
}

impl Search<'_> {
    /// Tries each possible issuer of `last`, the end of `chain`. Returns the first specific reason if none leads to a valid chain.
    fn extend(
        &mut self,
        chain: &[&Certificate<'_>],
        last: &Certificate<'_>,
    ) -> Result<(), CertificateError> {
        let roots = self.roots.with_subject(last.issuer());
        let intermediates = self.intermediates.iter();
        let intermediates = intermediates.filter(|it| it.subject() == last.issuer());
        let roots = roots.iter().map(|root| (root, true));
        let mut reason = CertificateError::UnknownIssuer;
        for (issuer, is_root) in roots.chain(intermediates.map(|it| (it, false))) {
            self.candidates_left = (self.candidates_left.checked_sub(1))
                .ok_or_else(|| rejected("the certificate chain has too many possible issuers"))?;
            if is_in_chain(issuer, chain) {
                continue;
            }
            let longer = [chain, &[issuer]].concat();
            let outcome = signature::verify_issued(last, issuer, self.algorithms)
                .and_then(|()| check_issuer(issuer, is_root, chain.len() - 1, self.now))
                .and_then(|()| match is_root {
                    true => check_chain(&longer, self.purpose),
                    false => self.extend(&longer, issuer),
                });
            match outcome {
                Ok(()) => return Ok(()),
                // The candidate is another CA with the same name.
                Err(CertificateError::BadSignature) => {}
                Err(error) if matches!(reason, CertificateError::UnknownIssuer) => reason = error,
                Err(_) => {}
            }
        }
        Err(reason)
    }
}

/// Detects cycles among cross-signed certificates: the same subject, key and alternative names.
fn is_in_chain(candidate: &Certificate<'_>, chain: &[&Certificate<'_>]) -> bool {
    let own = candidate.extensions.encoded_names;
    chain
        .iter()
        .filter(|it| it.subject() == candidate.subject() && it.spki() == candidate.spki())
        .map(|it| it.extensions.encoded_names)
        // Go stops comparing once only one side has alternative names. It may then use up its candidates on a cycle, and fail.
        .take_while(|names| names.is_some() == own.is_some())
        .any(|names| names == own)
}

fn check_extensions(certificate: &Certificate<'_>) -> Result<(), CertificateError> {
    match &certificate.extensions.unhandled {
        None => Ok(()),
        Some(extension) => Err(rejected(format!(
            "the certificate of {} has the unsupported critical extension {extension}",
            certificate.parsed.subject()
        ))),
    }
}

fn check_dates(certificate: &Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let unix = |seconds: i64| {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds.max(0).unsigned_abs()))
    };
    let (start, end) = certificate.validity().into_inner();
    let (not_before, not_after) = (unix(start), unix(end));
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

/// Checks a root or intermediate that has `below` intermediates between itself and the leaf.
fn check_issuer(
    issuer: &Certificate<'_>,
    is_root: bool,
    below: usize,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let limit = issuer.extensions.path_length;
    let violation = if !issuer.may_sign(is_root) {
        "may not sign certificates: it needs CA:TRUE, and keyCertSign if it has a key usage"
    } else if limit.is_some_and(|limit| below > limit as usize) {
        "has more intermediates below it than its path length constraint allows"
    } else if check_dates(issuer, now).is_err() {
        "has expired or is not yet valid (CaExpiredOrNotYetValid)"
    } else {
        return check_extensions(issuer);
    };
    let subject = issuer.parsed.subject();
    Err(rejected(format!("the CA {subject} {violation}")))
}

/// Checks the rules that span a complete chain, which starts at the leaf and ends at the root.
fn check_chain(chain: &[&Certificate<'_>], purpose: Purpose<'_>) -> Result<(), CertificateError> {
    for (index, certificate) in chain.iter().enumerate() {
        let (subject, extensions) = (certificate.parsed.subject(), &certificate.extensions);
        if distrusted::contains(certificate.spki()) {
            return Err(rejected(format!(
                "the key of {subject} is known to be compromised: get a certificate from another CA"
            )));
        }
        let (is_forbidden, usage) = match purpose {
            Purpose::Server(_) => (extensions.forbids_servers, "serverAuth"),
            Purpose::Client => (extensions.forbids_clients, "clientAuth"),
        };
        if is_forbidden {
            return Err(rejected(format!(
                "the extended key usage in the certificate of {subject} does not include {usage}"
            )));
        }
        let mut descendants = chain[..index].iter().map(|it| &it.extensions.names);
        if let Some(constraints) = &extensions.name_constraints
            && let Some(name) = descendants.find_map(|names| constraints.violation(names))
        {
            return Err(rejected(format!(
                "the name constraints of the CA {subject} do not allow {name:?}"
            )));
        }
    }
    match policies::are_satisfied(chain) {
        true => Ok(()),
        false => Err(rejected(
            "the certificate chain does not satisfy its policy constraints",
        )),
    }
}
