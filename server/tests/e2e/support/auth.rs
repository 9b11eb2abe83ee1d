//! Test fixture: users, roles and authenticated calls. A user's password is its name unless stated otherwise.

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;
use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::v1;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member};
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::http::post;
use super::{requests, start_cluster};
use crate::baton;

/// Users and their permission on the keys under `k/`.
pub const USERS: [(&str, Option<Type>); 4] = [
    ("none", None),
    ("reader", Some(Type::Read)),
    ("writer", Some(Type::Write)),
    ("both", Some(Type::Readwrite)),
];

/// Returns a request that carries an auth token.
pub fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let token = token.parse().expect("ASCII");
    request.metadata_mut().insert("token", token);
    request
}

/// Sends one message and returns the first response. This works for unary and streaming RPCs alike.
pub async fn call_rpc<Q, A>(
    channel: Channel,
    path: &'static str,
    token: Option<String>,
    message: Q,
) -> Result<A, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    let messages = futures_util::stream::iter([message]);
    let request = match token {
        Some(token) => with_token(&token, messages),
        None => Request::new(messages),
    };
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.expect("the server runs");
    let path = PathAndQuery::from_static(path);
    let codec = ProstCodec::<Q, A>::default();
    let responses = grpc.streaming(request, path, codec).await?;
    let first = responses.into_inner().message().await?;
    Ok(first.unwrap_or_default())
}

/// Opens a session whose hold 1 is `lock`, and returns its ID.
pub async fn session_holding(channel: &Channel, token: Option<String>, lock: &str) -> i64 {
    let open = v1::OpenSessionRequest {
        ttl_ms: 3_600_000,
        ..v1::OpenSessionRequest::default()
    };
    let opened = call_rpc(
        channel.clone(),
        "/baton.v1.Baton/OpenSession",
        token.clone(),
        open,
    );
    let v1::OpenSessionResponse { session, .. } = opened.await.expect("a session");
    let acquire = v1::AcquireRequest {
        session,
        id: 1,
        what: Some(v1::acquire_request::What::Lock(lock.to_owned())),
        ..v1::AcquireRequest::default()
    };
    let acquired = call_rpc::<_, ()>(channel.clone(), "/baton.v1.Baton/Acquire", token, acquire);
    acquired.await.expect("a hold");
    session
}

pub async fn authenticate(channel: &Channel, name: &str) -> String {
    let request = pb::AuthenticateRequest {
        name: name.into(),
        password: name.into(),
    };
    let mut auth = AuthClient::new(channel.clone());
    let response = auth.authenticate(request);
    response
        .await
        .expect("the password is right")
        .into_inner()
        .token
}

pub async fn add_user(auth: &mut AuthClient<Channel>, name: &str, role: Option<&str>) {
    let user = pb::AuthUserAddRequest {
        name: name.into(),
        password: name.into(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("a user");
    if let Some(role) = role {
        let grant = pb::AuthUserGrantRoleRequest {
            user: name.into(),
            role: role.into(),
        };
        auth.user_grant_role(grant).await.expect("a role");
    }
}

/// Adds the users and enables authentication.
pub async fn enable_auth(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    for (name, permission_type) in USERS {
        if let Some(permission_type) = permission_type {
            let role = pb::AuthRoleAddRequest { name: name.into() };
            auth.role_add(role).await.expect("a role");
            let permission = Permission {
                perm_type: permission_type.into(),
                key: "k/".into(),
                range_end: "k0".into(),
            };
            let grant = pb::AuthRoleGrantPermissionRequest {
                name: name.into(),
                perm: Some(permission),
            };
            auth.role_grant_permission(grant)
                .await
                .expect("a permission");
        }
        add_user(&mut auth, name, permission_type.map(|_| name)).await;
    }
    add_user(&mut auth, "root", Some("root")).await;
    auth.auth_enable(pb::AuthEnableRequest {})
        .await
        .expect("enable authentication");
}

/// Enables authentication through the JSON gateway. The only user is `root`, with the password `1`.
pub async fn enable_auth_over_http(member: &Member) {
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"1"}"#),
        ("/v3/auth/role/add", r#"{"name":"root"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", ""),
    ] {
        let page = post(member, path, "", body).await;
        assert_eq!(page.status, 200, "{path}: {page:?}");
    }
}

/// A single member with authentication enabled.
pub struct AuthServer {
    pub cluster: Cluster,
    pub client: Client,
    /// The token of root.
    pub root: String,
    /// The token of the user `both`.
    pub user: String,
}

impl AuthServer {
    pub async fn start(flags: &[&str]) -> Self {
        let program = flags.iter().fold(baton(), |it, flag| it.flag(*flag));
        let cluster = start_cluster(&program.flag("--bcrypt-cost=4"), 1).await;
        let client = cluster.members[0].client();
        let channel = client.channel();
        enable_auth(&channel).await;
        Self {
            root: authenticate(&channel, "root").await,
            user: authenticate(&channel, "both").await,
            cluster,
            client,
        }
    }

    pub async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        token: &str,
        path: &'static str,
        message: Q,
    ) -> Result<A, Status> {
        call_rpc(self.client.channel(), path, Some(token.to_owned()), message).await
    }

    /// Makes a call that must succeed.
    pub async fn as_root(&self, path: &'static str, message: impl Message + 'static) {
        self.call(&self.root, path, message).await.expect(path)
    }

    pub async fn put(&self, key: &'static str) {
        let put = requests::put(key);
        self.as_root("/etcdserverpb.KV/Put", put).await;
    }

    /// Returns the number of keys in a range.
    pub async fn count(&self, range: pb::RangeRequest) -> i64 {
        let found = self.call(&self.root, "/etcdserverpb.KV/Range", range);
        let found: pb::RangeResponse = found.await.expect("a range");
        found.count
    }

    /// Revokes the role that has the same name as the user.
    pub async fn revoke_role(&self, name: &str) {
        let revoke = pb::AuthUserRevokeRoleRequest {
            name: name.into(),
            role: name.into(),
        };
        let path = "/etcdserverpb.Auth/UserRevokeRole";
        self.as_root(path, revoke).await;
    }

    pub async fn change_password(&self, name: &str) {
        let change = pb::AuthUserChangePasswordRequest {
            name: name.into(),
            password: "another".into(),
            ..Default::default()
        };
        let path = "/etcdserverpb.Auth/UserChangePassword";
        self.as_root(path, change).await;
    }
}
