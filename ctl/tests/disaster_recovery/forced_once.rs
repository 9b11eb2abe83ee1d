//! `--force-new-cluster` takes effect once, until the operator removes it.

use std::path::PathBuf;

use super::*;

#[tokio::test]
async fn leftover_force_flags_change_nothing_until_a_start_without_them() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    count(&cluster.members[0], 10, None).await;
    restart(&mut cluster.members[0], &FORCE_AND_BUMP).await;
    add_learner(&mut cluster).await;
    let member = &mut cluster.members[0];
    end_wait(member).await;
    let (held, _stream) = hold(member).await;
    let revision = revision_of(member).await;

    for flags in [&FORCE_AND_BUMP[..], &[FORCE], &[]] {
        restart(member, flags).await;
        assert_eq!(revision_of(member).await, revision);
        assert_eq!(member_count(member).await, 2);
    }
    restart(member, &FORCE_AND_BUMP).await;
    assert!(first_token(member).await > held.fencing_token + 1000);
}

/// Restarts a member from a config file that has its flags, and `force-new-cluster` if `forces`.
async fn restart_from_file(member: &mut Member, forces: bool) {
    let flag = format!("--config-file={}", write_config(member, forces).display());
    restart(member, &[&flag]).await;
}

fn write_config(member: &Member, forces: bool) -> PathBuf {
    let mut flags = member.arguments();
    flags.extend(forces.then(|| format!("{FORCE}=true")));
    let settings = flags.iter().filter_map(|flag| flag.split_once('='));
    let lines = settings.map(|(flag, value)| [&flag[2..], ": ", value, "\n"].concat());
    let file = member.data_directory().with_extension("yaml");
    std::fs::write(&file, lines.collect::<String>()).expect("a config file");
    file
}

/// Forces the only member through its config file, and then adds a learner.
async fn forced_from_file_and_grown() -> Cluster {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    restart_from_file(&mut cluster.members[0], true).await;
    add_learner(&mut cluster).await;
    cluster
}

#[tokio::test]
async fn a_force_key_that_was_removed_without_a_restart_takes_effect_again() {
    let mut cluster = forced_from_file_and_grown().await;
    let member = &mut cluster.members[0];
    write_config(member, false);
    while member.data_directory().join("member/forced").exists() {
        poll_again().await;
    }
    restart_from_file(member, true).await;
    assert_eq!(member_count(member).await, 1);
}

#[tokio::test]
async fn a_leftover_force_key_changes_nothing_even_after_a_start_without_the_config_file() {
    let mut cluster = forced_from_file_and_grown().await;
    let member = &mut cluster.members[0];
    restart(member, &[]).await;
    restart_from_file(member, true).await;
    assert_eq!(member_count(member).await, 2);
}
