//! The control API: JSON over HTTP on loopback, documented in `docs/testing.md`.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use baton_client::Credentials;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use crate::cluster::Cluster;
use crate::member::poll_again;

const BODY_BYTES_MAX: usize = 64 << 10;

/// A call. The variant is the last segment of the path, and the fields are the body.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Action {
    Status {},
    Kill {
        members: Vec<String>,
    },
    Stop {
        members: Vec<String>,
    },
    Restart {
        members: Vec<String>,
    },
    Pause {
        members: Vec<String>,
    },
    Resume {
        members: Vec<String>,
    },
    Partition {
        members: Vec<String>,
    },
    CutOffClients {
        members: Vec<String>,
    },
    Heal {},
    Reset {},
    MoveLeader {
        to: Option<String>,
        user: Option<String>,
    },
    ExpireSession {
        session: Option<Value>,
        lease: Option<String>,
        key: Option<String>,
        user: Option<String>,
    },
}

struct Failure(StatusCode, String);

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        let mut message = format!("{error:#}");
        if message.contains("user name is empty") {
            message += r#". Authentication is enabled: add "user": "root:PASSWORD" to the call"#;
        }
        Self(StatusCode::CONFLICT, message)
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure(StatusCode::BAD_REQUEST, message.into())
}

/// A call that waits for the supervisor, which runs one at a time and finishes it even if the caller disconnects.
pub(crate) struct Call {
    action: Action,
    reply: oneshot::Sender<Result<Value, Failure>>,
}

impl Call {
    pub(crate) async fn run(self, cluster: &mut Cluster) {
        let _ = self.reply.send(execute(cluster, self.action).await);
    }
}

/// Starts the HTTP server. Returns its URL and its calls.
pub(crate) async fn listen() -> std::io::Result<(String, mpsc::Receiver<Call>)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    // Web pages and other users of the machine can reach a loopback port, but cannot guess this path.
    let prefix: Arc<str> = format!("/{:032x}", rand::random::<u128>()).into();
    let url = format!("http://{}{prefix}", listener.local_addr()?);
    let (calls, received) = mpsc::channel(1);
    let service = service_fn(move |request| {
        let (prefix, calls) = (prefix.clone(), calls.clone());
        async move {
            let (status, body) = match submit(request, &prefix, &calls).await {
                Ok(body) => (StatusCode::OK, body),
                Err(Failure(status, message)) => (status, json!({ "error": message })),
            };
            Response::builder()
                .status(status)
                .header(http::header::CONTENT_TYPE, "application/json")
                .body(format!("{body}\n"))
        }
    });
    tokio::spawn(async move {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                poll_again().await;
                continue;
            };
            let stream = TokioIo::new(stream);
            tokio::spawn(http1::Builder::new().serve_connection(stream, service.clone()));
        }
    });
    Ok((url, received))
}

async fn submit(
    request: Request<Incoming>,
    prefix: &str,
    calls: &mpsc::Sender<Call>,
) -> Result<Value, Failure> {
    let action = parse(request, prefix).await?;
    let (reply, response) = oneshot::channel();
    let _ = calls.send(Call { action, reply }).await;
    response
        .await
        .map_err(|_| anyhow::anyhow!("the cluster is shutting down"))?
}

async fn parse(request: Request<Incoming>, prefix: &str) -> Result<Action, Failure> {
    let (head, body) = request.into_parts();
    // This port serves no page, so every origin is foreign.
    if head.headers.contains_key(http::header::ORIGIN) {
        let message = "a web page may not use the control API: call it from the test's process";
        return Err(Failure(StatusCode::FORBIDDEN, message.to_owned()));
    }
    let Some(name) = head.uri.path().strip_prefix(prefix) else {
        let message = "unknown path: use the control URL, the second line that batond printed";
        return Err(Failure(StatusCode::NOT_FOUND, message.to_owned()));
    };
    let name = match name.trim_matches('/') {
        "" => "status",
        name => name,
    };
    if head.method != Method::POST && !(head.method == Method::GET && name == "status") {
        let message = format!("{} is not allowed for {name:?}: use POST", head.method);
        return Err(Failure(StatusCode::METHOD_NOT_ALLOWED, message));
    }
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
    let body = body.map_err(|error| {
        invalid(format!(
            "cannot read the body (at most {BODY_BYTES_MAX} bytes): {error}"
        ))
    })?;
    let fields: Map<String, Value> = match body.to_bytes().trim_ascii() {
        [] => Map::new(),
        text => serde_json::from_slice(text)
            .map_err(|error| invalid(format!("the body is not a JSON object in UTF-8: {error}")))?,
    };
    serde_json::from_value(json!({ name: fields }))
        .map_err(|error| invalid(format!("invalid call {name:?}: {error}")))
}

async fn execute(cluster: &mut Cluster, action: Action) -> Result<Value, Failure> {
    let members = match &action {
        Action::Kill { members }
        | Action::Stop { members }
        | Action::Restart { members }
        | Action::Pause { members }
        | Action::Resume { members }
        | Action::Partition { members }
        | Action::CutOffClients { members } => select(cluster, members).await?,
        _ => Vec::new(),
    };
    match action {
        Action::Status {} => {}
        Action::Kill { .. } => cluster.kill(&members).await?,
        Action::Stop { .. } => cluster.stop(&members).await?,
        Action::Restart { .. } => {
            for member in members {
                cluster.stop(&[member]).await?;
                cluster.start(&[member]).await?;
            }
        }
        Action::Pause { .. } => cluster.pause(&members),
        Action::Resume { .. } => cluster.resume(&members).await?,
        Action::Partition { .. } if members == cluster.all() => {
            return Err(invalid(
                "a partition must leave at least one member on the other side",
            ));
        }
        Action::Partition { .. } => cluster.partition(&members).await?,
        Action::CutOffClients { .. } => cluster.cut_off_clients(&members).await?,
        Action::Heal {} => cluster.heal().await?,
        Action::Reset {} => cluster.reset().await?,
        Action::MoveLeader { to, user } => {
            let target = to.map(|name| index_of(cluster, &name)).transpose()?;
            cluster.move_leader(target, credentials(user)?).await?;
        }
        Action::ExpireSession {
            session,
            lease,
            key,
            user,
        } => {
            let credentials = credentials(user)?;
            let id = match (session, lease, key) {
                (Some(id), None, None) => id
                    .as_i64()
                    .or_else(|| id.as_str()?.parse().ok())
                    .or_else(|| i64::from_str_radix(id.as_str()?, 16).ok())
                    .ok_or_else(|| {
                        invalid(format!("session {id} is not a decimal or hexadecimal ID"))
                    })?,
                (None, Some(id), None) => i64::from_str_radix(&id, 16)
                    .or_else(|_| id.parse())
                    .map_err(|_| invalid(format!("lease {id:?} is not a hexadecimal ID")))?,
                (None, None, Some(key)) => cluster.lease_of(&key, credentials.clone()).await?,
                _ => return Err(invalid("set exactly one of `session`, `lease` and `key`")),
            };
            cluster.expire_session(id, credentials).await?;
        }
    }
    Ok(cluster.status().await)
}

/// Resolves member names and the words `leader`, `followers` and `all`.
async fn select(cluster: &mut Cluster, names: &[String]) -> Result<Vec<usize>, Failure> {
    let mut selected = BTreeSet::new();
    for name in names.iter().collect::<BTreeSet<_>>() {
        selected.extend(match name.as_str() {
            "all" => cluster.all(),
            "leader" => vec![cluster.leader().await?],
            "followers" => {
                let mut members = cluster.all();
                members.remove(cluster.leader().await?);
                members
            }
            name => vec![index_of(cluster, name)?],
        });
    }
    if selected.is_empty() {
        return Err(invalid(format!("members {names:?} selects no member")));
    }
    Ok(selected.into_iter().collect())
}

fn index_of(cluster: &Cluster, name: &str) -> Result<usize, Failure> {
    let names = cluster.names();
    let index = names.iter().position(|known| *known == name);
    index.ok_or_else(|| {
        invalid(format!(
            "unknown member {name:?}: the members are {}",
            names.join(", ")
        ))
    })
}

fn credentials(user: Option<String>) -> Result<Option<Credentials>, Failure> {
    let Some(user) = user else { return Ok(None) };
    let parts = user.split_once(':');
    let (user, password) =
        parts.ok_or_else(|| invalid(format!("user {user:?} must have the form name:password")))?;
    Ok(Some(Credentials {
        user: user.to_owned(),
        password: password.to_owned(),
    }))
}
