//! Replicated authentication state: users, roles and permissions.

mod grants;
mod needs;
mod session_bindings;
mod session_keys;

use std::collections::BTreeMap;

use baton_proto::authpb::{Permission, User, UserAddOptions};
use baton_proto::etcdserverpb as pb;
use baton_proto::log::{AssignToken, Caller, StoredAuth};

pub use grants::{Access, HOLD_TOMBSTONES_LEVEL, Permissions, RECIPE_RULES_LEVEL};
pub(crate) use grants::{Role, is_range};

use crate::applied::Changes;
use crate::visits::Counted;
use crate::{ApplyError, Effect, Response, rows};

/// Name of the superuser and of its role.
pub const ROOT: &str = "root";

/// Users and roles.
#[derive(Clone, Debug, PartialEq)]
pub struct Auth {
    is_enabled: bool,
    revision: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Role>,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            is_enabled: false,
            revision: 1,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }
}

impl Auth {
    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the auth revision, which increases with each change to users or roles.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All users by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The names of all roles, in order.
    pub fn roles(&self) -> impl Iterator<Item = &String> {
        self.roles.keys()
    }

    /// Returns a role's permissions sorted by key, or `None` if the role does not exist.
    pub fn permissions(&self, role: &str) -> Option<Vec<Permission>> {
        let stored = self.roles.get(role)?;
        Some(if role == ROOT {
            vec![grants::everything()]
        } else {
            stored.permissions().to_vec()
        })
    }

    /// Whether a user has a role.
    pub fn has_role(&self, user: &str, role: &str) -> bool {
        let user = self.users.get(user);
        user.is_some_and(|user| user.roles.iter().any(|name| name == role))
    }

    /// Returns a caller's permissions. Internal requests (`None`) are unrestricted, as are all requests while authentication
    /// is disabled.
    ///
    /// # Errors
    /// Authentication is enabled, and the caller is anonymous or its user no longer exists.
    pub fn permissions_of(&self, caller: Option<&Caller>) -> Result<Permissions<'_>, ApplyError> {
        let caller = match caller {
            Some(caller) if self.is_enabled => &caller.user,
            _ => return Ok(Permissions::EVERYTHING),
        };
        if caller.is_empty() {
            return Err(ApplyError::UserEmpty);
        }
        let user = self.users.get(caller).ok_or(ApplyError::PermissionDenied)?;
        if user.roles.iter().any(|role| role == ROOT) {
            return Ok(Permissions::EVERYTHING);
        }
        Ok(Permissions::of(user, &self.roles))
    }

    pub(crate) fn restore(&mut self, stored: &StoredAuth) {
        self.is_enabled = stored.enabled;
        self.revision = stored.revision;
    }

    pub(crate) fn restore_user(&mut self, name: String, user: User) {
        self.users.insert(name, user);
    }

    pub(crate) fn restore_role(&mut self, name: String, permissions: Vec<Permission>) {
        self.roles.insert(name, Role::new(permissions));
    }

    fn changed(&mut self, changes: &mut Changes) {
        self.revision += 1;
        self.stored(changes);
    }

    fn stored(&self, changes: &mut Changes) {
        changes.rows.push(rows::auth(&StoredAuth {
            enabled: self.is_enabled,
            revision: self.revision,
        }));
        changes.effects.push(Effect::AuthChanged);
    }

    pub(crate) fn enable(&mut self, changes: &mut Changes) -> Result<Response, ApplyError> {
        if !self.is_enabled {
            let root = self.users.get(ROOT).ok_or(ApplyError::RootUserMissing)?;
            if !root.roles.iter().any(|role| role == ROOT) {
                return Err(ApplyError::RootRoleMissing);
            }
            self.is_enabled = true;
            self.stored(changes);
        }
        Ok(Response::AuthEnable(pb::AuthEnableResponse::default()))
    }

    pub(crate) fn disable(&mut self, changes: &mut Changes) -> Result<Response, ApplyError> {
        if self.is_enabled {
            self.is_enabled = false;
            changes.effects.push(Effect::AllTokensEnded);
            self.changed(changes);
        }
        Ok(Response::AuthDisable(pb::AuthDisableResponse::default()))
    }

    pub(crate) fn add_user(
        &mut self,
        request: &pb::AuthUserAddRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let name = &request.name;
        if name.is_empty() {
            return Err(ApplyError::UserEmpty);
        }
        if self.users.contains_key(name) {
            return Err(ApplyError::UserExists);
        }
        let user = User {
            name: name.clone().into(),
            password: request.hashed_password.clone().into(),
            roles: Vec::new(),
            options: Some(request.options.unwrap_or_default()),
        };
        self.put_user(user, changes);
        self.changed(changes);
        Ok(Response::UserAdd(pb::AuthUserAddResponse::default()))
    }

    pub(crate) fn delete_user(
        &mut self,
        request: &pb::AuthUserDeleteRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let name = &request.name;
        if self.is_enabled && name == ROOT {
            return Err(ApplyError::InvalidAuthManagement);
        }
        self.users.remove(name).ok_or(ApplyError::UserNotFound)?;
        changes.rows.push(rows::removed_user(name));
        self.end_tokens(name, changes);
        self.changed(changes);
        Ok(Response::UserDelete(pb::AuthUserDeleteResponse::default()))
    }

    pub(crate) fn change_password(
        &mut self,
        request: &pb::AuthUserChangePasswordRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let mut user = self.user(&request.name)?.clone();
        if !has_no_password(&user) {
            user.password = request.hashed_password.clone().into();
        }
        self.put_user(user, changes);
        self.end_tokens(&request.name, changes);
        self.changed(changes);
        let response = pb::AuthUserChangePasswordResponse::default();
        Ok(Response::UserChangePassword(response))
    }

    pub(crate) fn grant_role(
        &mut self,
        request: &pb::AuthUserGrantRoleRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let mut user = self.user(&request.user)?.clone();
        let role = &request.role;
        if role != ROOT && !self.roles.contains_key(role) {
            return Err(ApplyError::RoleNotFound);
        }
        if let Err(at) = user.roles.binary_search(role) {
            user.roles.insert(at, role.clone());
            self.put_user(user, changes);
            self.changed(changes);
        }
        let response = pb::AuthUserGrantRoleResponse::default();
        Ok(Response::UserGrantRole(response))
    }

    pub(crate) fn revoke_role(
        &mut self,
        request: &pb::AuthUserRevokeRoleRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if self.is_enabled && request.name == ROOT && request.role == ROOT {
            return Err(ApplyError::InvalidAuthManagement);
        }
        let mut user = self.user(&request.name)?.clone();
        let at = user.roles.binary_search(&request.role);
        user.roles
            .remove(at.map_err(|_| ApplyError::RoleNotGranted)?);
        self.put_user(user, changes);
        self.changed(changes);
        let response = pb::AuthUserRevokeRoleResponse::default();
        Ok(Response::UserRevokeRole(response))
    }

    pub(crate) fn add_role(
        &mut self,
        request: &pb::AuthRoleAddRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let name = &request.name;
        if name.is_empty() {
            return Err(ApplyError::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(ApplyError::RoleExists);
        }
        self.put_role(name, Vec::new(), changes);
        self.changed(changes);
        Ok(Response::RoleAdd(pb::AuthRoleAddResponse::default()))
    }

    pub(crate) fn delete_role(
        &mut self,
        request: &pb::AuthRoleDeleteRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let name = &request.role;
        if self.is_enabled && name == ROOT {
            return Err(ApplyError::InvalidAuthManagement);
        }
        self.roles.remove(name).ok_or(ApplyError::RoleNotFound)?;
        changes.rows.push(rows::removed_role(name));
        for user in self.users.values_mut().counted() {
            if let Ok(at) = user.roles.binary_search(name) {
                user.roles.remove(at);
                changes.rows.push(rows::user(user));
            }
        }
        self.changed(changes);
        Ok(Response::RoleDelete(pb::AuthRoleDeleteResponse::default()))
    }

    pub(crate) fn grant_permission(
        &mut self,
        request: &pb::AuthRoleGrantPermissionRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let granted = request.perm.as_ref();
        let granted = granted.ok_or(ApplyError::PermissionNotGiven)?;
        if !is_range(granted) {
            return Err(ApplyError::InvalidAuthManagement);
        }
        let role = self.roles.get(&request.name);
        let mut permissions = role.ok_or(ApplyError::RoleNotFound)?.permissions().to_vec();
        let place = |of: &Permission| (of.key.clone(), of.range_end.clone());
        match permissions.binary_search_by_key(&place(granted), place) {
            Ok(at) => permissions[at].perm_type = granted.perm_type,
            Err(at) => permissions.insert(at, granted.clone()),
        }
        self.put_role(&request.name, permissions, changes);
        self.changed(changes);
        let response = pb::AuthRoleGrantPermissionResponse::default();
        Ok(Response::RoleGrantPermission(response))
    }

    pub(crate) fn revoke_permission(
        &mut self,
        request: &pb::AuthRoleRevokePermissionRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let role = self.roles.get(&request.role);
        let mut permissions = role.ok_or(ApplyError::RoleNotFound)?.permissions().to_vec();
        let before = permissions.len();
        permissions.retain(|of| of.key != request.key || of.range_end != request.range_end);
        if permissions.len() == before {
            return Err(ApplyError::PermissionNotGranted);
        }
        self.put_role(&request.role, permissions, changes);
        self.changed(changes);
        let response = pb::AuthRoleRevokePermissionResponse::default();
        Ok(Response::RoleRevokePermission(response))
    }

    /// Registers a user's token on all members, unless the password may have changed since it was verified.
    pub(crate) fn assign_token(
        &self,
        request: &AssignToken,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if !self.is_enabled {
            return Err(ApplyError::AuthNotEnabled);
        }
        if request.auth_revision != self.revision {
            return Err(ApplyError::AuthRevisionOld);
        }
        changes.effects.push(Effect::TokenAssigned {
            user: request.user.clone(),
            token_hash: request.token_hash.clone(),
        });
        Ok(Response::Done)
    }

    fn user(&self, name: &str) -> Result<&User, ApplyError> {
        self.users.get(name).ok_or(ApplyError::UserNotFound)
    }

    fn put_user(&mut self, user: User, changes: &mut Changes) {
        changes.rows.push(rows::user(&user));
        self.users.insert(rows::name_of(&user.name), user);
    }

    fn put_role(&mut self, name: &str, permissions: Vec<Permission>, changes: &mut Changes) {
        changes.rows.push(rows::role(name, &permissions));
        self.roles.insert(name.to_owned(), Role::new(permissions));
    }

    fn end_tokens(&self, user: &str, changes: &mut Changes) {
        changes.effects.push(Effect::TokensEnded {
            user: user.to_owned(),
        });
    }
}

/// Whether the user can authenticate only with a certificate.
pub fn has_no_password(user: &User) -> bool {
    matches!(user.options, Some(UserAddOptions { no_password: true }))
}
