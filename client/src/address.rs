//! Parses endpoint addresses.

use std::fmt;
use std::path::PathBuf;

use http::uri::{Authority, Scheme};

use crate::Error;

/// Port used if an endpoint does not specify one.
const DEFAULT_PORT: u16 = 2379;

/// The socket address of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Tcp { host: String, port: u16 },
    Unix(PathBuf),
}

/// A parsed endpoint and its original text.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub(crate) text: String,
    pub(crate) target: Target,
    pub(crate) tls: bool,
    /// The HTTP/2 `:authority` of requests.
    pub(crate) authority: Authority,
    /// The name to verify the server's certificate against.
    pub(crate) host: String,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Address {
    /// Parses `host`, `host:port`, `http://…`, `https://…`, `unix:path`, `unix://path` or `unixs:…`.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let invalid = |why: &str| {
            // A password may precede an `@`, or follow the `=` of a variable that ran into this one.
            let text = match (text.rsplit_once('@'), text.split_once('=')) {
                (Some(_), Some(_)) => "***".to_owned(),
                (Some((_, host)), None) => format!("***@{host}"),
                (None, Some((start, _))) => format!("{start}=***"),
                (None, None) => text.to_owned(),
            };
            Error::Invalid(format!(
                "invalid endpoint {text:?}: {why}; use host:port, http://host:port, https://host:port or unix:path"
            ))
        };
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (scheme, rest),
            None => match text.split_once(':') {
                Some((scheme @ ("unix" | "unixs"), path)) => (scheme, path),
                _ => ("http", text),
            },
        };
        let tls = match scheme {
            "http" | "unix" => false,
            "https" | "unixs" => true,
            _ => return Err(invalid("unsupported scheme")),
        };
        if scheme.starts_with("unix") {
            if rest.is_empty() {
                return Err(invalid("the socket path is missing"));
            }
            return Ok(Self {
                text: text.to_owned(),
                target: Target::Unix(rest.into()),
                tls,
                authority: Authority::from_static("localhost"),
                host: "localhost".to_owned(),
            });
        }
        let authority: Authority = rest
            .strip_suffix('/')
            .unwrap_or(rest)
            .parse()
            .map_err(|_| invalid("expected a host and a port"))?;
        if authority.as_str().contains('@') {
            return Err(invalid(
                "pass the user and password in the options, not in the URL",
            ));
        }
        let host = authority.host();
        let host = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        if host.is_empty() {
            return Err(invalid("the host is missing"));
        }
        let after_host = authority.as_str().rsplit_once(':').map(|(_, port)| port);
        let port = match authority.port_u16() {
            Some(port) => port,
            None if after_host.is_some_and(|port| !port.ends_with(']')) => {
                return Err(invalid("the port must be a number"));
            }
            None => DEFAULT_PORT,
        };
        Ok(Self {
            text: text.to_owned(),
            target: Target::Tcp {
                host: host.to_owned(),
                port,
            },
            tls,
            host: host.to_owned(),
            authority,
        })
    }

    pub(crate) fn scheme(&self) -> Scheme {
        if self.tls {
            Scheme::HTTPS
        } else {
            Scheme::HTTP
        }
    }
}

/// Asserts the parser's invariants for arbitrary input. Shared by a test and a fuzz target in `tools/fuzz/`.
#[cfg(any(test, fuzzing))]
pub fn fuzz(text: &str) {
    match Address::parse(text) {
        Ok(address) => {
            assert!(!address.host.is_empty());
            let again = Address::parse(&address.text).map(|again| again.target);
            assert_eq!(again.ok().as_ref(), Some(&address.target));
            let uri = http::Uri::builder()
                .scheme(address.scheme())
                .authority(address.authority)
                .path_and_query("/");
            assert!(uri.build().is_ok());
        }
        Err(error) => assert!(error.to_string().contains("use host:port")),
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::texts;

    use super::*;

    #[test]
    fn parsing_arbitrary_text_never_panics() {
        let samples = [
            "http://db.example:2379/",
            "[::1]:5",
            "unixs:///run/b.sock",
            "https://a%20@b:65536",
        ];
        for text in texts(&samples, 20_000) {
            fuzz(&text);
        }
    }

    fn tcp(text: &str) -> (String, u16, bool) {
        let address = Address::parse(text).expect(text);
        match address.target {
            Target::Tcp { host, port } => (host, port, address.tls),
            Target::Unix(_) => panic!("{text} is no socket"),
        }
    }

    #[test]
    fn endpoints_are_parsed_as_in_etcdctl() {
        assert_eq!(tcp("127.0.0.1:2379"), ("127.0.0.1".into(), 2379, false));
        assert_eq!(tcp("db"), ("db".into(), 2379, false));
        assert_eq!(tcp("http://db:1/"), ("db".into(), 1, false));
        assert_eq!(tcp("https://db:1"), ("db".into(), 1, true));
        assert_eq!(tcp("[::1]:5"), ("::1".into(), 5, false));
        assert_eq!(tcp("http://[::1]"), ("::1".into(), 2379, false));
        for (text, path, tls) in [
            ("unix:/run/b.sock", "/run/b.sock", false),
            ("unix:///run/b.sock", "/run/b.sock", false),
            ("unixs://b.sock", "b.sock", true),
        ] {
            let address = Address::parse(text).expect(text);
            assert_eq!(address.target, Target::Unix(path.into()));
            assert_eq!(address.tls, tls);
        }
    }

    #[test]
    fn invalid_endpoints_are_rejected_with_a_hint() {
        for text in [
            "",
            ":1",
            "db:x",
            "ftp://db",
            "http://",
            "unix:",
            "http://u:p@db",
            "a b",
            "db:1/v3",
        ] {
            let error = Address::parse(text).expect_err(text);
            assert!(error.to_string().contains("host:port"), "{text}: {error}");
        }
    }
}
