//! Checks that a password change invalidates the user's auth tokens.
//!
//! Members apply the change at different times and validate tokens locally. Only a member that has shown that it applied all
//! earlier operations must reject the token.

use std::collections::BTreeMap;

use crate::check::effects::{self, Kind};
use crate::history::{CallerId, History, Operation, Outcome, Request};
use crate::verdict::{Judgement, Violation};

/// Checks the requests of users after their password was changed. Such users log in only once.
pub fn judge(history: &History, judged: &mut Judgement) {
    let operations = &history.operations;
    let changes = operations
        .iter()
        .filter_map(|op| match (&op.request, &op.outcome) {
            (Request::UserChangePassword(change), Outcome::Ok(_)) => Some((&change.name, op)),
            _ => None,
        });
    let changed: BTreeMap<&String, &Operation> = changes.collect();
    if changed.is_empty() {
        return;
    }
    for operation in operations {
        let user = history.users.get(&CallerId::Client(operation.client));
        let Some(change) = user.and_then(|user| changed.get(user)) else {
            continue;
        };
        if operation.called < change.returned {
            continue;
        }
        judged.count("tries by an old password", 1);
        let has_heard = |by: &Operation| {
            by.member == operation.member
                && by.called > change.returned
                && by.returned < operation.called
                && matches!(effects::kind(by), Some(Kind::Read | Kind::Write))
        };
        if matches!(operation.outcome, Outcome::Ok(_)) && operations.iter().any(has_heard) {
            let what = format!(
                "{} {} at member {} was accepted with an auth token from before a password change",
                operation.request.name(),
                operation.id,
                operation.member
            );
            judged.violated(
                Violation::new(what)
                    .by([change.id, operation.id])
                    .at(operation.returned),
            );
        }
    }
}
