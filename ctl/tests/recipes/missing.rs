//! Commands that change something which does not exist.

use crate::support::Server;

#[tokio::test]
async fn a_misspelled_name_gets_a_suggestion_and_keeps_its_exit_code() {
    let server = Server::start().await;
    for (create, change, code) in [
        ("queue push * job", "queue purge *", 0),
        ("queue push * job", "quota set --queue=* --max-jobs=9", 0),
        ("queue push * job", "queue pause *", 0),
        // The misspelled queue now has a setting.
        ("queue push * job", "queue pause *", 0),
        ("barrier close *", "barrier open *", 0),
        (r#"put s/* {"Addr":"a:1"}"#, "service drain s *", 1),
        ("latch arrive * a --count=2", "latch reset *", 0),
        ("once * -- true", "once forget *", 0),
        ("semaphore limit * 1", "semaphore limit * 2", 0),
        ("shard set * --count=1", "shard set * --count=2", 0),
        ("shard drain mails *", "shard undrain mails *", 0),
        ("schedule set q * --cron=@daily", "schedule pause q *", 1),
        ("guard add * l", "guard remove *", 1),
        ("user add * --no-password", "app remove *", 1),
        ("role add *", "role delete *", 1),
    ] {
        server.ok(&create.replace('*', "mails")).await;
        let typo = server.ctl(&change.replace('*', "mials")).await;
        assert_eq!(typo.code, Some(code), "{change}: {typo}");
        assert!(typo.err.ends_with(" \"mails\"?\n"), "{change}: {typo}");
        assert_eq!(server.ok(&change.replace('*', "mails")).await.err, "");
    }
}

#[tokio::test]
async fn a_queue_can_be_paused_before_its_first_job() {
    let server = Server::start().await;
    let paused = server.ok("queue pause new").await;
    assert!(paused.err.contains("did not exist"), "{paused}");
    assert!(server.ok("queue list new").await.out.contains("paused"));
}

#[tokio::test]
async fn a_queue_with_only_settings_is_not_suggested() {
    let server = Server::start().await;
    server.ok("queue pause biling").await;
    let paused = server.ok("queue pause billing").await;
    assert!(!paused.err.contains("biling"), "{paused}");
}
