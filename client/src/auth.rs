//! The Auth API: users, roles and permissions.

use baton_proto::authpb;
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::auth_client::AuthClient;

use crate::core::call;
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Enables authentication for all clients. A user `root` with the role `root` must exist.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_enable(&self) -> Result<pb::AuthEnableResponse, Error> {
        let policy = self.policy(Rpc::AuthChange);
        call!(
            self,
            policy,
            AuthClient.auth_enable(pb::AuthEnableRequest {})
        )
    }

    /// Disables authentication, which gives every client full access.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_disable(&self) -> Result<pb::AuthDisableResponse, Error> {
        let policy = self.policy(Rpc::AuthChange);
        call!(
            self,
            policy,
            AuthClient.auth_disable(pb::AuthDisableRequest {})
        )
    }

    /// Returns whether authentication is enabled, and the auth revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_status(&self) -> Result<pb::AuthStatusResponse, Error> {
        let policy = self.policy(Rpc::AuthRead);
        call!(
            self,
            policy,
            AuthClient.auth_status(pb::AuthStatusRequest {})
        )
    }

    /// Exchanges a user name and password for an auth token. A client with credentials does this automatically.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn authenticate(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<pb::AuthenticateResponse, Error> {
        let request = pb::AuthenticateRequest {
            name: name.into(),
            password: password.into(),
        };
        call!(
            self,
            self.policy(Rpc::Authenticate),
            AuthClient.authenticate(request)
        )
    }

    /// Adds a user. A user without a password can authenticate only with a client certificate.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_add(
        &self,
        name: impl Into<String>,
        password: Option<String>,
    ) -> Result<pb::AuthUserAddResponse, Error> {
        let no_password = password.is_none();
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: password.unwrap_or_default(),
            options: Some(authpb::UserAddOptions { no_password }),
            hashed_password: String::new(),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.user_add(request)
        )
    }

    /// Returns the roles of a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_get(
        &self,
        name: impl Into<String>,
    ) -> Result<pb::AuthUserGetResponse, Error> {
        let request = pb::AuthUserGetRequest { name: name.into() };
        call!(
            self,
            self.policy(Rpc::AuthRead),
            AuthClient.user_get(request)
        )
    }

    /// Lists all users.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_list(&self) -> Result<pb::AuthUserListResponse, Error> {
        let policy = self.policy(Rpc::AuthRead);
        call!(
            self,
            policy,
            AuthClient.user_list(pb::AuthUserListRequest {})
        )
    }

    /// Deletes a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_delete(
        &self,
        name: impl Into<String>,
    ) -> Result<pb::AuthUserDeleteResponse, Error> {
        let request = pb::AuthUserDeleteRequest { name: name.into() };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.user_delete(request)
        )
    }

    /// Changes a user's password.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_change_password(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<pb::AuthUserChangePasswordResponse, Error> {
        let request = pb::AuthUserChangePasswordRequest {
            name: name.into(),
            password: password.into(),
            hashed_password: String::new(),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.user_change_password(request)
        )
    }

    /// Grants a role to a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_grant_role(
        &self,
        user: impl Into<String>,
        role: impl Into<String>,
    ) -> Result<pb::AuthUserGrantRoleResponse, Error> {
        let request = pb::AuthUserGrantRoleRequest {
            user: user.into(),
            role: role.into(),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.user_grant_role(request)
        )
    }

    /// Revokes a role from a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_revoke_role(
        &self,
        user: impl Into<String>,
        role: impl Into<String>,
    ) -> Result<pb::AuthUserRevokeRoleResponse, Error> {
        let request = pb::AuthUserRevokeRoleRequest {
            name: user.into(),
            role: role.into(),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.user_revoke_role(request)
        )
    }

    /// Adds a role without permissions.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_add(
        &self,
        name: impl Into<String>,
    ) -> Result<pb::AuthRoleAddResponse, Error> {
        let request = pb::AuthRoleAddRequest { name: name.into() };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.role_add(request)
        )
    }

    /// Returns the permissions of a role. The client's namespace is not stripped from their keys.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_get(
        &self,
        role: impl Into<String>,
    ) -> Result<pb::AuthRoleGetResponse, Error> {
        let request = pb::AuthRoleGetRequest { role: role.into() };
        call!(
            self,
            self.policy(Rpc::AuthRead),
            AuthClient.role_get(request)
        )
    }

    /// Lists all roles.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_list(&self) -> Result<pb::AuthRoleListResponse, Error> {
        let policy = self.policy(Rpc::AuthRead);
        call!(
            self,
            policy,
            AuthClient.role_list(pb::AuthRoleListRequest {})
        )
    }

    /// Deletes a role.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_delete(
        &self,
        role: impl Into<String>,
    ) -> Result<pb::AuthRoleDeleteResponse, Error> {
        let request = pb::AuthRoleDeleteRequest { role: role.into() };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.role_delete(request)
        )
    }

    /// Grants a role read or write access to a key range. The client's namespace is not applied, so pass the full keys.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_grant_permission(
        &self,
        role: impl Into<String>,
        permission: authpb::Permission,
    ) -> Result<pb::AuthRoleGrantPermissionResponse, Error> {
        let request = pb::AuthRoleGrantPermissionRequest {
            name: role.into(),
            perm: Some(permission),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.role_grant_permission(request)
        )
    }

    /// Revokes a permission from a role. The range must exactly match the one that was granted.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_revoke_permission(
        &self,
        role: impl Into<String>,
        key: impl Into<Bytes>,
        range_end: impl Into<Bytes>,
    ) -> Result<pb::AuthRoleRevokePermissionResponse, Error> {
        let request = pb::AuthRoleRevokePermissionRequest {
            role: role.into(),
            key: key.into(),
            range_end: range_end.into(),
        };
        call!(
            self,
            self.policy(Rpc::AuthChange),
            AuthClient.role_revoke_permission(request)
        )
    }
}
