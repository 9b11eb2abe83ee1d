//! Builders for the requests that create users and roles and grant permissions.

use baton_proto::authpb::permission::Type;
use baton_proto::authpb::{Permission, UserAddOptions};
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;

use super::kv_ops::prefix_end;
use crate::client::password_of;
use crate::history::Request;

/// A request that adds a user.
pub fn user(name: &str, has_password: bool) -> Request {
    let password = match has_password {
        true => password_of(name),
        false => String::new(),
    };
    let request = pb::AuthUserAddRequest {
        name: name.to_owned(),
        password,
        options: Some(UserAddOptions {
            no_password: !has_password,
        }),
        ..Default::default()
    };
    request.into()
}

/// A request that adds a role without permissions.
pub fn role(name: &str) -> Request {
    let name = name.to_owned();
    pb::AuthRoleAddRequest { name }.into()
}

/// A request that grants a role to a user.
pub fn grant_role(user: &str, role: &str) -> Request {
    let (user, role) = (user.to_owned(), role.to_owned());
    pb::AuthUserGrantRoleRequest { user, role }.into()
}

/// A request that grants a permission to a role.
pub fn grant_permission(role: &str, permission: Permission) -> Request {
    let request = pb::AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(permission),
    };
    request.into()
}

/// A permission for all keys under `prefix`.
pub fn keys(prefix: &str, perm_type: Type) -> Permission {
    Permission {
        perm_type: perm_type.into(),
        key: Bytes::copy_from_slice(prefix.as_bytes()),
        range_end: prefix_end(prefix),
    }
}
