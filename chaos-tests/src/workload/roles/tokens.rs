//! Token invalidation: a guest logs in, its password is changed, and it tries its old token. Runs only with password
//! authentication.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::Rng;

use super::ROLES;
use crate::client::{Client, Tokens, Users};
use crate::history::Outcome;
use crate::workload::{Context, auth, kv_ops, watch};

/// The longest pause between two guests.
const PAUSE: Duration = Duration::from_millis(1500);

/// How often a guest tries to log in.
const TRIES: usize = 5;

/// One guest after another, until the load is to end.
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
            // For the next guest there is another name, whatever becomes of this.
            root.call(pb::AuthUserDeleteRequest { name }).await;
        }
    }
}

/// Has a guest come and its password changed, and tries its token at every member that has heard of that. False if there never
/// was such a user.
async fn welcome(context: &Context, root: &mut Client, name: &str) -> bool {
    // Such a user may read everything.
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
    // A token that it shares with nobody. Once it has lost that, its password is no good.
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
        // A member that answers this has heard of the change.
        if matches!(root.call(kv_ops::get("roles/a/a")).await, Outcome::Ok(_)) {
            guest.move_to(member);
            guest.call(kv_ops::get("roles/a/a")).await;
        }
    }
    true
}
