//! Authorization workload: an administrator grants and revokes permissions while users read, write and watch the affected keys.
//!
//! An indeterminate change may take effect at any later time. The administrator therefore deletes the affected role, retrying
//! until that is confirmed, and never reuses its name, so that a delayed change finds no role.

mod tokens;

use std::time::Duration;

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::request_op::Request as Op;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::generator::Draw;
use super::stream::Stream;
use super::{Context, auth, kv_ops};
use crate::client::{Client, Users};
use crate::history::{Outcome, Request};

/// Workload name in histories, and key prefix.
pub const ROLES: &str = "roles";

/// The users whose permissions change.
pub const USERS: [&str; 3] = ["ada", "ben", "cora"];

/// The key prefixes that permissions cover.
const SHELVES: [&str; 2] = ["roles/a/", "roles/b/"];

/// Keys per prefix.
const KEYS: usize = 4;

/// Approximate number of roles at a time.
const MANY: usize = 10;

/// The longest pause of the administrator.
const PAUSE: Duration = Duration::from_millis(600);

/// How long the administrator keeps retrying role deletions after the load has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum time to keep reading a watch whose permission is permanently revoked.
const DRAIN_READ_TIMEOUT: Duration = Duration::from_secs(12);

/// The error for a role that does not exist.
const NO_ROLE: &str = "role name not found";

/// Runs `clients` users that read and write, half as many that watch, and the administrator.
pub async fn run(context: Context, clients: u32) {
    let (closed, is_closed) = watch::channel(false);
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        tasks.spawn(work(context.clone(), number));
    }
    for number in 0..clients.div_ceil(2) {
        let watching = Watcher {
            rng: context.rng(&format!("{ROLES}/watcher {number}")),
            context: context.clone(),
            closed: is_closed.clone(),
        };
        tasks.spawn(watching.run());
    }
    if let Users::Tokens(_) = context.dial.users() {
        tasks.spawn(tokens::run(context.clone()));
    }
    let administrator = Administrator {
        client: context.client(ROLES, 1),
        rng: context.rng(&format!("{ROLES}/administrator")),
        context,
        roles: Vec::new(),
        made: 0,
        limit: None,
    };
    administrator.run().await;
    closed.send_replace(true);
    tasks.join_all().await;
}

fn any<T: Copy>(of: &[T], rng: &mut SmallRng) -> T {
    of[rng.random_range(0..of.len())]
}

/// Sends requests for random keys as one user, whether or not they are permitted.
async fn work(mut context: Context, number: u32) {
    let name = format!("{ROLES}/{number}");
    let mut rng = context.rng(&name);
    let user = USERS[number as usize % USERS.len()];
    let member = context.any_member(&mut rng);
    let mut client = context.client_of_user(ROLES, member, user);
    let mut draw = Draw::new(name.clone());
    let mut hidden = 0;
    while !context.stopped() {
        draw.on(any(&SHELVES, &mut rng), KEYS);
        for _ in 0..rng.random_range(1..10) {
            context.rest(&mut rng).await;
            let request = if rng.random_bool(0.1) {
                hidden += 1;
                let value = format!("{name}/hidden/{hidden}");
                within_transactions(any(&SHELVES, &mut rng), value, &mut rng)
            } else {
                draw.next(&mut rng)
            };
            let outcome = client.call(request.clone()).await;
            draw.learn(&request, &outcome);
            let is_unknown = matches!(outcome, Outcome::Unknown(_));
            if rng.random_bool(if is_unknown { 0.3 } else { 0.02 }) {
                client.move_to(context.any_member(&mut rng));
            }
        }
    }
}

/// Builds a nested transaction that contains a single read or write.
fn within_transactions(shelf: &str, value: String, rng: &mut SmallRng) -> Request {
    let key = format!("{shelf}a");
    let op = if rng.random_bool(0.5) {
        Op::RequestPut(kv_ops::put(&key, value, 0))
    } else {
        Op::RequestRange(kv_ops::get(&key))
    };
    let inner = kv_ops::batch([op]);
    kv_ops::batch([Op::RequestTxn(inner)]).into()
}

/// A user that watches.
struct Watcher {
    context: Context,
    rng: SmallRng,
    /// Becomes true once all permissions are revoked.
    closed: watch::Receiver<bool>,
}

impl Watcher {
    async fn run(mut self) {
        while !self.context.stopped() {
            self.context.rest(&mut self.rng).await;
            self.turn().await;
        }
    }

    /// Runs one watch until it loses its permission or its time is up.
    async fn turn(&mut self) {
        let rng = &mut self.rng;
        let member = self.context.any_member(rng);
        let user = any(&USERS, rng);
        let keys = permission(rng);
        let create = pb::WatchCreateRequest {
            key: keys.key,
            range_end: keys.range_end,
            prev_kv: rng.random_bool(0.5),
            progress_notify: rng.random_bool(0.3),
            ..Default::default()
        };
        let until = Instant::now() + Duration::from_millis(rng.random_range(500..8000));
        let client = self.context.client_of_user(ROLES, member, user);
        let watcher = self.context.recorder.next_watcher();
        let opening = Stream::open_on(&self.context, &client, watcher, create);
        let Ok(mut stream) = opening.await else {
            return;
        };
        let mut closed_at = None;
        loop {
            let now = Instant::now();
            let is_over = match (self.context.stopped(), *self.closed.borrow()) {
                (false, _) => now >= until,
                // Keep watching to observe the revocation.
                (true, false) => false,
                (true, true) => now >= *closed_at.get_or_insert(now) + DRAIN_READ_TIMEOUT,
            };
            if is_over {
                return;
            }
            match stream.receive_within(Duration::from_millis(250)).await {
                Ok(Some((_, response))) if response.canceled => return,
                Ok(_) => {}
                Err(_) => return,
            }
        }
    }
}

/// The administrator's view of a role.
struct Role {
    name: String,
    user: &'static str,
    permissions: Vec<Permission>,
}

struct Administrator {
    context: Context,
    rng: SmallRng,
    client: Client,
    roles: Vec<Role>,
    /// Number of roles created so far.
    made: u64,
    /// Deadline for retries, set when the load ends.
    limit: Option<Instant>,
}

impl Administrator {
    async fn run(mut self) {
        while !self.context.stopped() {
            let pause = PAUSE.mul_f64(self.rng.random_range(0.0..=1.0));
            self.context.sleep(pause).await;
            if self.roles.len() < self.rng.random_range(1..=MANY) {
                self.create().await;
            } else {
                let at = self.rng.random_range(0..self.roles.len());
                let role = self.roles.swap_remove(at);
                self.change(role).await;
            }
        }
        for role in std::mem::take(&mut self.roles) {
            self.remove(&role.name).await;
        }
    }

    /// Creates a role and grants it to a user.
    async fn create(&mut self) {
        self.made += 1;
        let role = Role {
            name: format!("{ROLES}/{}", self.made),
            user: any(&USERS, &mut self.rng),
            permissions: vec![permission(&mut self.rng)],
        };
        let mut requests = vec![
            auth::grant_role(role.user, &role.name),
            auth::grant_permission(&role.name, role.permissions[0].clone()),
        ];
        if self.rng.random() {
            requests.reverse();
        }
        requests.insert(0, auth::role(&role.name));
        for request in requests {
            if !self.send(request).await {
                return self.remove(&role.name).await;
            }
        }
        self.roles.push(role);
    }

    /// Changes the permissions of a role or its user.
    async fn change(&mut self, mut role: Role) {
        let request = match self.rng.random_range(0..4) {
            0 => return self.remove(&role.name).await,
            1 => {
                let request = pb::AuthUserRevokeRoleRequest {
                    name: role.user.to_owned(),
                    role: role.name.clone(),
                };
                if !self.send(request.into()).await {
                    return self.remove(&role.name).await;
                }
                role.user = any(&USERS, &mut self.rng);
                auth::grant_role(role.user, &role.name)
            }
            2 if !role.permissions.is_empty() => {
                let at = self.rng.random_range(0..role.permissions.len());
                let taken = role.permissions.swap_remove(at);
                let request = pb::AuthRoleRevokePermissionRequest {
                    role: role.name.clone(),
                    key: taken.key,
                    range_end: taken.range_end,
                };
                request.into()
            }
            _ => {
                let given = permission(&mut self.rng);
                let place = |of: &Permission| (of.key.clone(), of.range_end.clone());
                role.permissions.retain(|old| place(old) != place(&given));
                role.permissions.push(given.clone());
                auth::grant_permission(&role.name, given)
            }
        };
        if self.send(request).await {
            self.roles.push(role);
        } else {
            self.remove(&role.name).await;
        }
    }

    /// Sends a request and returns whether it definitely succeeded.
    async fn send(&mut self, request: Request) -> bool {
        let outcome = self.client.call(request).await;
        if !matches!(outcome, Outcome::Ok(_)) {
            self.client.move_to(self.context.any_member(&mut self.rng));
        }
        matches!(outcome, Outcome::Ok(_))
    }

    /// Deletes a role, retrying until it definitely does not exist.
    async fn remove(&mut self, name: &str) {
        loop {
            let role = name.to_owned();
            match self.client.call(pb::AuthRoleDeleteRequest { role }).await {
                Outcome::Ok(_) => return,
                Outcome::Failed(error) if error.message.contains(NO_ROLE) => return,
                Outcome::Failed(_) | Outcome::Unknown(_) => {}
            }
            let now = Instant::now();
            if self.context.stopped() && now > *self.limit.get_or_insert(now + DRAIN_TIMEOUT) {
                return;
            }
            self.client.move_to(self.context.any_member(&mut self.rng));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Generates a permission: usually for one prefix, otherwise for all prefixes or a single key.
fn permission(rng: &mut SmallRng) -> Permission {
    let types = [Type::Readwrite, Type::Readwrite, Type::Read, Type::Write];
    let perm_type = any(&types, rng);
    let shelf = any(&SHELVES, rng);
    match rng.random_range(0..8) {
        0..2 => auth::keys("roles/", perm_type),
        2 => Permission {
            perm_type: perm_type.into(),
            key: Bytes::from(format!("{shelf}a")),
            range_end: Bytes::new(),
        },
        _ => auth::keys(shelf, perm_type),
    }
}
