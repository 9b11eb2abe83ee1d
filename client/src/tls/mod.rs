//! TLS configuration: trusted CAs and the client certificate.

#[cfg(not(feature = "__tls"))]
mod disabled;
#[cfg(feature = "__tls")]
mod enabled;

use std::io;

#[cfg(not(feature = "__tls"))]
pub(crate) use disabled::{Ready, explain};
#[cfg(feature = "__tls")]
pub(crate) use enabled::{Ready, explain};

use crate::Error;

/// A client certificate and its private key, both PEM-encoded.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// The certificate chain: the client's certificate, followed by any intermediates.
    pub certificates: Vec<u8>,
    /// The certificate's private key.
    pub key: Vec<u8>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

/// TLS configuration for `https://` and `unixs:` endpoints. Connections to other endpoints are never encrypted.
/// TLS needs the Cargo feature `tls-ring` or `tls-aws-lc-rs`.
///
/// ```no_run
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use baton_client::{Client, Identity, Options, Tls};
///
/// let tls = Tls {
///     ca: std::fs::read("ca.pem")?,
///     identity: Some(Identity {
///         certificates: std::fs::read("client.pem")?,
///         key: std::fs::read("client-key.pem")?,
///     }),
///     ..Tls::default()
/// };
/// let options = Options { tls, ..Options::default() };
/// let client = Client::with_options(["https://10.0.0.1:2379"], options)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// PEM-encoded certificates of the trusted CAs. If empty, the operating system's trust store is used.
    pub ca: Vec<u8>,
    /// The client certificate, for servers that require mutual TLS.
    pub identity: Option<Identity>,
    /// The name to verify the server's certificate against. Defaults to the endpoint's host.
    pub server_name: Option<String>,
    /// Skips verification of the server's certificate. The connection is encrypted but open to man-in-the-middle attacks, so
    /// use this only for testing.
    pub insecure_skip_verify: bool,
}

/// Callback that supplies the [`Tls`] configuration for each new connection.
pub(crate) type Source = Box<dyn Fn() -> io::Result<Tls> + Send + Sync>;

/// Fails if the crate was built without TLS, which `what` needs.
pub(crate) fn require(what: std::fmt::Arguments<'_>) -> Result<(), Error> {
    match cfg!(feature = "__tls") {
        true => Ok(()),
        false => Err(Error::Invalid(format!("{what}: {MISSING}"))),
    }
}

const MISSING: &str = "this program was built without TLS; enable the Cargo feature `tls-ring` or \
                       `tls-aws-lc-rs` of baton-recipes or baton-client";
