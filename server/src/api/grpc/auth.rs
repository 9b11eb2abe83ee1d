//! `etcdserverpb.Auth` handler: users, roles and login.

use baton_proto::etcdserverpb as pb;
use baton_proto::log::AssignToken;
use baton_state_machine::has_no_password;
use batond_base::auth::{Passwords, Tokens, UnindexedToken};
use batond_coordination::rpc::Context;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::header;
use batond_coordination::rpc::row::Rpc;
use batond_coordination::rpc::table::auth as rpcs;
use batond_coordination::rpc::write::Write;
use batond_replication::core::ProposeError;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::proposal::Proposal;
use tonic::{Request, Response, Status};

use super::handlers::handlers;

pub(super) struct Auth {
    rpc: Context,
}

impl Auth {
    pub(super) fn new(rpc: &Context) -> Self {
        Self { rpc: rpc.clone() }
    }

    async fn change<R: Rpc<Request: Write>>(
        &self,
        request: Request<R::Request>,
    ) -> Result<Response<<R::Request as Proposal>::Response>, Status> {
        let caller = self.rpc.admit::<R>(&request)?;
        let response = self.rpc.write(&caller, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    /// Hashes a password. Passwordless users get an empty hash.
    async fn hash(&self, password: String, has_none: bool) -> Result<String, RpcError> {
        if has_none {
            return Ok(String::new());
        }
        let passwords = &self.rpc.auth.passwords;
        Ok(passwords.hash(password).await?)
    }

    /// Performs a linearizable read of users and roles.
    async fn read<T>(
        &self,
        look: impl FnOnce(&baton_state_machine::Auth) -> Result<T, RpcError>,
    ) -> Result<(pb::ResponseHeader, T), RpcError> {
        let core = &self.rpc.core;
        let (found, revision) = {
            let state = core.read_barrier().await?.state();
            (look(state.auth())?, state.revision())
        };
        Ok((header::at(core, revision), found))
    }

    /// Verifies the password and issues a token.
    async fn log_in(&self, request: pb::AuthenticateRequest) -> Result<String, RpcError> {
        let core = &self.rpc.core;
        let auth = &self.rpc.auth;
        let barrier = core.read_barrier().await?;
        let pb::AuthenticateRequest { mut name, password } = request;
        let password = Passwords::significant(password);
        loop {
            let (auth_revision, hash) = {
                let state = barrier.state();
                let known = state.auth();
                if !known.is_enabled() {
                    return Err(RpcError::AuthNotEnabled);
                }
                let user = known.users().get(&name);
                if user.is_some_and(has_no_password) {
                    return Err(RpcError::NoPasswordUser);
                }
                let hash = user.map(|user| String::from_utf8_lossy(&user.password).into_owned());
                (known.revision(), hash)
            };
            if hash.is_none() {
                // Freeing an unknown name bounds the memory of queued logins.
                name = String::new();
            }
            if !auth.passwords.verify(&name, password.clone(), hash).await? {
                return Err(RpcError::AuthFailed);
            }
            if let Tokens::Jwt(jwt) = &auth.tokens {
                // If the auth revision has advanced meanwhile, the token is rejected on use.
                let cluster = Some(core.identity().cluster_id);
                let token = jwt.sign_for(cluster, &name, auth_revision, core.clock().now());
                return token.ok_or(RpcError::VerifyOnly);
            }
            let token = UnindexedToken::draw();
            let assign = AssignToken {
                user: name.clone(),
                token_hash: token.hash().into(),
                auth_revision,
            };
            match core.propose(INTERNAL_CALLER, assign).await {
                Ok(_) => {
                    // The proposal may complete before the applied index advances. With an earlier index in the token, other
                    // members would not wait to learn of it.
                    core.read_barrier().await?;
                    return Ok(token.assigned_by(core.applied_index()));
                }
                // The password may have changed with the auth revision: verify again.
                Err(ProposeError::Refused(baton_state_machine::ApplyError::AuthRevisionOld)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

handlers!({
    impl pb::auth_server::Auth for Auth {
        async fn auth_enable(
            &self,
            request: Request<pb::AuthEnableRequest>,
        ) -> Result<Response<pb::AuthEnableResponse>, Status> {
            self.change::<rpcs::AuthEnable>(request).await
        }

        async fn auth_disable(
            &self,
            request: Request<pb::AuthDisableRequest>,
        ) -> Result<Response<pb::AuthDisableResponse>, Status> {
            self.change::<rpcs::AuthDisable>(request).await
        }

        async fn auth_status(
            &self,
            request: Request<pb::AuthStatusRequest>,
        ) -> Result<Response<pb::AuthStatusResponse>, Status> {
            self.rpc.admit::<rpcs::AuthStatus>(&request)?;
            let status = self.read(|auth| Ok((auth.is_enabled(), auth.revision())));
            let (header, (enabled, auth_revision)) = status.await?;
            Ok(Response::new(pb::AuthStatusResponse {
                header: Some(header),
                enabled,
                auth_revision,
            }))
        }

        async fn authenticate(
            &self,
            request: Request<pb::AuthenticateRequest>,
        ) -> Result<Response<pb::AuthenticateResponse>, Status> {
            self.rpc.admit::<rpcs::Authenticate>(&request)?;
            let token = self.log_in(request.into_inner()).await?;
            Ok(Response::new(pb::AuthenticateResponse {
                header: Some(header::now(&self.rpc.core)),
                token,
            }))
        }

        async fn user_add(
            &self,
            request: Request<pb::AuthUserAddRequest>,
        ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::UserAdd>(&request)?;
            let mut request = request.into_inner();
            if request.name.is_empty() {
                return Err(RpcError::NewUserEmpty.into());
            }
            let password = std::mem::take(&mut request.password);
            let has_none = request.options.is_some_and(|options| options.no_password);
            request.hashed_password = self.hash(password, has_none).await?;
            Ok(Response::new(self.rpc.write(&caller, request).await?))
        }

        async fn user_get(
            &self,
            request: Request<pb::AuthUserGetRequest>,
        ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::UserGet>(&request)?;
            let name = request.into_inner().name;
            let found = self.read(|auth| {
                if name != caller.user {
                    auth.permissions_of(Some(&caller))?.everything()?;
                }
                let user = auth.users().get(&name);
                Ok(user.ok_or(RpcError::UserNotFound)?.roles.clone())
            });
            let (header, roles) = found.await?;
            Ok(Response::new(pb::AuthUserGetResponse {
                header: Some(header),
                roles,
            }))
        }

        async fn user_list(
            &self,
            request: Request<pb::AuthUserListRequest>,
        ) -> Result<Response<pb::AuthUserListResponse>, Status> {
            self.rpc.admit::<rpcs::UserList>(&request)?;
            let found = self.read(|auth| Ok(auth.users().keys().cloned().collect()));
            let (header, users) = found.await?;
            Ok(Response::new(pb::AuthUserListResponse {
                header: Some(header),
                users,
            }))
        }

        async fn user_delete(
            &self,
            request: Request<pb::AuthUserDeleteRequest>,
        ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
            self.change::<rpcs::UserDelete>(request).await
        }

        async fn user_change_password(
            &self,
            request: Request<pb::AuthUserChangePasswordRequest>,
        ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::UserChangePassword>(&request)?;
            let mut request = request.into_inner();
            let password = std::mem::take(&mut request.password);
            request.hashed_password = self.hash(password, false).await?;
            Ok(Response::new(self.rpc.write(&caller, request).await?))
        }

        async fn user_grant_role(
            &self,
            request: Request<pb::AuthUserGrantRoleRequest>,
        ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
            self.change::<rpcs::UserGrantRole>(request).await
        }

        async fn user_revoke_role(
            &self,
            request: Request<pb::AuthUserRevokeRoleRequest>,
        ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
            self.change::<rpcs::UserRevokeRole>(request).await
        }

        async fn role_add(
            &self,
            request: Request<pb::AuthRoleAddRequest>,
        ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
            self.change::<rpcs::RoleAdd>(request).await
        }

        async fn role_get(
            &self,
            request: Request<pb::AuthRoleGetRequest>,
        ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::RoleGet>(&request)?;
            let role = request.into_inner().role;
            let found = self.read(|auth| {
                if !auth.has_role(&caller.user, &role) {
                    auth.permissions_of(Some(&caller))?.everything()?;
                }
                auth.permissions(&role).ok_or(RpcError::RoleNotFound)
            });
            let (header, perm) = found.await?;
            Ok(Response::new(pb::AuthRoleGetResponse {
                header: Some(header),
                perm,
            }))
        }

        async fn role_list(
            &self,
            request: Request<pb::AuthRoleListRequest>,
        ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
            self.rpc.admit::<rpcs::RoleList>(&request)?;
            let found = self.read(|auth| Ok(auth.roles().cloned().collect()));
            let (header, roles) = found.await?;
            Ok(Response::new(pb::AuthRoleListResponse {
                header: Some(header),
                roles,
            }))
        }

        async fn role_delete(
            &self,
            request: Request<pb::AuthRoleDeleteRequest>,
        ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
            self.change::<rpcs::RoleDelete>(request).await
        }

        async fn role_grant_permission(
            &self,
            request: Request<pb::AuthRoleGrantPermissionRequest>,
        ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
            self.change::<rpcs::RoleGrantPermission>(request).await
        }

        async fn role_revoke_permission(
            &self,
            request: Request<pb::AuthRoleRevokePermissionRequest>,
        ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
            self.change::<rpcs::RoleRevokePermission>(request).await
        }
    }
});
