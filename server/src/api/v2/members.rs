//! `/v2/members` and `/v2/machines` handlers.

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::MemberRefusal;
use baton_proto::peer::member_change::Kind;
use batond_base::config::{Url, member_id};
use batond_coordination::rpc::field_limits;
use batond_replication::core::MembersError;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode, request as head};
use serde::{Deserialize, Serialize};

use super::{V2, json};
use crate::api::http::{BodyError, HttpResponse, build_response, error, method_not_allowed};

pub(super) const JSON: &str = "application/json";

#[derive(Deserialize)]
struct Wanted {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Vec<String>,
}

#[derive(Serialize)]
struct MemberListJson<'a> {
    members: Vec<MemberJson<'a>>,
}

/// The field order matches etcd's.
#[derive(Serialize)]
struct MemberJson<'a> {
    id: String,
    name: &'a str,
    #[serde(rename = "peerURLs")]
    peer_urls: &'a [String],
    #[serde(rename = "clientURLs")]
    client_urls: &'a [String],
}

impl<'a> From<&'a Member> for MemberJson<'a> {
    fn from(member: &'a Member) -> Self {
        Self {
            id: format!("{:x}", member.id),
            name: &member.name,
            peer_urls: &member.peer_ur_ls,
            client_urls: &member.client_ur_ls,
        }
    }
}

impl V2 {
    /// Serves `/v2/members`. `id` is the rest of the URL path.
    pub(super) async fn members(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
        id: &[u8],
    ) -> HttpResponse {
        if let Some(refusal) = method_not_allowed(request, "GET,POST,DELETE,PUT") {
            return refusal;
        }
        let caller = match request.method {
            Method::GET => self.caller(request).await.map_err(HttpError::from),
            _ => self.root(request).await,
        };
        if let Err(refusal) = caller {
            return self.with_cluster_id(refusal.into_response());
        }
        let id = String::from_utf8_lossy(id);
        let result = match request.method {
            Method::GET => self.find(&id),
            Method::POST => self.add(request, body).await,
            _ if id.is_empty() => {
                let refusal = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
                return self.with_cluster_id(refusal);
            }
            Method::PUT => self.update(request, body, &id).await,
            _ => self.remove(&id).await,
        };
        self.with_cluster_id(result.unwrap_or_else(HttpError::into_response))
    }

    fn find(&self, id: &str) -> Result<HttpResponse, HttpError> {
        let leader = self.core.membership().raft_status().leader;
        let state = self.core.stale_state();
        let members = state.members();
        match id {
            "" => {
                let members = members.values().map(MemberJson::from).collect();
                Ok(line(StatusCode::OK, &MemberListJson { members }))
            }
            "leader" => match members.get(&leader) {
                Some(leader) => Ok(line(StatusCode::OK, &MemberJson::from(leader))),
                None => Err(refuse(StatusCode::SERVICE_UNAVAILABLE, "During election")),
            },
            _ => Err(refuse(StatusCode::NOT_FOUND, "Not found")),
        }
    }

    async fn add(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
    ) -> Result<HttpResponse, HttpError> {
        let peer_ur_ls = parse_peer_urls(request, body)?;
        let unique = self.core.unique_id();
        let member = Member {
            id: member_id(&peer_ur_ls, "", Some(unique)),
            peer_ur_ls,
            ..Member::default()
        };
        self.change_members(Kind::Add(member.clone()), "").await?;
        Ok(line(StatusCode::CREATED, &MemberJson::from(&member)))
    }

    async fn update(
        &self,
        request: &head::Parts,
        body: Result<Bytes, BodyError>,
        id: &str,
    ) -> Result<HttpResponse, HttpError> {
        let member = Member {
            id: parse(id)?,
            peer_ur_ls: parse_peer_urls(request, body)?,
            ..Member::default()
        };
        self.change_members(Kind::Update(member), id).await
    }

    async fn remove(&self, id: &str) -> Result<HttpResponse, HttpError> {
        let number = parse(id)?;
        if self.core.membership().was_removed(number) {
            let why = format!("Member permanently removed: {id}");
            return Err(refuse(StatusCode::GONE, why));
        }
        self.change_members(Kind::Remove(number), id).await
    }

    async fn change_members(&self, change: Kind, id: &str) -> Result<HttpResponse, HttpError> {
        let Err(why) = self.core.membership().change(change).await else {
            return Ok(build_response(StatusCode::NO_CONTENT, JSON, ""));
        };
        Err(match why {
            MembersError::Refused(MemberRefusal::NotFound) => unknown(id),
            MembersError::Refused(MemberRefusal::UrlExists) => {
                refuse(StatusCode::CONFLICT, "membership: peerURL exists")
            }
            MembersError::Refused(MemberRefusal::IdExists) => {
                refuse(StatusCode::CONFLICT, "membership: ID exists")
            }
            MembersError::Refused(_) | MembersError::Failed(_) => {
                tracing::warn!(%why, "membership change through the v2 API failed");
                refuse(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
            }
        })
    }

    /// Serves `/v2/machines`: the client URLs of all members.
    pub(super) async fn machines(&self, request: &head::Parts) -> HttpResponse {
        if let Some(refusal) = method_not_allowed(request, "GET,HEAD") {
            return refusal;
        }
        if let Err(refusal) = self.caller(request).await {
            return HttpError::from(refusal).into_response();
        }
        let mut urls: Vec<_> = {
            let state = self.core.stale_state();
            let members = state.members().values();
            members.flat_map(|m| m.client_ur_ls.clone()).collect()
        };
        urls.sort();
        build_response(StatusCode::OK, "text/plain; charset=utf-8", urls.join(", "))
    }
}

fn parse(id: &str) -> Result<u64, HttpError> {
    u64::from_str_radix(id, 16).map_err(|_| unknown(id))
}

fn unknown(id: &str) -> HttpError {
    refuse(StatusCode::NOT_FOUND, format!("No such member: {id}"))
}

/// Parses and validates the peer URLs in the request body.
fn parse_peer_urls(
    request: &head::Parts,
    body: Result<Bytes, BodyError>,
) -> Result<Vec<String>, HttpError> {
    let kind = request.headers.get(CONTENT_TYPE);
    let kind = kind.map_or("", |kind| kind.to_str().unwrap_or_default());
    if kind.split(';').next() != Some(JSON) {
        let why = format!("Bad Content-Type {kind}, accept {JSON}");
        return Err(refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    let body = body.map_err(|unread| refuse(unread.status, unread.reason))?;
    let invalid = |why: String| refuse(StatusCode::BAD_REQUEST, why);
    let wanted: Wanted = serde_json::from_slice(&body).map_err(|why| invalid(why.to_string()))?;
    if wanted.peer_urls.is_empty() {
        return Err(invalid("no valid URLs given".to_owned()));
    }
    field_limits::peer_urls(&wanted.peer_urls).map_err(|why| invalid(why.to_string()))?;
    let urls = Url::parse_peers(&wanted.peer_urls).map_err(invalid)?;
    Ok(urls.iter().map(Url::to_string).collect())
}

pub(super) fn line(status: StatusCode, content: &impl Serialize) -> HttpResponse {
    let text = serde_json::to_string(content).unwrap_or_default();
    // Escape HTML characters as Go's JSON encoder does.
    let text = text.replace('<', "\\u003c").replace('>', "\\u003e");
    let text = text.replace('&', "\\u0026");
    build_response(status, JSON, text + "\n")
}

pub(super) fn unauthorized() -> HttpError {
    refuse(StatusCode::UNAUTHORIZED, "Insufficient credentials")
}

pub(super) fn refuse(status: StatusCode, why: impl Into<String>) -> HttpError {
    let why = why.into();
    HttpError { status, why }
}

/// An error response. `/v2/keys` has its own [error format](super::error).
pub(super) struct HttpError {
    status: StatusCode,
    why: String,
}

impl HttpError {
    pub(super) fn into_response(self) -> HttpResponse {
        let mut text = "{\"message\":".to_owned();
        json::quote(self.why.as_bytes(), &mut text);
        build_response(self.status, JSON, text + "}")
    }
}
