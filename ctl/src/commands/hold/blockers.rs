//! Describes the holders and waiters that block an acquisition.

use std::time::Duration;

use baton_recipes::{LockInfo, Waiter};

use super::Holding;
use super::nesting::Wanted;
use crate::commands::stray;
use crate::output::on_one_line;

/// Timeout for reads that only feed messages. The message is dropped if it elapses, so it must outlast a busy server.
pub const DIAGNOSTICS_TIMEOUT: Duration = Duration::from_secs(3);

/// A description of the holders and waiters ahead.
#[derive(Debug, Default)]
pub struct Blockers {
    /// The suffix to append to a message.
    pub text: String,
    /// Whether a foreign key is among them.
    pub is_blocked: bool,
}

impl Holding<'_> {
    /// Describes the holders and waiters ahead, if any.
    pub async fn blockers(&self) -> Option<Blockers> {
        // Diagnostics must not delay the acquisition.
        tokio::time::timeout(DIAGNOSTICS_TIMEOUT, self.read_blockers())
            .await
            .ok()?
    }

    async fn read_blockers(&self) -> Option<Blockers> {
        if let Wanted::Permits(semaphore, _) = &self.wanted {
            let queue = semaphore.inspect().await.ok()?;
            let taken: u32 = queue.holders.iter().map(|holder| holder.permits).sum();
            let holder = queue.holders.first()?;
            let who = match on_one_line(&holder.label) {
                label if label.is_empty() => format!("session {}", holder.session),
                label => label,
            };
            let others = and_more(queue.holders.len());
            let text = format!(
                ": {taken} of {} permits are held by {who}{others}",
                queue.limit
            );
            return Some(Blockers {
                text,
                is_blocked: false,
            });
        }
        let queue = LockInfo::read(&self.context.client, &self.name.into()).await;
        let queue = queue.ok()?;
        let ahead: Vec<&Waiter> = queue.in_front_of(self.session.id()).collect();
        let holder = ahead.first()?;
        let mut parts = Vec::new();
        if holder.session.is_some() {
            let holders = queue.holders().count().min(ahead.len());
            let between = match ahead.len() - holders {
                0 => String::new(),
                1 => ", 1 other waiter ahead".to_owned(),
                count => format!(", {count} other waiters ahead"),
            };
            parts.push(format!(
                "held by {} (token {}){}{between}",
                describe_waiter(holder),
                holder.token,
                and_more(holders)
            ));
        }
        let stray = ahead.iter().find(|waiter| waiter.session.is_none());
        if let Some(stray) = stray {
            parts.push(stray::about(self.context, self.name, stray).await);
        }
        Some(Blockers {
            text: format!(": {}", parts.join("; ")),
            is_blocked: stray.is_some(),
        })
    }
}

/// Returns the text that follows the first of this many holders.
pub fn and_more(holders: usize) -> String {
    match holders {
        0 | 1 => String::new(),
        count => format!(" and {} more", count - 1),
    }
}

/// Describes a holder or waiter.
pub fn describe_waiter(waiter: &Waiter) -> String {
    match (on_one_line(&waiter.label), waiter.session) {
        (label, None) if label.is_empty() => format!("no session: the key {:?}", waiter.key),
        (label, None) => format!("{label}: the key {:?}", waiter.key),
        (label, Some(session)) if label.is_empty() => format!("session {session}"),
        (label, Some(_)) => label,
    }
}

/// Formats the session of a holder or waiter, or `-` for a foreign key.
pub fn session_of(waiter: &Waiter) -> String {
    let session = waiter.session;
    session.map_or_else(|| "-".to_owned(), |session| session.to_string())
}
