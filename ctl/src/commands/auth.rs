//! `batonctl auth`, `user` and `role`: authentication and role-based access control.

mod app;
mod app_grant;
mod password;
mod recipe_grant;
mod recipe_keys;

use std::ffi::OsString;

use baton_client::{Client, prefix_end};
use baton_proto::authpb;
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use clap::{Args, Subcommand};

use super::{bytes, is_refused_as, range_start, text};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, Reply};
pub use app::App;
use recipe_grant::RecipeGrant;

/// Enable or disable authentication
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl user add root            # the root user must exist first
  batonctl auth enable
  batonctl --user root get greeting")]
pub enum Auth {
    /// Enable authentication: clients must authenticate, and have only the permissions of their roles
    Enable {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Disable authentication, which gives every client full access
    Disable {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Show whether authentication is enabled
    Status {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
}

impl Auth {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (name, arguments) = match &self {
            Self::Enable { arguments } => ("enable", arguments),
            Self::Disable { arguments } => ("disable", arguments),
            Self::Status { arguments } => ("status", arguments),
        };
        if !arguments.is_empty() {
            let text = format!("auth {name} command does not accept any arguments");
            return Err(Failure::arguments(text));
        }
        match self {
            Self::Enable { .. } => {
                enable(context).await?;
                output::print("Authentication Enabled\n")
            }
            Self::Disable { .. } => {
                context.client.auth_disable().await?;
                output::print("Authentication Disabled\n")
            }
            Self::Status { .. } => {
                let response = context.client.auth_status().await?;
                context.output.print(&Reply::AuthStatus(&response))
            }
        }
    }
}

/// Enables authentication. If the root user lacks the root role, grants the role and retries.
async fn enable(context: &Context) -> Result<()> {
    let client = &context.client;
    match client.auth_enable().await {
        Err(error) if is_refused_as(&error, "etcdserver: root user does not have root role") => {}
        enabled => return Ok(enabled.map(|_| ())?),
    }
    ensure_role(client, "root").await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    Ok(())
}

/// Adds a role unless it exists.
async fn ensure_role(client: &Client, name: &str) -> Result<()> {
    match client.role_add(name).await {
        Err(error) if !is_refused_as(&error, "etcdserver: role name already exists") => {
            Err(error.into())
        }
        _ => Ok(()),
    }
}

/// Add, change and delete users
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl user add alice                      # prompts for a password
  batonctl user grant-role alice readers
  batonctl user get alice --detail")]
pub enum User {
    Add(UserAdd),
    /// Delete a user
    #[command(override_usage = "batonctl user delete <NAME>")]
    Delete {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Show the roles of a user
    #[command(override_usage = "batonctl user get [options] <NAME>")]
    Get {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Also show the permissions of each role
        #[arg(long)]
        detail: bool,
    },
    /// List the users
    List {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Change the password of a user
    #[command(override_usage = "batonctl user passwd [options] <NAME>")]
    Passwd {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Prompt for the password on the terminal; with =false, read it from standard input
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true", value_parser = go::parse_bool, action = clap::ArgAction::Set)]
        interactive: bool,
    },
    /// Grant a role to a user
    #[command(override_usage = "batonctl user grant-role <NAME> <ROLE>")]
    GrantRole {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Revoke a role from a user
    #[command(override_usage = "batonctl user revoke-role <NAME> <ROLE>")]
    RevokeRole {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
}

/// Add a user
#[derive(Args, Debug)]
#[command(override_usage = "batonctl user add [options] <NAME or NAME:PASSWORD>")]
pub struct UserAdd {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Prompt for the password on the terminal; with =false, read it from standard input
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true", value_parser = go::parse_bool, action = clap::ArgAction::Set)]
    interactive: bool,
    /// Password of the new user
    #[arg(long, default_value = "", hide_default_value = true)]
    new_user_password: String,
    /// Create a user without a password, who authenticates with a client certificate
    #[arg(long)]
    no_password: bool,
}

fn one_argument<'a>(arguments: &'a [OsString], problem: &str) -> Result<&'a str> {
    match arguments {
        [argument] => text(argument),
        _ => Err(Failure::arguments(problem)),
    }
}

fn two_arguments<'a>(arguments: &'a [OsString], problem: &str) -> Result<(&'a str, &'a str)> {
    match arguments {
        [first, second] => Ok((text(first)?, text(second)?)),
        _ => Err(Failure::arguments(problem)),
    }
}

impl UserAdd {
    async fn run(self, context: &Context) -> Result<()> {
        let name = one_argument(
            &self.arguments,
            "user add command requires user name as its argument",
        )?;
        let (name, password) = if self.no_password {
            (name, String::new())
        } else if !self.new_user_password.is_empty() {
            (name, self.new_user_password.clone())
        } else if let Some((name, password)) = name.split_once(':') {
            if name.is_empty() {
                return Err(Failure::arguments("empty user name is not allowed"));
            }
            (name, password.to_owned())
        } else {
            (name, password::ask(name, self.interactive)?)
        };
        let password = (!self.no_password).then_some(password);
        let response = context.client.user_add(name, password).await?;
        let text = format!("User {name} created");
        let header = response.header.as_ref();
        context.output.print(&Reply::Done(header, text))
    }
}

impl User {
    pub async fn run(self, context: &Context) -> Result<()> {
        let client = &context.client;
        let done = |header: Option<&pb::ResponseHeader>, text: String| {
            context.output.print(&Reply::Done(header, text))
        };
        match self {
            Self::Add(add) => add.run(context).await,
            Self::Delete { arguments } => {
                let name = one_argument(
                    &arguments,
                    "user delete command requires user name as its argument",
                )?;
                let response = client.user_delete(name).await?;
                done(response.header.as_ref(), format!("User {name} deleted"))
            }
            Self::Get { arguments, detail } => {
                let name = one_argument(
                    &arguments,
                    "user get command requires user name as its argument",
                )?;
                get_user(context, name, detail).await
            }
            Self::List { arguments } => {
                if !arguments.is_empty() {
                    return Err(Failure::arguments(
                        "user list command requires no arguments",
                    ));
                }
                let response = client.user_list().await?;
                context.output.print(&Reply::UserList(&response))
            }
            Self::Passwd {
                arguments,
                interactive,
            } => {
                let name = one_argument(
                    &arguments,
                    "user passwd command requires user name as its argument",
                )?;
                let password = password::ask(name, interactive)?;
                let response = client.user_change_password(name, password).await?;
                done(response.header.as_ref(), "Password updated".to_owned())
            }
            Self::GrantRole { arguments } => {
                let (user, role) = two_arguments(
                    &arguments,
                    "user grant command requires user name and role name as its argument",
                )?;
                let response = client.user_grant_role(user, role).await?;
                let text = format!("Role {role} is granted to user {user}");
                done(response.header.as_ref(), text)
            }
            Self::RevokeRole { arguments } => {
                let (name, role) = two_arguments(
                    &arguments,
                    "user revoke-role requires user name and role name as its argument",
                )?;
                let response = client.user_revoke_role(name, role).await?;
                let text = format!("Role {role} is revoked from user {name}");
                done(response.header.as_ref(), text)
            }
        }
    }
}

async fn get_user(context: &Context, name: &str, detail: bool) -> Result<()> {
    let response = context.client.user_get(name).await?;
    if !detail {
        return context.output.print(&Reply::User(name, &response));
    }
    output::print(format!("User: {}\n", output::shown(name)))?;
    for role in &response.roles {
        output::print("\n")?;
        get_role(context, role).await?;
    }
    Ok(())
}

async fn get_role(context: &Context, name: &str) -> Result<()> {
    let response = context.client.role_get(name).await?;
    context.output.print(&Reply::Role(name, &response))
}

/// Add, change and delete roles
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl role add readers
  batonctl role grant-permission readers read --prefix config/
  batonctl role grant-recipe billing lock billing/close-books
  batonctl role get readers")]
pub enum Role {
    /// Add a role
    #[command(override_usage = "batonctl role add <ROLE>")]
    Add {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Delete a role
    #[command(override_usage = "batonctl role delete <ROLE>")]
    Delete {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Show the permissions of a role
    #[command(override_usage = "batonctl role get <ROLE>")]
    Get {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// List the roles
    List {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Grant a role read or write access to a key or a range of keys
    #[command(
        override_usage = "batonctl role grant-permission [options] <ROLE> <read|write|readwrite> <KEY> [RANGE_END]",
        after_help = "\
Examples:
  batonctl role grant-permission readers read greeting
  batonctl role grant-permission app readwrite --prefix app/

For locks, elections, queues and other recipes, use `batonctl role grant-recipe`."
    )]
    GrantPermission(Permission),
    /// Revoke a permission from a role; the key and range must match those of the grant
    #[command(
        override_usage = "batonctl role revoke-permission [options] <ROLE> <KEY> [RANGE_END]"
    )]
    RevokePermission(Permission),
    /// Allow a role to use a lock, election, queue or other recipe, by name or name prefix
    #[command(after_help = "\
Examples:
  batonctl role grant-recipe billing lock nightly-report
  batonctl role grant-recipe billing queue invoices
  batonctl role grant-recipe billing lock --prefix orders/      # orders/1, orders/2, ...
  batonctl role grant-recipe billing all --prefix billing.      # every recipe whose name starts with billing.

End a prefix with a separator: the prefix `billing` also matches `billing2`.")]
    GrantRecipe(RecipeGrant),
    /// Undo a grant-recipe: pass the same kind, name and --prefix
    #[command(after_help = "\
Examples:
  batonctl role revoke-recipe billing queue invoices
  batonctl role revoke-recipe billing all --prefix billing.")]
    RevokeRecipe(RecipeGrant),
}

/// Flags that select the key range of a permission.
#[derive(Args, Debug)]
pub struct Permission {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Apply to all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Apply to all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    from_key: bool,
}

impl Permission {
    fn range(&self, key: &[OsString]) -> Result<(Bytes, Bytes)> {
        if self.prefix && self.from_key {
            return Err(Failure::arguments(
                "--from-key and --prefix flags are mutually exclusive",
            ));
        }
        let (start, end) = match key {
            [key] => (bytes(key), None),
            [key, end, ..] => (bytes(key), Some(bytes(end))),
            [] => return Err(Failure::arguments("no key is given")),
        };
        let open = Bytes::from_static(b"\0");
        match end {
            Some(_) if self.prefix => Err(Failure::arguments(
                "unexpected endkey argument with --prefix flag",
            )),
            Some(_) if self.from_key => Err(Failure::arguments(
                "unexpected endkey argument with --from-key flag",
            )),
            Some(end) => Ok((range_start(start), end)),
            None if self.from_key || self.prefix && start.is_empty() => {
                Ok((range_start(start), open))
            }
            None if self.prefix => {
                let end = prefix_end(&start);
                Ok((start, end))
            }
            None => Ok((range_start(start), Bytes::new())),
        }
    }
}

impl Role {
    pub async fn run(self, context: &Context) -> Result<()> {
        let client = &context.client;
        let done = |header: Option<&pb::ResponseHeader>, text: String| {
            context.output.print(&Reply::Done(header, text))
        };
        match self {
            Self::Add { arguments } => {
                let name = one_argument(
                    &arguments,
                    "role add command requires role name as its argument",
                )?;
                let response = client.role_add(name).await?;
                done(response.header.as_ref(), format!("Role {name} created"))
            }
            Self::Delete { arguments } => {
                let name = one_argument(
                    &arguments,
                    "role delete command requires role name as its argument",
                )?;
                let response = client.role_delete(name).await?;
                done(response.header.as_ref(), format!("Role {name} deleted"))
            }
            Self::Get { arguments } => {
                let name = one_argument(
                    &arguments,
                    "role get command requires role name as its argument",
                )?;
                get_role(context, name).await
            }
            Self::List { arguments } => {
                if !arguments.is_empty() {
                    return Err(Failure::arguments(
                        "role list command requires no arguments",
                    ));
                }
                let response = client.role_list().await?;
                context.output.print(&Reply::RoleList(&response))
            }
            Self::GrantPermission(permission) => {
                let [role, kind, key @ ..] = &permission.arguments[..] else {
                    return Err(Failure::arguments(GRANT_NEEDS));
                };
                if key.is_empty() {
                    return Err(Failure::arguments(GRANT_NEEDS));
                }
                let (role, kind) = (text(role)?, text(kind)?);
                let perm_type = authpb::permission::Type::from_str_name(&kind.to_uppercase())
                    .ok_or_else(|| {
                        Failure::arguments(format!("invalid permission type: {kind}"))
                    })?;
                let (key, range_end) = permission.range(key)?;
                let permitted = authpb::Permission {
                    perm_type: perm_type.into(),
                    key,
                    range_end,
                };
                let response = client.role_grant_permission(role, permitted).await?;
                done(response.header.as_ref(), format!("Role {role} updated"))
            }
            Self::GrantRecipe(grant) => grant.grant(context).await,
            Self::RevokeRecipe(grant) => grant.revoke(context).await,
            Self::RevokePermission(permission) => {
                let [role, key @ ..] = &permission.arguments[..] else {
                    return Err(Failure::arguments(REVOKE_NEEDS));
                };
                if key.is_empty() {
                    return Err(Failure::arguments(REVOKE_NEEDS));
                }
                let role = text(role)?;
                let (start, range_end) = permission.range(key)?;
                let what = revoked(&bytes(&key[0]), &range_end);
                let response = client.role_revoke_permission(role, start, range_end);
                let response = response.await?;
                let text = format!("Permission of {what} is revoked from role {role}");
                done(response.header.as_ref(), text)
            }
        }
    }
}

const GRANT_NEEDS: &str =
    "role grant command requires role name, permission type, and key [endkey] as its argument";
const REVOKE_NEEDS: &str =
    "role revoke-permission command requires role name and key [endkey] as its argument";

fn revoked(key: &[u8], end: &[u8]) -> String {
    let key = String::from_utf8_lossy(key);
    match end {
        b"" => format!("key {key}"),
        b"\0" => format!("range [{key}, <open ended>"),
        end => format!("range [{key}, {})", String::from_utf8_lossy(end)),
    }
}
