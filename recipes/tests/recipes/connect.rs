//! Handles that are configured by variables. The unit tests cover precedence and errors.

use std::path::Path;

use baton_client::authpb::{Permission, permission};
use baton_recipes::{Baton, BatonBuilder};
use baton_test_cluster::certificates::Authority;
use baton_testing::TestServer;

use crate::test_server::batond;

async fn open(server: &TestServer, directory: &Path, variables: &str) -> Baton {
    let file = directory.join("client.env");
    let (_, address) = server.url().split_once("://").unwrap();
    std::fs::write(&file, format!("BATONCTL_ENDPOINTS={address}\n{variables}")).unwrap();
    let builder = BatonBuilder::from_env_file(file).unwrap();
    crate::support::open(builder).await
}

#[tokio::test]
async fn a_ca_beside_the_env_file_enables_tls() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("server", &["127.0.0.1"]).unwrap();
    let mut command = batond();
    command.arg("--listen-client-urls=https://127.0.0.1:0");
    command.arg("--cert-file").arg(&identity.certificate);
    command.arg("--key-file").arg(&identity.key);
    let server = TestServer::start_with(&mut command).unwrap();
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(authority.certificate(), directory.path().join("ca.crt")).unwrap();
    let baton = open(&server, directory.path(), "BATONCTL_CACERT=ca.crt").await;
    baton.health().await.unwrap();
}

/// Returns a handle whose user may use only the lock "a".
async fn narrow_handle() -> anyhow::Result<(TestServer, Baton)> {
    let server = TestServer::start_with(&mut batond())?;
    let admin = server.client();
    for name in ["root", "app"] {
        admin.user_add(name, Some("pw".into())).await?;
        admin.role_add(name).await?;
        admin.user_grant_role(name, name).await?;
    }
    // A subset of `batonctl role grant-recipe app lock a`.
    for (key, end) in [("baton.recipes/sessions", ""), ("a/", "a0")] {
        let permission = Permission {
            perm_type: permission::Type::Readwrite.into(),
            key: key.into(),
            range_end: end.into(),
        };
        admin.role_grant_permission("app", permission).await?;
    }
    admin.auth_enable().await?;

    let directory = tempfile::tempdir()?;
    let baton = open(&server, directory.path(), "BATONCTL_USER=app:pw").await;
    Ok((server, baton))
}

#[tokio::test]
async fn a_user_with_one_lock_grant_resumes_the_hold_of_any_task() -> anyhow::Result<()> {
    let (_server, baton) = narrow_handle().await?;
    let first = baton.mutex("a").lock().await?;
    let second = crate::support::spawn_waiter(baton.mutex("a").lock()).await;
    first.release().await?;
    let second = second.await??;
    let resumed = Baton::builder(baton.client())
        .resume(baton.session().await?.detach())
        .await?;
    let recovered = resumed.mutex("a").try_lock().await?;
    assert_eq!(recovered.map(|it| it.token()), Some(second.token()));
    Ok(())
}

#[tokio::test]
async fn a_user_with_one_lock_grant_holds_under_the_default_label() -> anyhow::Result<()> {
    let (_server, baton) = narrow_handle().await?;
    let _held = baton.mutex("a").lock().await?;
    let info = baton.mutex("a").inspect().await?;
    let label = &info.holders().next().unwrap().label;
    let start = format!("{}: recipes", BatonBuilder::process_label());
    assert!(label.starts_with(&start), "{label}");
    Ok(())
}
