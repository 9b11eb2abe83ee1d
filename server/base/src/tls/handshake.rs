//! Runs TLS handshakes, explains their failures and rate-limits the logging of rejections.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::rustls::{AlertDescription, Error};

tokio::task_local! {
    /// Detailed reason for rejecting the current handshake. rustls has only a few fixed reasons, which it sends as alerts.
    static REFUSAL: Cell<Option<String>>;
}

/// Records the reason for rejecting the current handshake.
pub(super) fn refuse(why: String) {
    let _ = REFUSAL.try_with(|refusal| refusal.set(Some(why)));
}

/// Runs a handshake, on the runtime `elsewhere` if given, because public-key operations are slow. The stream stays registered
/// with its original runtime.
///
/// # Errors
/// Either side rejects the other, or the remote side does not speak TLS.
pub(super) async fn make<T: Send + 'static>(
    elsewhere: Option<&Handle>,
    handshake: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    let explained = REFUSAL.scope(Cell::new(None), async {
        handshake
            .await
            .map_err(|error| match REFUSAL.with(Cell::take) {
                Some(why) => io::Error::new(io::ErrorKind::PermissionDenied, why),
                None => io::Error::new(error.kind(), describe(&error)),
            })
    });
    match elsewhere {
        None => explained.await,
        Some(runtime) => {
            // Dropping the set aborts the handshake.
            let mut tasks = JoinSet::new();
            tasks.spawn_on(explained, runtime);
            let made = tasks.join_next().await;
            made.ok_or(io::ErrorKind::Interrupted)?
                .map_err(io::Error::other)?
        }
    }
}

fn describe(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(why @ Error::InvalidCertificate(_)) => {
            format!("invalid peer certificate: {}", baton_trust::describe(why))
        }
        _ => explain(error.to_string()),
    }
}

/// Maximum number of rejections logged per second, so that a remote client cannot fill the disk.
const LOGGED_PER_SECOND_MAX: u32 = 10;

/// Rate limiter for log lines about rejected connections.
#[derive(Debug, Default)]
pub(super) struct RejectionLogLimit {
    second: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl RejectionLogLimit {
    /// Returns the number of lines suppressed since the last one, or `None` to suppress this one.
    pub(super) fn admit(&mut self) -> Option<u64> {
        let now = Instant::now();
        if self
            .second
            .is_none_or(|second| now - second >= Duration::from_secs(1))
        {
            self.second = Some(now);
            self.logged = 0;
        }
        if self.logged == LOGGED_PER_SECOND_MAX {
            self.suppressed += 1;
            return None;
        }
        self.logged += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// TLS alerts with Go's texts, which etcd operators search for.
const ALERTS: &[(AlertDescription, &str)] = &[
    (AlertDescription::HandshakeFailure, "handshake failure"),
    (AlertDescription::BadCertificate, "bad certificate"),
    (
        AlertDescription::UnsupportedCertificate,
        "unsupported certificate",
    ),
    (AlertDescription::CertificateRevoked, "revoked certificate"),
    (AlertDescription::CertificateExpired, "expired certificate"),
    (AlertDescription::CertificateUnknown, "unknown certificate"),
    (AlertDescription::UnknownCA, "unknown certificate authority"),
    (AlertDescription::AccessDenied, "access denied"),
    (AlertDescription::DecryptError, "error decrypting message"),
    (
        AlertDescription::ProtocolVersion,
        "protocol version not supported",
    ),
    (AlertDescription::InternalError, "internal error"),
    (
        AlertDescription::CertificateRequired,
        "certificate required",
    ),
    (
        AlertDescription::NoApplicationProtocol,
        "no application protocol",
    ),
];

/// Rewrites the message of a rejected handshake to explain the cause. Returns other messages unchanged.
pub fn explain(error: String) -> String {
    if error == Error::NoCertificatesPresented.to_string() {
        return "client certificate authentication failed: the remote side presented no certificate".to_owned();
    }
    let is_received = |(alert, _): &&(AlertDescription, &str)| {
        error.ends_with(&Error::AlertReceived(*alert).to_string())
    };
    match ALERTS.iter().find(is_received) {
        None => error,
        Some((AlertDescription::CertificateRequired, words)) => {
            format!(
                "remote error: tls: {words}: the remote side requires a certificate, but none was presented"
            )
        }
        Some((_, words)) if words.contains("certificate") => {
            format!("remote error: tls: {words}: the remote side rejected the local certificate")
        }
        Some((_, words)) => format!("remote error: tls: {words}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rejection_logs_are_rate_limited_and_count_the_suppressed() {
        let mut refusals = RejectionLogLimit::default();
        let logged = (0..LOGGED_PER_SECOND_MAX + 5).filter_map(|_| refusals.admit());
        assert_eq!(
            logged.collect::<Vec<_>>(),
            [0; LOGGED_PER_SECOND_MAX as usize]
        );
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!([refusals.admit(), refusals.admit()], [Some(5), Some(0)]);
    }
}
