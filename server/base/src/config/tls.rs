//! TLS settings for client and peer connections: certificates, CAs and client authentication.

use std::path::{Path, PathBuf};

use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ALL_VERSIONS, CipherSuite, SupportedProtocolVersion};

use super::settings::Settings;
use super::{Addresses, Url, list};

/// TLS settings for one class of listeners: client and metrics, or peer.
#[derive(Clone, Debug)]
pub struct Tls {
    /// `client` or `peer`, as a label for logs and metrics.
    pub endpoint: &'static str,
    /// The listeners' certificate and key. If `None`, the listeners are plaintext, but outgoing peer connections may use TLS.
    pub identity: Option<KeyPair>,
    /// Settings for outgoing peer connections. `None` for client listeners.
    pub dialing: Option<Dialing>,
    /// If set, a self-signed `identity` is generated when its files are missing.
    pub self_signed: Option<SelfSigned>,
    /// The trusted CA bundle. `None` uses the system trust store.
    pub authorities: Option<PathBuf>,
    /// Whether a client certificate is required even without `authorities`, and its common name identifies the client.
    pub identifies_clients: bool,
    /// The certificate revocation list (CRL) file.
    pub revocations: Option<PathBuf>,
    /// Restricts which verified certificates are accepted.
    pub allowed: Allowed,
    /// Whether the source address of a connection must match the subject alternative names in its certificate.
    pub checks_address: bool,
    /// The enabled TLS versions.
    pub versions: &'static [&'static SupportedProtocolVersion],
    /// The enabled TLS 1.2 cipher suites. Empty enables all supported suites.
    pub cipher_suites: Vec<CipherSuite>,
}

/// TLS settings for outgoing peer connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dialing {
    /// The client certificate and key to present.
    pub identity: Option<KeyPair>,
    /// Whether to skip verification of the peer's certificate.
    pub trusts_anyone: bool,
}

/// Paths of a certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPair {
    /// The certificate, followed by any intermediates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

impl KeyPair {
    /// Whether both files exist.
    pub fn exists(&self) -> bool {
        self.certificate.exists() && self.key.exists()
    }
}

/// Parameters of a generated self-signed certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfSigned {
    /// Host names and IP addresses for the subject alternative names.
    pub hosts: Vec<String>,
    /// Validity period in years.
    pub years: u16,
}

/// An allowlist for verified certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// Any certificate issued by a trusted CA.
    All,
    /// Certificates with one of these common names.
    CommonNames(Vec<String>),
    /// Certificates valid for one of these host names or IP addresses.
    Hosts(Vec<String>),
}

const ONLY_TLS12: &[&SupportedProtocolVersion] = &[&TLS12];
const ONLY_TLS13: &[&SupportedProtocolVersion] = &[&TLS13];

/// Weak cipher suites that Go supports and this server does not.
const WEAK_CIPHER_SUITES: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// TLS settings shared by client and peer connections.
pub(super) struct Common {
    versions: &'static [&'static SupportedProtocolVersion],
    cipher_suites: Vec<CipherSuite>,
    self_signed_years: u16,
}

impl Common {
    /// Validates the settings even if no URL uses TLS, as etcd does.
    pub(super) fn resolve(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, String> {
        let [min, max] = ["tls-min-version", "tls-max-version"].map(|flag| settings.text(flag));
        let suites = list(settings.text("cipher-suites"));
        if !max.is_empty() && min > max {
            return Err(format!(
                "min version ({min}) is greater than max version ({max})"
            ));
        }
        if min == "TLS1.3" && !suites.is_empty() {
            return Err(
                "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
            );
        }
        let mut cipher_suites = Vec::new();
        for name in &suites {
            if WEAK_CIPHER_SUITES.contains(&name.as_str()) {
                warnings.push(format!("ignoring the weak cipher suite {name}"));
            } else {
                let suite = cipher_suite(name);
                cipher_suites
                    .push(suite.ok_or_else(|| format!("unexpected TLS cipher suite {name:?}"))?);
            }
        }
        if !suites.is_empty() && cipher_suites.is_empty() {
            return Err(
                "--cipher-suites must include at least one supported cipher suite".to_owned(),
            );
        }
        Ok(Self {
            versions: match (min, max) {
                ("TLS1.3", _) => ONLY_TLS13,
                (_, "TLS1.2") => ONLY_TLS12,
                _ => ALL_VERSIONS,
            },
            cipher_suites,
            self_signed_years: settings.within("self-signed-cert-validity")?,
        })
    }
}

fn cipher_suite(name: &str) -> Option<CipherSuite> {
    Some(match name {
        "TLS_AES_128_GCM_SHA256" => CipherSuite::TLS13_AES_128_GCM_SHA256,
        "TLS_AES_256_GCM_SHA384" => CipherSuite::TLS13_AES_256_GCM_SHA384,
        "TLS_CHACHA20_POLY1305_SHA256" => CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256" => {
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
        }
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384" => {
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
        }
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"
        | "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256" => {
            CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256
        }
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256" => {
            CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
        }
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384" => {
            CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
        }
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305" | "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256" => {
            CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256
        }
        _ => return None,
    })
}

impl Tls {
    /// Resolves the settings for client and metrics listeners. Returns `None` if none of them uses TLS.
    pub(super) fn of_clients(
        settings: &Settings,
        common: &Common,
        addresses: &Addresses,
        data_dir: &Path,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, String> {
        let of_clients = [&addresses.listen_clients[..], &addresses.listen_http].concat();
        let given = key_pair(settings, "cert-file", "key-file")?;
        let is_auto = is_auto(settings, "auto-tls", given.is_some(), warnings);
        let encrypted = |urls: &[Url]| urls.iter().find(|url| url.is_encrypted()).cloned();
        if given.is_none() && !is_auto {
            if let Some(url) = encrypted(&of_clients) {
                return Err(format!(
                    "TLS key/cert (--cert-file, --key-file) must be provided for client url {url} with HTTPS scheme"
                ));
            }
            if let Some(url) = encrypted(&addresses.listen_metrics) {
                return Err(format!(
                    "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url {url}"
                ));
            }
        }
        let allowed = allowed(
            settings,
            "client-cert-allowed-cn",
            "client-cert-allowed-hostname",
        )?;
        let identifies_clients = settings.is_on("client-cert-auth");
        warn_about_plaintext_listeners(
            &of_clients,
            given.is_some(),
            identifies_clients.then_some("--client-cert-auth"),
            warnings,
        );
        if encrypted(&of_clients).is_none() && encrypted(&addresses.listen_metrics).is_none() {
            return Ok(None);
        }
        let (identity, self_signed) = own_identity(
            given,
            is_auto,
            &of_clients,
            &data_dir.join("fixtures/client"),
            common,
        )?;
        let tls = Self {
            endpoint: "client",
            identity,
            dialing: None,
            self_signed,
            authorities: file(settings, "trusted-ca-file"),
            identifies_clients,
            revocations: file(settings, "client-crl-file"),
            allowed,
            checks_address: false,
            versions: common.versions,
            cipher_suites: common.cipher_suites.clone(),
        };
        tls.warn_about_unused_rules(warnings);
        Ok(Some(tls))
    }

    /// Resolves the settings for incoming and outgoing peer connections. Returns `None` if no flag or peer URL calls for TLS.
    pub(super) fn of_peers<'a>(
        settings: &Settings,
        common: &Common,
        addresses: &Addresses,
        mut initial_peers: impl Iterator<Item = &'a Url>,
        data_dir: &Path,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, String> {
        let listen = &addresses.listen_peers;
        let listens = listen.iter().find(|url| url.is_encrypted());
        let given = key_pair(settings, "peer-cert-file", "peer-key-file")?;
        let is_auto = is_auto(settings, "peer-auto-tls", given.is_some(), warnings);
        if let (Some(url), None, false) = (listens, &given, is_auto) {
            return Err(format!(
                "cannot listen on TLS for {}: --peer-cert-file and --peer-key-file are not presented",
                url.address()
            ));
        }
        let authorities = file(settings, "peer-trusted-ca-file");
        let identifies_clients = settings.is_on("peer-client-cert-auth");
        let allowed = allowed(
            settings,
            "peer-cert-allowed-cn",
            "peer-cert-allowed-hostname",
        )?;
        if is_auto && (authorities.is_some() || identifies_clients || allowed != Allowed::All) {
            return Err(
                "members with --peer-auto-tls trust any certificate: to verify peers, set --peer-cert-file and --peer-key-file \
                 on every member"
                    .to_owned(),
            );
        }
        warn_about_plaintext_listeners(
            listen,
            given.is_some(),
            identifies_clients.then_some("--peer-client-cert-auth"),
            warnings,
        );
        let is_needed = listens.is_some()
            || given.is_some()
            || is_auto
            || authorities.is_some()
            || addresses.advertise_peers.iter().any(Url::is_encrypted)
            || initial_peers.any(Url::is_encrypted);
        if !is_needed {
            return Ok(None);
        }
        let own = key_pair(settings, "peer-client-cert-file", "peer-client-key-file")?;
        let dialing = Dialing {
            identity: own.or_else(|| given.clone()),
            trusts_anyone: is_auto,
        };
        let is_made = is_auto && listens.is_some();
        let (identity, self_signed) = own_identity(
            given,
            is_made,
            listen,
            &data_dir.join("fixtures/peer"),
            common,
        )?;
        let tls = Self {
            endpoint: "peer",
            identity,
            dialing: Some(dialing),
            self_signed,
            authorities,
            identifies_clients,
            revocations: file(settings, "peer-crl-file"),
            allowed,
            checks_address: !settings.is_on("peer-skip-client-san-verification"),
            versions: common.versions,
            cipher_suites: common.cipher_suites.clone(),
        };
        tls.warn_about_unused_rules(warnings);
        Ok(Some(tls))
    }

    /// Whether a client certificate is required.
    pub fn requests_client_certificates(&self) -> bool {
        self.authorities.is_some() || self.identifies_clients
    }

    /// Returns the paths of all configured files.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let dialing = self.dialing.as_ref().and_then(|it| it.identity.as_ref());
        let pairs = self.identity.iter().chain(dialing);
        let others = self.authorities.iter().chain(&self.revocations);
        pairs
            .flat_map(|pair| [&pair.certificate, &pair.key])
            .chain(others)
            .map(PathBuf::as_path)
    }

    fn warn_about_unused_rules(&self, warnings: &mut Vec<String>) {
        let has_rules = self.allowed != Allowed::All || self.revocations.is_some();
        if has_rules && !self.requests_client_certificates() {
            warnings.push(format!(
                "the allowed names and revocation lists for {} certificates have no effect, because the server does not request \
                 certificates",
                self.endpoint
            ));
        }
    }
}

pub(super) fn file(settings: &Settings, flag: &str) -> Option<PathBuf> {
    Some(settings.text(flag))
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

pub(super) fn key_pair(
    settings: &Settings,
    certificate: &str,
    key: &str,
) -> Result<Option<KeyPair>, String> {
    match (file(settings, certificate), file(settings, key)) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some(KeyPair { certificate, key })),
        _ => Err(format!(
            "--{certificate} and --{key} must both be present or both absent"
        )),
    }
}

fn is_auto(
    settings: &Settings,
    flag: &str,
    is_identity_given: bool,
    warnings: &mut Vec<String>,
) -> bool {
    let is_on = settings.is_on(flag);
    if is_on && is_identity_given {
        warnings.push(format!("ignoring --{flag} since certificates are given"));
    }
    is_on && !is_identity_given
}

fn own_identity(
    given: Option<KeyPair>,
    is_made: bool,
    listen: &[Url],
    dir: &Path,
    common: &Common,
) -> Result<(Option<KeyPair>, Option<SelfSigned>), String> {
    if !is_made {
        return Ok((given, None));
    }
    if common.self_signed_years == 0 {
        return Err("--self-signed-cert-validity must be >0 (set to 0)".to_owned());
    }
    let hosts = listen.iter().filter_map(Url::host_port);
    let identity = KeyPair {
        certificate: dir.join("cert.pem"),
        key: dir.join("key.pem"),
    };
    let self_signed = SelfSigned {
        hosts: hosts.map(|(host, _)| host.to_owned()).collect(),
        years: common.self_signed_years,
    };
    Ok((Some(identity), Some(self_signed)))
}

fn allowed(settings: &Settings, names: &str, hosts: &str) -> Result<Allowed, String> {
    match [names, hosts].map(|flag| list(settings.text(flag))) {
        [names, hosts] if names.is_empty() && hosts.is_empty() => Ok(Allowed::All),
        [names, hosts] if hosts.is_empty() => Ok(Allowed::CommonNames(names)),
        [names, hosts] if names.is_empty() => Ok(Allowed::Hosts(hosts)),
        _ => Err(format!("--{names} and --{hosts} are mutually exclusive")),
    }
}

/// Warns about plaintext listeners, because an operator who configures certificates may assume that all are encrypted.
fn warn_about_plaintext_listeners(
    listen: &[Url],
    has_identity: bool,
    requested_by: Option<&str>,
    warnings: &mut Vec<String>,
) {
    for url in listen.iter().filter(|url| !url.is_encrypted()) {
        if has_identity {
            warnings.push(format!(
                "{url} is not encrypted: the certificate and key files are ignored for this URL"
            ));
        }
        if let Some(flag) = requested_by {
            warnings.push(format!(
                "{url} is not encrypted: {flag} is ignored for this URL"
            ));
        }
    }
}
