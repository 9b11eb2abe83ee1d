//! Token invalidation: a guest logs in, its password is changed, and it tries its old token. Runs only with password
//! authentication.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::RngExt;

use super::ROLES;
use crate::client::{Client, Tokens, Users};
use crate::history::Outcome;
use crate::workload::{Context, auth, kv_ops, watch};

/// The longest pause between two guests.
const PAUSE: Duration = Duration::from_millis(1500);

/// Maximum login attempts per guest.
const TRIES: usize = 5;

/// Runs guests sequentially until the load ends.
pub async fn run(mut context: Context) {
    let mut rng = context.rng("guests");
    for number in 1_u64.. {
        let pause = PAUSE.mul_f64(rng.random_range(0.0..=1.0));
        context.sleep(pause).await;
        if context.stopped() {
            return;
        }
        let member = context.any_member(&mut rng);
        let mut root = context.client(ROLES, member);
        let name = format!("guest {number}");
        if welcome(&context, &mut root, &name).await {
            // The next guest has a different name, so the outcome does not matter.
            root.call(pb::AuthUserDeleteRequest { name }).await;
        }
    }
}

/// Creates a guest, logs it in, changes its password, and tries the old token at every member that has applied the change.
/// Returns false if the user was never created.
async fn welcome(context: &Context, root: &mut Client, name: &str) -> bool {
    // The guest may read all keys.
    let requests = [
        auth::user(name, true),
        auth::grant_role(name, watch::WORKLOAD),
    ];
    for request in requests {
        if let Outcome::Failed(_) | Outcome::Unknown(_) = root.call(request).await {
            return false;
        }
    }
    let mut context = context.clone();
    // The guest gets its own token. Once that is invalid, the old password cannot renew it.
    context.dial = context.dial.with_users(Users::Tokens(Tokens::default()));
    let mut guest = context.client_of_user(ROLES, root.member(), name);
    let mut tries = 0;
    while !matches!(guest.call(kv_ops::get("roles/a/a")).await, Outcome::Ok(_)) {
        tries += 1;
        if tries == TRIES {
            return true;
        }
    }
    let change = pb::AuthUserChangePasswordRequest {
        name: name.to_owned(),
        password: "another".to_owned(),
        ..Default::default()
    };
    if !matches!(root.call(change).await, Outcome::Ok(_)) {
        return true;
    }
    for member in 1..=context.members {
        root.move_to(member);
        // A member that serves this read has applied the change.
        if matches!(root.call(kv_ops::get("roles/a/a")).await, Outcome::Ok(_)) {
            guest.move_to(member);
            guest.call(kv_ops::get("roles/a/a")).await;
        }
    }
    true
}
