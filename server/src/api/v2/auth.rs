//! `/v2/auth`: users and roles of the v2 API, which etcd keeps separate from those of v3.
//!
//! They are stored as JSON in a directory of the v2 tree that clients cannot address, so they are replicated like keys and each
//! change consumes an index, as in etcd. While v3 authentication is enabled, it applies instead.

use std::collections::BTreeSet;

use baton_proto::log::{Caller, V2Action, V2Change};
use baton_state_machine::v2::{USERS, code};
use batond_base::auth::PasswordError;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{Method, StatusCode, request as head};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::LoginError;
use super::members::{HttpError, JSON, line, refuse, unauthorized};
use super::v3_auth::credentials;
use super::{V2, error, now};
use crate::api::http::{BodyError, HttpResponse, build_response, method_not_allowed};

/// Name of the superuser and its role.
const ROOT: &str = "root";
/// The role of unauthenticated requests.
const GUEST: &str = "guest";

type List = Option<Vec<String>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct User {
    user: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    password: String,
    roles: List,
    #[serde(skip_serializing)]
    grant: List,
    #[serde(skip_serializing)]
    revoke: List,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Role {
    role: String,
    permissions: Permissions,
    #[serde(skip_serializing)]
    grant: Option<Permissions>,
    #[serde(skip_serializing)]
    revoke: Option<Permissions>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Permissions {
    kv: Patterns,
}

/// Readable and writable paths. A trailing `*` matches any suffix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Patterns {
    read: List,
    write: List,
}

/// A user as returned to clients, with its roles expanded.
#[derive(Serialize)]
struct UserJson {
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<Role>,
}

/// The key permissions of a request.
pub(super) struct Access(Vec<Role>);

impl Access {
    /// Whether the request has the root role.
    pub(super) fn has_full_access(&self) -> bool {
        self.0.iter().any(|role| role.role == ROOT)
    }

    /// Whether the request may read or write `path`, including its subtree if `is_recursive`.
    pub(super) fn allows(&self, path: &[u8], is_write: bool, is_recursive: bool) -> bool {
        let patterns = self.0.iter().flat_map(|role| {
            let Patterns { read, write } = &role.permissions.kv;
            items(if is_write { write } else { read })
        });
        let mut patterns = patterns.map(String::as_bytes);
        self.has_full_access()
            || patterns.any(|pattern| match pattern.strip_suffix(b"*") {
                Some(start) => path.starts_with(start),
                None => pattern == path && !is_recursive,
            })
    }
}

impl Role {
    fn with_full_access(name: &str) -> Self {
        let all = Some(vec!["/*".to_owned()]);
        let kv = Patterns {
            read: all.clone(),
            write: all,
        };
        Self {
            role: name.to_owned(),
            permissions: Permissions { kv },
            ..Self::default()
        }
    }
}

fn items(list: &List) -> &[String] {
    list.as_deref().unwrap_or_default()
}

fn is_empty(permissions: &Option<Permissions>) -> bool {
    let patterns = permissions.as_ref().map(|permissions| &permissions.kv);
    patterns.is_none_or(|kv| items(&kv.read).is_empty() && items(&kv.write).is_empty())
}

/// Returns `list` with `more` added and `less` removed. Adding an existing item is a conflict.
fn changed(
    list: &List,
    more: &List,
    less: &List,
    duplicate: impl Fn(&str) -> String,
) -> Result<List, HttpError> {
    let mut now: BTreeSet<_> = items(list).iter().cloned().collect();
    for item in items(more) {
        if !now.insert(item.clone()) {
            return Err(refuse(StatusCode::CONFLICT, duplicate(item)));
        }
    }
    for item in items(less) {
        now.remove(item);
    }
    Ok(Some(now.into_iter().collect()))
}

fn node_path(kind: &str, name: &str) -> Bytes {
    [USERS, b"/", kind.as_bytes(), b"/", name.as_bytes()]
        .concat()
        .into()
}

fn parse<T: DeserializeOwned>(body: Result<Bytes, BodyError>) -> Result<T, HttpError> {
    let body = body.map_err(|unread| refuse(unread.status, unread.reason))?;
    let invalid = |_| refuse(StatusCode::BAD_REQUEST, "Invalid JSON in request body.");
    serde_json::from_slice(&body).map_err(invalid)
}

impl V2 {
    /// Serves `/v2/auth`. `path` is the rest of the URL path.
    pub(super) async fn users(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
        path: &[u8],
    ) -> HttpResponse {
        let path = String::from_utf8_lossy(path);
        let parts: Vec<_> = path.split('/').skip(1).collect();
        let (kind, name) = match parts[..] {
            ["enable"] => ("enable", None),
            [kind @ ("users" | "roles")] | [kind @ ("users" | "roles"), ""] => (kind, None),
            [kind @ ("users" | "roles"), name] => (kind, Some(name)),
            ["users" | "roles", ..] => {
                return refuse(StatusCode::BAD_REQUEST, "Invalid path").into_response();
            }
            _ => return crate::api::http::not_found(),
        };
        let allowed = match (kind, name) {
            ("users" | "roles", None) => "GET",
            _ => "GET,PUT,DELETE",
        };
        if let Some(refusal) = method_not_allowed(request, allowed) {
            return refusal;
        }
        if (kind, &request.method) == ("enable", &Method::GET) {
            let is_enabled = self.auth.is_enabled() || self.has_v2_users();
            let text = format!("{{\"enabled\":{is_enabled}}}\n");
            return self.with_cluster_id(build_response(StatusCode::OK, JSON, text));
        }
        let caller = match self.root(request).await {
            Ok(caller) => caller,
            Err(refusal) => return refusal.into_response(),
        };
        let result = match (kind, name, &request.method) {
            ("enable", ..) => self.enable(&caller, request.method == Method::PUT).await,
            ("users", None, _) => Ok(self.all_users()),
            ("users", Some(name), &Method::GET) => self.show_user(name),
            ("users", Some(name), &Method::PUT) => self.put_user(&caller, name, body).await,
            ("users", Some(name), _) => self.delete_user(&caller, name).await,
            (_, None, _) => Ok(self.all_roles()),
            (_, Some(name), &Method::GET) => {
                let role = self.role(name).ok_or_else(|| no_role(name));
                role.map(|(role, _)| line(StatusCode::OK, &role))
            }
            (_, Some(name), &Method::PUT) => self.put_role(&caller, name, body).await,
            (_, Some(name), _) => self.delete_role(&caller, name).await,
        };
        self.with_cluster_id(result.unwrap_or_else(HttpError::into_response))
    }

    /// Authenticates a request that requires root permissions.
    pub(super) async fn root(&self, request: &head::Parts) -> Result<Caller, HttpError> {
        if request.method != Method::GET {
            // Observe auth changes that other members have acknowledged.
            let current = self.core.read_barrier().await;
            current.map_err(|_| refuse(StatusCode::SERVICE_UNAVAILABLE, "During election"))?;
        }
        let caller = self.caller(request).await?;
        let access = self.access_of(request).await?;
        let is_admitted =
            access.has_full_access() && self.authenticator.recheck_root(&caller).await.is_ok();
        is_admitted.then_some(caller).ok_or_else(unauthorized)
    }

    /// Returns the request's permissions under v2 authentication.
    pub(super) async fn access_of(&self, request: &head::Parts) -> Result<Access, LoginError> {
        if self.auth.is_enabled() || !self.has_v2_users() {
            return Ok(Access(vec![Role::with_full_access(ROOT)]));
        }
        if !request.headers.contains_key(AUTHORIZATION) {
            return Ok(Access(
                self.role(GUEST).map(|(role, _)| role).into_iter().collect(),
            ));
        }
        let (name, password) = credentials(request).ok_or(LoginError::Unauthorized)?;
        let user = self.user(&name).map(|(user, _)| user);
        let hash = user.as_ref().map(|user| user.password.clone());
        self.verify_password(request, &name, password, hash).await?;
        let user = user.ok_or(LoginError::Unauthorized)?;
        Ok(Access(self.roles_of(&user)))
    }

    fn has_v2_users(&self) -> bool {
        let enabled = self.read_node::<bool>(&[USERS, b"/enabled"].concat());
        enabled.is_some_and(|(is_enabled, _)| is_enabled)
    }

    /// Returns the parsed value of the node at `path` and its modified index.
    fn read_node<T: DeserializeOwned>(&self, path: &[u8]) -> Option<(T, u64)> {
        let state = self.core.stale_state();
        let node = state.v2().get(path)?;
        let content = serde_json::from_slice(node.value.as_deref()?).ok()?;
        Some((content, node.modified_index))
    }

    fn user(&self, name: &str) -> Option<(User, u64)> {
        let (mut user, index) = self.read_node::<User>(&node_path("users", name))?;
        add_root_role(&mut user);
        Some((user, index))
    }

    fn role(&self, name: &str) -> Option<(Role, u64)> {
        match name {
            ROOT => Some((Role::with_full_access(ROOT), 0)),
            _ => self.read_node(&node_path("roles", name)),
        }
    }

    fn roles_of(&self, user: &User) -> Vec<Role> {
        let roles = items(&user.roles).iter();
        roles.filter_map(|name| Some(self.role(name)?.0)).collect()
    }

    /// Returns the sorted names of all users or roles.
    fn names(&self, kind: &str) -> Vec<String> {
        let directory = node_path(kind, "");
        let listed = {
            let state = self.core.stale_state();
            state.v2().list(&directory[..directory.len() - 1], false)
        };
        let nodes = listed.unwrap_or_default().into_iter().skip(1);
        let names = nodes.map(|(_, node)| node.key.slice(directory.len()..));
        names
            .map(|name| String::from_utf8_lossy(&name).into_owned())
            .collect()
    }

    fn all_users(&self) -> HttpResponse {
        #[derive(Serialize)]
        struct All {
            users: Option<Vec<UserJson>>,
        }
        let names = self.names("users").into_iter();
        let users = names.filter_map(|name| Some(self.user_json(self.user(&name)?.0)));
        let users = Some(users.collect::<Vec<_>>()).filter(|users| !users.is_empty());
        line(StatusCode::OK, &All { users })
    }

    fn all_roles(&self) -> HttpResponse {
        #[derive(Serialize)]
        struct All {
            roles: Vec<Role>,
        }
        let mut names = self.names("roles");
        names.push(ROOT.to_owned());
        names.sort();
        let roles = names.iter().filter_map(|name| Some(self.role(name)?.0));
        line(
            StatusCode::OK,
            &All {
                roles: roles.collect(),
            },
        )
    }

    fn user_json(&self, user: User) -> UserJson {
        UserJson {
            roles: self.roles_of(&user),
            user: user.user,
        }
    }

    fn show_user(&self, name: &str) -> Result<HttpResponse, HttpError> {
        let (user, _) = self.user(name).ok_or_else(|| no_user(name))?;
        // As in etcd, a nonexistent role is an error here, although it can be granted and is omitted from the user list.
        let mut roles = items(&user.roles).iter();
        if let Some(missing) = roles.find(|role| self.role(role).is_none()) {
            return Err(no_role(missing));
        }
        Ok(line(StatusCode::OK, &self.user_json(user)))
    }

    async fn put_user(
        &self,
        caller: &Caller,
        name: &str,
        body: Result<Bytes, BodyError>,
    ) -> Result<HttpResponse, HttpError> {
        let requested: User = parse(body)?;
        let invalid = |why: &str| refuse(StatusCode::BAD_REQUEST, why);
        if requested.user != name {
            return Err(invalid("User JSON name does not match the name in the URL"));
        }
        let grants = !items(&requested.grant).is_empty() || !items(&requested.revoke).is_empty();
        let has_roles = !items(&requested.roles).is_empty();
        if grants && has_roles {
            return Err(invalid("User JSON contains both roles and grant/revoke"));
        }
        let known = self.user(name);
        let password = match requested.password.is_empty() {
            true => None,
            false => Some(self.hash(requested.password.clone()).await?),
        };
        let (mut user, status, index) = match known {
            Some(_) if has_roles => {
                let why = format!("auth: User {name} already exists.");
                return Err(refuse(StatusCode::CONFLICT, why));
            }
            Some((known, index)) => {
                let ungranted = items(&requested.revoke).iter();
                let mut ungranted = ungranted.filter(|role| !items(&known.roles).contains(role));
                if let Some(role) = ungranted.next() {
                    let why = format!("auth: Revoking ungranted role {role} for user {name}");
                    return Err(refuse(StatusCode::CONFLICT, why));
                }
                let roles = changed(&known.roles, &requested.grant, &requested.revoke, |role| {
                    format!("auth: Granting duplicate role {role} for user {name}")
                })?;
                // etcd distinguishes an empty list from a missing one.
                if password.is_none() && roles == known.roles {
                    return Err(invalid(
                        "auth: User not updated. Use grant/revoke/password to update the user.",
                    ));
                }
                let password = password.unwrap_or(known.password);
                (
                    User {
                        password,
                        roles,
                        ..requested
                    },
                    StatusCode::OK,
                    index,
                )
            }
            None if grants => return Err(no_user(name)),
            None => {
                let password = password.ok_or_else(|| {
                    invalid(&format!(
                        "auth: Cannot create user {name} with an empty password"
                    ))
                })?;
                let status = match has_roles {
                    true => StatusCode::OK,
                    false => StatusCode::CREATED,
                };
                let mut user = User {
                    password,
                    ..requested
                };
                add_root_role(&mut user);
                (user, status, 0)
            }
        };
        self.write(caller, node_path("users", name), &user, index)
            .await?;
        user.password.clear();
        Ok(line(status, &user))
    }

    async fn put_role(
        &self,
        caller: &Caller,
        name: &str,
        body: Result<Bytes, BodyError>,
    ) -> Result<HttpResponse, HttpError> {
        let requested: Role = parse(body)?;
        let invalid = |why: &str| refuse(StatusCode::BAD_REQUEST, why);
        if requested.role != name {
            return Err(invalid("Role JSON name does not match the name in the URL"));
        }
        let grants = !is_empty(&requested.grant) || !is_empty(&requested.revoke);
        if grants && !is_empty(&Some(requested.permissions.clone())) {
            return Err(invalid(
                "Role JSON contains both permissions and grant/revoke",
            ));
        }
        if name == ROOT {
            return Err(root_role());
        }
        let (role, status, index) = match self.role(name) {
            None if grants => return Err(no_role(name)),
            None => (requested, StatusCode::CREATED, 0),
            Some(_) if !grants => {
                let why = format!("auth: Role {name} already exists.");
                return Err(refuse(StatusCode::CONFLICT, why));
            }
            Some((known, index)) => {
                let before = &known.permissions.kv;
                let more = requested.grant.unwrap_or_default().kv;
                let less = requested.revoke.unwrap_or_default().kv;
                let duplicate = |kind: &'static str| {
                    move |path: &str| format!("auth: Granting duplicate {kind} permission {path}")
                };
                let kv = Patterns {
                    read: changed(&before.read, &more.read, &less.read, duplicate("read"))?,
                    write: changed(&before.write, &more.write, &less.write, duplicate("write"))?,
                };
                if kv == *before {
                    return Err(invalid(
                        "auth: Role not updated. Use grant/revoke to update the role.",
                    ));
                }
                let permissions = Permissions { kv };
                (
                    Role {
                        permissions,
                        ..known
                    },
                    StatusCode::OK,
                    index,
                )
            }
        };
        self.write(caller, node_path("roles", name), &role, index)
            .await?;
        Ok(line(status, &role))
    }

    async fn delete_user(&self, caller: &Caller, name: &str) -> Result<HttpResponse, HttpError> {
        if name == ROOT && self.has_v2_users() {
            let why = "auth: Cannot delete root user while auth is enabled.";
            return Err(refuse(StatusCode::FORBIDDEN, why));
        }
        let missing = format!("auth: User {name} does not exist");
        self.delete(caller, node_path("users", name), missing).await
    }

    async fn delete_role(&self, caller: &Caller, name: &str) -> Result<HttpResponse, HttpError> {
        if name == ROOT {
            return Err(root_role());
        }
        let missing = format!("auth: Role {name} doesn't exist.");
        self.delete(caller, node_path("roles", name), missing).await
    }

    async fn enable(&self, caller: &Caller, is_enabled: bool) -> Result<HttpResponse, HttpError> {
        let conflict = |why: &str| Err(refuse(StatusCode::CONFLICT, why));
        match (is_enabled, self.has_v2_users()) {
            (true, true) => return conflict("auth: already enabled"),
            (false, false) => return conflict("auth: already disabled"),
            (true, false) if self.user(ROOT).is_none() => {
                return conflict("auth: No root user available, please create one");
            }
            _ => {}
        }
        if is_enabled && self.role(GUEST).is_none() {
            let guest = Role::with_full_access(GUEST);
            self.write(caller, node_path("roles", GUEST), &guest, 0)
                .await?;
        }
        let change = V2Change {
            action: V2Action::Set.into(),
            key: [USERS, b"/enabled"].concat().into(),
            value: is_enabled.to_string().into(),
            time: now(&self.core),
            ..V2Change::default()
        };
        self.change(caller, change).await.map_err(write_error)?;
        Ok(build_response(StatusCode::OK, JSON, ""))
    }

    /// Creates the node if `index` is 0, and otherwise compares and swaps on that modified index.
    async fn write(
        &self,
        caller: &Caller,
        key: Bytes,
        content: &impl Serialize,
        index: u64,
    ) -> Result<(), HttpError> {
        let action = match index {
            0 => V2Action::Create,
            _ => V2Action::CompareAndSwap,
        };
        let change = V2Change {
            action: action.into(),
            key,
            value: serde_json::to_vec(content).unwrap_or_default().into(),
            prev_index: index,
            time: now(&self.core),
            ..V2Change::default()
        };
        let written = self.change(caller, change).await;
        written.map(drop).map_err(write_error)
    }

    async fn delete(
        &self,
        caller: &Caller,
        key: Bytes,
        missing: String,
    ) -> Result<HttpResponse, HttpError> {
        let change = V2Change {
            action: V2Action::Delete.into(),
            key,
            time: now(&self.core),
            ..V2Change::default()
        };
        match self.change(caller, change).await {
            Ok(_) => Ok(build_response(StatusCode::OK, JSON, "")),
            Err(refusal) if refusal.code == code::KEY_NOT_FOUND => {
                Err(refuse(StatusCode::NOT_FOUND, missing))
            }
            Err(refusal) => Err(write_error(refusal)),
        }
    }

    async fn hash(&self, password: String) -> Result<String, HttpError> {
        let hashed = self.auth.passwords.hash(password).await;
        hashed.map_err(|error| match error {
            PasswordError::TooLong => refuse(
                StatusCode::BAD_REQUEST,
                "auth: The password is too long: the limit is 72 bytes",
            ),
            PasswordError::Busy => LoginError::Busy.into(),
        })
    }
}

fn add_root_role(user: &mut User) {
    if user.user == ROOT && !items(&user.roles).iter().any(|role| role == ROOT) {
        let roles = user.roles.get_or_insert_default();
        roles.push(ROOT.to_owned());
    }
}

fn no_user(name: &str) -> HttpError {
    refuse(
        StatusCode::NOT_FOUND,
        format!("auth: User {name} does not exist."),
    )
}

fn no_role(name: &str) -> HttpError {
    refuse(
        StatusCode::NOT_FOUND,
        format!("auth: Role {name} does not exist."),
    )
}

fn root_role() -> HttpError {
    let why = "auth: Cannot modify role root: is root role.";
    refuse(StatusCode::FORBIDDEN, why)
}

fn write_error(refusal: error::Refusal) -> HttpError {
    let why = match refusal.code {
        error::RAFT_INTERNAL | error::INVALID_FIELD => {
            String::from_utf8_lossy(&refusal.cause).into_owned()
        }
        _ => "auth: Conflict with a concurrent update: retry the request".to_owned(),
    };
    refuse(error::status(refusal.code), why)
}
