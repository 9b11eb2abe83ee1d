//! Parsing of listen and advertise URLs.

use std::fmt;
use std::net::IpAddr;

use baton_cli_common::sanitize::url_list_error;

/// The scheme of a listen or advertise URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scheme {
    /// Plaintext TCP.
    Http,
    /// TLS over TCP.
    Https,
    /// A plaintext Unix socket.
    Unix,
    /// TLS over a Unix socket.
    Unixs,
}

/// `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`. The original spelling is preserved, because peers
/// and clients compare URLs as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    text: String,
    scheme: Scheme,
}

impl Url {
    /// Parses a URL.
    ///
    /// # Errors
    /// The URL is malformed; the message says how.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let unknown = || format!("URL scheme must be http, https, unix, or unixs: {text}");
        let (scheme, address) = text.split_once("://").ok_or_else(unknown)?;
        let scheme = match scheme {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            "unix" => Scheme::Unix,
            "unixs" => Scheme::Unixs,
            _ => return Err(unknown()),
        };
        if matches!(scheme, Scheme::Unix | Scheme::Unixs) {
            if address.is_empty() {
                return Err(format!("URL has no socket path: {text}"));
            }
        } else {
            let authority = match address.split_once(['/', '?', '#']) {
                None => address,
                Some(_) => return Err(format!("URL must not contain a path: {text}")),
            };
            split_host_port(authority).ok_or_else(|| {
                format!("URL address does not have the form \"host:port\": {text}")
            })?;
        }
        Ok(Self {
            text: text.to_owned(),
            scheme,
        })
    }

    /// Parses a comma-separated list and sorts it, as etcd does.
    ///
    /// # Errors
    /// Returns the [`parse`](Self::parse) error of the first invalid URL, unless it could quote a password.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let mut urls = text
            .split(',')
            .map(Self::parse)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| url_list_error(text, error))?;
        urls.sort();
        Ok(urls)
    }

    /// Parses and sorts a member's peer URLs.
    ///
    /// # Errors
    /// The list is empty or contains an invalid URL.
    pub fn parse_peers(texts: &[String]) -> Result<Vec<Self>, String> {
        let urls = texts.iter().map(|text| Self::parse(text));
        let mut urls = urls.collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            return Err("at least one peer URL is required".to_owned());
        }
        urls.sort();
        Ok(urls)
    }

    /// The scheme.
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Whether the scheme uses TLS.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// Returns the URL in its original spelling.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the part after `://`: `host:port`, or a socket path.
    pub fn address(&self) -> &str {
        let start = self.text.find("://").map_or(0, |at| at + 3);
        &self.text[start..]
    }

    /// Returns the host (without brackets) and port, or `None` for a Unix socket.
    pub fn host_port(&self) -> Option<(&str, u16)> {
        match self.scheme {
            Scheme::Http | Scheme::Https => split_host_port(self.address()),
            Scheme::Unix | Scheme::Unixs => None,
        }
    }

    /// Whether the host is `localhost` or a loopback address. Does not resolve names.
    pub fn is_loopback(&self) -> bool {
        self.host_port().is_some_and(|(host, _)| {
            let address = host.parse::<IpAddr>();
            host == "localhost" || address.is_ok_and(|address| address.is_loopback())
        })
    }

    /// Whether a listener can bind to this URL. Host names other than `localhost` would need resolving and are not allowed.
    pub fn can_bind(&self) -> bool {
        match self.host_port() {
            None => true,
            Some((host, _)) => host == "localhost" || host.parse::<IpAddr>().is_ok(),
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Splits `host:port` and `[v6]:port`.
fn split_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    if !port.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_sorted_and_each_url_keeps_its_text() {
        let urls = Url::parse_list("http://b:2, http://[::1]:1").unwrap();
        let texts: Vec<_> = urls.iter().map(Url::as_str).collect();
        assert_eq!(texts, ["http://[::1]:1", "http://b:2"]);
        assert_eq!(urls[0].host_port(), Some(("::1", 1)));
    }

    #[test]
    fn a_malformed_url_is_rejected_with_the_reason() {
        for (text, error) in [
            ("localhost:1", "URL scheme must be"),
            ("ftp://a:1", "URL scheme must be"),
            ("http://a", "does not have the form \"host:port\""),
            ("http://a:b", "does not have the form \"host:port\""),
            ("http://a:70000", "does not have the form \"host:port\""),
            ("http://::1:2", "does not have the form \"host:port\""),
            ("http://a:1/x", "URL must not contain a path"),
            ("unix://", "has no socket path"),
        ] {
            let refusal = Url::parse(text).unwrap_err();
            assert!(refusal.contains(error), "{text}: {refusal}");
        }
    }

    #[test]
    fn an_error_quotes_no_part_of_a_password_with_a_comma() {
        for list in ["http://app:hunter,2@a:1", "http://app:2,hunter@a:1"] {
            let error = Url::parse_list(list).unwrap_err();
            assert!(!error.contains("hunter"), "{error}");
        }
    }

    #[test]
    fn only_addresses_and_localhost_can_be_bound() {
        let can_bind = |text| Url::parse(text).unwrap().can_bind();
        assert!(can_bind("http://127.0.0.1:1"));
        assert!(can_bind("http://[::]:1"));
        assert!(can_bind("http://localhost:1"));
        assert!(can_bind("unix://a.sock"));
        assert!(can_bind("unixs://a.sock"));
        assert!(!can_bind("http://example.org:1"));
    }
}
