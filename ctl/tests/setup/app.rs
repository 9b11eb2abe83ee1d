//! `app add`, `app remove` and `--env-file`.

use super::Workspace;
use crate::support::{LONG_TIMEOUT, Server};

const ADD: &str = "batonctl --env-file admin.env app add billing";
const ADMIN: &str = "batonctl --env-file admin.env";
const APP: &str = "batonctl --env-file apps/billing/client.env";
const DENIED: &str = "permission denied";

/// Starts a server with authentication, and writes `admin.env` as a Windows editor would.
async fn start() -> (Server, Workspace) {
    let (server, workspace) = (Server::start().await, Workspace::new());
    for line in ["user add root:secret", "auth enable"] {
        server.ok(&format!("{LONG_TIMEOUT} {line}")).await;
    }
    let login = "# Login\r\nexport BATONCTL_USER=root\r\nBATONCTL_PASSWORD='secret'\r\n";
    workspace.write(
        "admin.env",
        &format!("\u{feff}BATONCTL_ENDPOINTS={}\r\n{login}", server.address),
    );
    (server, workspace)
}

#[tokio::test]
async fn an_application_is_confined_to_its_namespace_by_default() {
    let (_server, workspace) = start().await;
    workspace
        .ok(&format!(
            "{ADD}; {APP} put billing/k v; {APP} queue push billing.q 1"
        ))
        .await;
    workspace
        .fails(&format!("{APP} put billing2 v"), DENIED)
        .await;
}

#[tokio::test]
async fn repeating_the_command_keeps_the_password_and_widens_nothing() {
    let (_server, workspace) = start().await;
    workspace
        .ok(&format!("{ADD} --grant queue:q --grant 'read:*'"))
        .await;
    let before = workspace.read("apps/billing/client.env");
    workspace
        .ok(&format!("{ADD}; {APP} queue push q 1; {APP} get any"))
        .await;
    assert_eq!(workspace.read("apps/billing/client.env"), before);
    workspace
        .fails(&format!("{APP} put billing/k v"), DENIED)
        .await;
}

#[tokio::test]
async fn a_lost_password_is_replaced_only_on_request() {
    let (_server, workspace) = start().await;
    workspace
        .fails(&format!("{ADD}; rm -r apps; {ADD}"), "--rotate-password")
        .await;
    workspace
        .ok(&format!("{ADD} --rotate-password; {APP} get billing/k"))
        .await;
}

#[tokio::test]
async fn a_password_with_a_trailing_space_gets_a_warning() {
    let (_server, workspace) = start().await;
    workspace.write("password", "secret \n");
    let add = format!("{ADD} --password-file password 2>&1 | grep 'Warning.*white space'");
    workspace.ok(&add).await;
}

#[tokio::test]
async fn a_given_password_is_set_without_writing_a_file() {
    let (_server, workspace) = start().await;
    workspace.write("password", "\u{feff}one two\r\n");
    let get = "batonctl --env-file admin.env get billing/k --user";
    workspace
        .ok(&format!(
            "{ADD} --password-file password; {get} 'billing:one two'"
        ))
        .await;
    workspace
        .ok(&format!(
            "P=three {ADD} --password-env P; {get} billing:three"
        ))
        .await;
    assert!(!workspace.path("apps").exists());
}

#[tokio::test]
async fn a_backup_job_can_save_but_not_write() {
    let (_server, workspace) = start().await;
    workspace
        .ok(&format!("{ADD} --backup; {APP} snapshot save backup.db"))
        .await;
    workspace
        .fails(&format!("{APP} put billing/k v"), DENIED)
        .await;
}

#[tokio::test]
async fn variables_override_the_env_file_only_if_a_variable_names_it() {
    let (_server, workspace) = start().await;
    let list = "BATONCTL_ENV_FILE=admin.env BATONCTL_USER=nobody:x batonctl user list";
    workspace.fails(list, "authentication failed").await;
    workspace.ok(&format!("{list} --env-file admin.env")).await;
}

#[tokio::test]
async fn adding_an_application_again_does_not_revive_its_password() {
    let (_server, workspace) = start().await;
    workspace.ok(ADD).await;
    for revoke in ["app remove", "user delete"] {
        let script = format!(
            "cp apps/billing/client.env leaked; {ADMIN} {revoke} billing; {ADD}; {APP} get billing/k"
        );
        workspace.ok(&script).await;
        let leaked = "batonctl --env-file leaked get billing/k";
        workspace.fails(leaked, "authentication failed").await;
    }
}

#[tokio::test]
async fn an_applications_role_is_removed_once_no_other_user_has_it() {
    let (_server, workspace) = start().await;
    let remove = format!("{ADMIN} app remove billing");
    let shared =
        format!("{ADD}; {ADMIN} user grant-role root billing; {remove}; {ADMIN} role get billing");
    workspace.ok(&shared).await;
    workspace
        .ok(&format!("{ADMIN} user revoke-role root billing; {remove}"))
        .await;
    workspace.fails(&remove, "not found").await;
}
