//! Name resolution for dials, which keeps working while the name servers are slow or down.
//!
//! Each dial looks its host up with the system's resolver, so it follows a changed address at once.
//! If that lookup fails or takes more than 50 ms, the dial uses the host's last addresses. A lookup
//! outlives the dial that started it, so a retry finds the result of one that exceeds a timeout.

mod cache;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, SocketAddr};

use dns_lookup::{AddrInfoHints, LookupError, LookupErrorKind, SockType};

pub use cache::Cache;

/// Resolves hosts, and remembers their last addresses. All methods need a Tokio runtime.
#[derive(Debug, Default)]
pub struct Resolver(Cache<String, Vec<SocketAddr>>);

impl Resolver {
    /// Returns the addresses of a name or an IP address, with port 0.
    ///
    /// # Errors
    /// The name does not exist, or its lookup fails and no address is known.
    pub async fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, 0)]);
        }
        let found = self.0.get(host.to_owned(), look_up(host.to_owned())).await;
        found.map_err(io::Error::other)
    }

    /// Calls `connect` with the [addresses](Self::resolve) of `host`. Starts over if a late lookup
    /// finds other addresses, because an attempt at an abandoned address can hang.
    ///
    /// # Errors
    /// Those of [`Self::resolve`] and of `connect`.
    pub async fn dial<T, F: Future<Output = io::Result<T>>>(
        &self,
        host: &str,
        connect: impl Fn(Vec<SocketAddr>) -> F,
    ) -> io::Result<T> {
        let tried = self.resolve(host).await?;
        // Round-robin DNS changes only the order.
        let differs = |found: &Vec<SocketAddr>| {
            found.len() != tried.len() || found.iter().any(|it| !tried.contains(it))
        };
        tokio::select! {
            biased;
            connected = connect(tried.clone()) => connected,
            found = self.0.wait_for(host.to_owned(), differs) => connect(found).await,
        }
    }

    /// Looks `host` up in the background, for a later dial.
    pub fn prefetch(&self, host: &str) {
        if host.parse::<IpAddr>().is_err() {
            self.0.prefetch(host.to_owned(), look_up(host.to_owned()));
        }
    }

    /// Returns the error for a dial of `host` that has timed out, if a lookup is the cause.
    pub fn timeout_error(&self, host: &str) -> Option<io::Error> {
        self.0.is_stalled(&host.to_owned()).then(|| {
            let text = format!("the DNS lookup of {host} timed out");
            io::Error::new(io::ErrorKind::TimedOut, text)
        })
    }
}

/// Returns the addresses of `host`, with port 0, from the system's resolver and without a cache.
///
/// # Errors
/// [`io::ErrorKind::NotFound`] if the name has no address, and another kind if the lookup fails.
pub async fn look_up(host: String) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints {
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    // Unlike the standard library, this tells an unknown name from a failure of the name servers.
    query(move || {
        let found = dns_lookup::getaddrinfo(Some(&host), None, Some(hints))?;
        Ok(found.flatten().map(|it| it.sockaddr).collect())
    })
    .await
}

/// Returns the first name of `address`, from the system's resolver and without a cache.
///
/// # Errors
/// [`io::ErrorKind::NotFound`] if the address has no name, and another kind if the lookup fails.
pub async fn first_name(address: IpAddr) -> io::Result<String> {
    query(move || dns_lookup::lookup_addr(&address)).await
}

async fn query<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, LookupError> + Send + 'static,
) -> io::Result<T> {
    #[allow(
        clippy::disallowed_methods,
        reason = "there are no host names in simulation"
    )]
    let result = tokio::task::spawn_blocking(call).await?;
    result.map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => {
            io::Error::new(io::ErrorKind::NotFound, error)
        }
        _ => io::Error::other(error),
    })
}
