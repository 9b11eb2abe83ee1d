//! Refuses to wait where that would be for ever, and says why.

use std::fmt::Write as _;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;

use super::Coordinator;
use super::wait_queue::{Place, Wait};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Sessions of a circle that are named.
const TOLD_MAX: usize = 10;

impl Coordinator {
    /// Looks whether a session waits for itself by waiting for `place`.
    ///
    /// # Errors
    /// It does.
    pub(crate) async fn check_circle(
        &self,
        caller: &Caller,
        place: &Place,
        session: i64,
    ) -> Result<(), RpcError> {
        match self.line.circle(place, session).await? {
            Some(circle) => Err(RpcError::Circle(told(self, caller, &circle).await.into())),
            None => Ok(()),
        }
    }
}

/// A circle in words. Of keys that the caller may not read it says only that they are there.
async fn told(coordinator: &Coordinator, caller: &Caller, circle: &[Wait]) -> String {
    let mut text = String::new();
    for wait in circle.iter().take(TOLD_MAX) {
        let own = RangeRequest {
            key: wait.key.clone(),
            ..RangeRequest::default()
        };
        let (mut who, mut what) = (String::new(), "something else".to_owned());
        if let Ok((range, _)) = scan::range(&coordinator.core, caller, &own).await {
            what = format!("{:?}", format!("{:.100}", wait.name));
            let value = range.kvs.first().map(|pair| &pair.value[..]);
            let value = String::from_utf8_lossy(value.unwrap_or_default());
            if !value.is_empty() {
                who = format!(" ({:.100})", value.replace(char::is_control, " "));
            }
        }
        let separator = if text.is_empty() { "" } else { "; " };
        let Wait {
            session, behind, ..
        } = wait;
        let _ = write!(
            text,
            "{separator}session {session}{who} waits for {what}, and session {behind} is before it"
        );
    }
    if circle.len() > TOLD_MAX {
        let _ = write!(text, "; and {} more", circle.len() - TOLD_MAX);
    }
    text
}
