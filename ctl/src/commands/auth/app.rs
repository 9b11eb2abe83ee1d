//! `batonctl app`: adds an application's role, user and credentials file, and removes the application. Every step can be repeated.

use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_client::{Client, Credentials, Refusal};
use clap::{Args, Subcommand};
use tokio::time::Instant;

use super::app_grant::Grant;
use super::{ensure_role, password};
use crate::commands::{plain_name, random_secret};
use crate::context::Context;
use crate::env_file::{self, APPS_DIRECTORY, CA_FILE};
use crate::error::{Failure, Result, certificate_hint};
use crate::files::{self, PUBLIC, SECRET};
use crate::go;
use crate::output::{self, print_stderr};
use crate::progress::waiting;

const CREDENTIALS_FILE: &str = "client.env";
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Add and remove applications, with their grants and credentials
#[derive(Debug, Subcommand)]
pub enum App {
    Add(Add),
    Remove(Remove),
}

/// Create a user and a role for an application, and write its credentials
#[derive(Args, Debug)]
#[command(after_help = "\
Without --grant or --backup, a new application may use the recipes and keys whose names start with
`NAME.` or `NAME/`. Running the command again adds grants and keeps the password.

Examples:
  batonctl app add billing
  batonctl app add billing --grant queue:invoices --grant 'lock:orders/*' --grant 'read:config/*'
  batonctl app add backups --backup --password-file /run/secrets/backups")]
pub struct Add {
    /// Name of the user and of its role
    #[arg(value_parser = plain_name)]
    name: String,
    /// Allow a recipe (a kind of `role grant-recipe`) or a key (read, readwrite); NAME* is a prefix; repeatable
    #[arg(long, value_name = "KIND:NAME")]
    grant: Vec<Grant>,
    /// Allow saving backups, which contain all data
    #[arg(long)]
    backup: bool,
    /// Read the password from a file; credentials are then written only with --out
    #[arg(long, value_name = "FILE", group = "secret")]
    password_file: Option<PathBuf>,
    /// Like --password-file, but read this environment variable
    #[arg(long, value_name = "VARIABLE", group = "secret")]
    password_env: Option<String>,
    /// Generate a new password, which logs out the application's running clients
    #[arg(long, group = "secret")]
    rotate_password: bool,
    /// Directory for the credentials [default: apps/NAME, beside --env-file if that is set]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// How long to wait for the cluster
    #[arg(long, default_value = "2m", value_parser = go::parse_duration)]
    wait: Duration,
}

impl Add {
    pub async fn run(self, context: &Context) -> Result<()> {
        if self.name == "root" {
            return Err(Failure::arguments(
                "root is the administrator: choose another name for the application",
            ));
        }
        let given = self.given_password()?;
        let directory = self.out.clone().or_else(|| {
            let sibling = context.flags.env_file.clone().unwrap_or_default();
            given
                .is_none()
                .then(|| sibling.with_file_name(APPS_DIRECTORY).join(&self.name))
        });
        let given = given.or_else(|| self.rotate_password.then(random_secret));
        // All attempts share one new password, because one that timed out may still create the user.
        let fresh = random_secret();
        let apply = async || {
            self.apply(context, given.as_deref(), &fresh, directory.as_deref())
                .await
        };
        let grants = waiting("waiting for the cluster", retry(self.wait, apply)).await?;
        self.report(
            context,
            &grants,
            directory.map(|it| it.join(CREDENTIALS_FILE)),
        )
    }

    fn given_password(&self) -> Result<Option<String>> {
        let (source, text) = match (&self.password_file, &self.password_env) {
            (Some(path), _) => (path.display().to_string(), files::read(path)?),
            (_, Some(name)) => (
                // A common mistake passes the password itself as the name.
                "the variable that --password-env names".to_owned(),
                std::env::var(name).unwrap_or_default(),
            ),
            (None, None) => return Ok(None),
        };
        password::only_line(&source, &text).map(Some)
    }

    /// Makes one attempt, and returns the grants that it made. Only a `given` password replaces that of an existing user.
    async fn apply(
        &self,
        context: &Context,
        given: Option<&str>,
        fresh: &str,
        directory: Option<&Path>,
    ) -> Result<Vec<Grant>> {
        let (client, name) = (&context.client, &self.name);
        let saved = directory
            .map(|it| self.saved_password(it))
            .transpose()?
            .flatten();
        let exists = client.user_list().await?.users.contains(name);
        let is_enabled = client.auth_status().await?.enabled;
        // The user may have been deleted because its saved password leaked.
        let known = given.or(saved.as_deref().filter(|_| exists));
        let is_current = match known {
            Some(password) if exists && is_enabled => accepts(client, name, password).await?,
            // Passwords cannot be verified while authentication is disabled.
            Some(_) => given.is_none(),
            None => false,
        };
        if exists && !is_current && given.is_none() {
            return Err(Failure::error(format!(
                "user {name} exists, but its current password is not in the credentials directory: pass --out with the \
                 directory that has it, --password-file, or --rotate-password. Nothing was changed"
            )));
        }
        let login = Credentials {
            user: name.clone(),
            password: known.unwrap_or(fresh).to_owned(),
        };
        // The file comes first, so that the cluster never has a password that is recorded nowhere.
        if let Some(directory) = directory {
            save(context, directory, &login)?;
        }
        if known.is_none() && saved.is_some_and(|it| it != fresh) {
            print_stderr(format_args!(
                "user {name} did not exist, so it gets a new password: deploy the credentials again"
            ));
        }
        // The grants precede the user, so that an interrupted run still completes the default grants.
        let grants = self.grants(exists);
        ensure_role(client, name).await?;
        for grant in &grants {
            grant.apply(client, name).await?;
        }
        if !exists {
            client.user_add(name, Some(login.password)).await?;
        } else if !is_current {
            client.user_change_password(name, login.password).await?;
        }
        client.user_grant_role(name, name).await?;
        if !is_enabled {
            print_stderr(
                "Warning: authentication is disabled, so every client has full access: see `batonctl auth --help`",
            );
        }
        Ok(grants)
    }

    fn grants(&self, exists: bool) -> Vec<Grant> {
        let mut grants = self.grant.clone();
        grants.extend(self.backup.then_some(Grant::Backup));
        if grants.is_empty() && !exists {
            grants.extend(Grant::defaults(&self.name));
        }
        grants
    }

    fn saved_password(&self, directory: &Path) -> Result<Option<String>> {
        let file = directory.join(CREDENTIALS_FILE);
        if !file.exists() {
            return Ok(None);
        }
        match env_file::credentials(&file)? {
            Some(login) if login.user == self.name => Ok(Some(login.password)),
            _ => Err(Failure::error(format!(
                "{} does not hold the credentials of {}: pass another directory with --out",
                file.display(),
                self.name
            ))),
        }
    }

    fn report(&self, context: &Context, grants: &[Grant], file: Option<PathBuf>) -> Result<()> {
        let grants: Vec<_> = grants.iter().map(Grant::to_string).collect();
        if context.output.is_json() {
            let file = file.as_deref().map(Path::to_string_lossy);
            let report =
                serde_json::json!({ "name": self.name, "granted": grants, "credentials": file });
            return output::print_data(format!("{report}\n"));
        }
        let mut text = format!("Application {} is ready.\n", self.name);
        for grant in grants {
            text += &format!("  Granted: {grant}\n");
        }
        if let Some(file) = file.as_deref().map(files::word) {
            text += &format!(
                "\nUse its credentials with batonctl, or export them for any SDK:\n  \
                 batonctl --env-file {file} COMMAND\n  set -a; . {file}; set +a\n"
            );
            if context.flags.cert.is_some() {
                text += "If the cluster requires client certificates, also set BATONCTL_CERT and BATONCTL_KEY to the application's own.\n";
            }
        }
        output::print(text)
    }
}

/// Delete an application's user and role, which revokes its credentials
#[derive(Args, Debug)]
#[command(after_help = "\
The application's keys and jobs remain, and its locks are released when their leases expire. A role that other users have is kept.

Examples:
  batonctl app remove billing")]
pub struct Remove {
    /// Name of the application
    #[arg(value_parser = plain_name)]
    name: String,
}

impl Remove {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (client, name) = (&context.client, &self.name);
        if name == "root" {
            return Err(Failure::arguments(
                "root is the administrator, not an application",
            ));
        }
        let users = client.user_list().await?.users;
        let has_role = client.role_list().await?.roles.contains(name);
        if users.contains(name) {
            client.user_delete(name).await?;
        } else if !has_role {
            return Err(Failure::error(format!(
                "application {name:?} not found: `batonctl user list` shows the names"
            )));
        }
        let mut is_shared = false;
        for user in users.iter().filter(|it| *it != name) {
            if client.user_get(user).await?.roles.contains(name) {
                print_stderr(format_args!(
                    "keeping role {name}, because user {user:?} has it"
                ));
                is_shared = true;
            }
        }
        if has_role && !is_shared {
            client.role_delete(name).await?;
        }
        output::print(match context.output.is_json() {
            true => format!("{}\n", serde_json::json!({ "name": name })),
            false => format!("Application {name} is removed. Its keys and jobs remain.\n"),
        })
    }
}

/// Repeats `attempt` while the cluster is unavailable. Waiting does not fix a rejected certificate.
async fn retry<T>(timeout: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    let mut is_reported = false;
    loop {
        let failure = match attempt().await {
            Err(failure) if failure.is_transient && certificate_hint(&failure.text).is_none() => {
                failure
            }
            outcome => return outcome,
        };
        if started.elapsed() >= timeout {
            let cause = failure.text.lines().next().unwrap_or_default();
            return Err(Failure::error(format!(
                "{cause}\nThe cluster is not available: check the members' logs, and run the command again."
            )));
        }
        if !std::mem::replace(&mut is_reported, true) {
            print_stderr(format_args!(
                "waiting up to {} for the cluster; a new cluster forms once all of its members have started",
                go::duration(timeout)
            ));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns whether `password` is the user's current password.
async fn accepts(client: &Client, user: &str, password: &str) -> Result<bool> {
    match client.authenticate(user, password).await {
        Ok(_) => Ok(true),
        Err(error) if error.refusal().is_some_and(Refusal::is_unauthenticated) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn save(context: &Context, directory: &Path, login: &Credentials) -> Result<()> {
    let ca = context.flags.cacert.as_deref();
    if let Some(ca) = ca {
        let (copy, bundle) = (directory.join(CA_FILE), files::read(ca)?);
        if !directory.join(CREDENTIALS_FILE).exists()
            && copy.exists()
            && files::read(&copy)? != bundle
        {
            return Err(Failure::error(format!(
                "{} holds another CA: pass another directory with --out",
                copy.display()
            )));
        }
        files::write(&copy, &bundle, PUBLIC)?;
    }
    let text = env_file::format(&context.flags.endpoints(), ca.and(Some(directory)), login)?;
    files::write(&directory.join(CREDENTIALS_FILE), &text, SECRET)
}
