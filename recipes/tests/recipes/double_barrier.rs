//! Double barrier: participants enter and leave a round together.

use std::time::Duration;

use baton_client::{Client, Get, Put};
use baton_recipes::{Baton, DoubleBarrier, EnterError, Error, Inside};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::support::{
    Server, count_watch_streams, deletes, drop_without_runtime, on_both, open, puts, session_of,
    single_session, test_timeout,
};

const ROOT: &str = "baton.recipes/double-barrier/stage/";
const MEMBERS: &str = "baton.recipes/double-barrier/stage/member/";
const READY: &str = "baton.recipes/double-barrier/stage/ready";

const GENERATION: &str = "baton.recipes/double-barrier/stage/generation";

const NAMES: [&str; 3] = ["a", "b", "c"];

async fn member(server: &Server, me: &str) -> DoubleBarrier {
    member_of(&server.handle().await, me)
}

fn member_of(baton: &Baton, me: &str) -> DoubleBarrier {
    baton.double_barrier("stage", NAMES, me).unwrap()
}

/// Spawns `enter`, and returns once `place` members are registered.
async fn entering(
    server: &Server,
    barrier: &DoubleBarrier,
    place: i64,
) -> JoinHandle<Result<Inside, EnterError>> {
    let barrier = barrier.clone();
    let entering = tokio::spawn(async move { barrier.enter().await });
    server.wait_for_count(MEMBERS, place).await;
    entering
}

/// Enters the barrier with three members, one per session.
async fn inside(server: &Server, handles: &[Baton; 3]) -> [Inside; 3] {
    let [a, b, c] = [0, 1, 2].map(|index| member_of(&handles[index], NAMES[index]));
    let a = entering(server, &a, 1).await;
    let b = entering(server, &b, 2).await;
    let c = c.enter().await.unwrap();
    [a.await.unwrap().unwrap(), b.await.unwrap().unwrap(), c]
}

async fn three_handles(server: &Server) -> [Baton; 3] {
    [
        server.handle().await,
        server.handle().await,
        server.handle().await,
    ]
}

fn leaving(inside: Inside) -> JoinHandle<Result<(), Error>> {
    tokio::spawn(inside.leave())
}

on_both! {
    async fn members_enter_and_leave_together_in_every_generation(server: Server) {
        for generation in 0..3 {
            let mut members = Vec::new();
            for me in NAMES {
                let barrier = member(&server, me).await;
                members.push(tokio::spawn(async move {
                    let inside = barrier.enter().await.unwrap();
                    assert_eq!(inside.generation(), generation);
                    let mut roster = inside.members().to_vec();
                    roster.sort();
                    assert_eq!(roster, NAMES);
                    inside.leave().await
                }));
            }
            for member in members {
                member.await.unwrap().unwrap();
            }
        }
        assert_eq!(server.count(ROOT).await, 1, "the count of generations");
    }

    async fn a_barrier_with_more_members_than_one_read_returns_is_passed_by_all(server: Server) {
        const SIZE: usize = 24;
        let baton = server.handle().await;
        let members = (0..SIZE).map(|me| {
            let barrier = baton.double_barrier("stage", SIZE, me.to_string()).unwrap();
            tokio::spawn(async move {
                let inside = barrier.enter().await.unwrap();
                assert_eq!(inside.members().len(), SIZE);
                inside.leave().await
            })
        });
        for member in members.collect::<Vec<_>>() {
            member.await.unwrap().unwrap();
        }
        assert_eq!(server.count(ROOT).await, 1, "the count of generations");
    }

    async fn the_oldest_member_announces_the_roster_of_an_earlier_release(server: Server) {
        let (_a, a) = waiting_at_large_barrier(&server, "a").await;
        let (_b, b) = waiting_at_large_barrier(&server, "b").await;
        let (_c, surplus) = waiting_at_large_barrier(&server, "c").await;
        server.client.put(Put::new(READY, "a/b/old")).await.unwrap();
        let _inside = (a.await.unwrap().unwrap(), b.await.unwrap().unwrap());
        assert!(matches!(surplus.await.unwrap(), Err(EnterError::Full { .. })));
    }

    async fn no_announcement_is_needed_once_the_oldest_member_runs_an_earlier_release(server: Server) {
        let oldest = format!("{MEMBERS}old");
        server.client.put(Put::new(&oldest, "+100")).await.unwrap();
        let (_a, a) = waiting_at_large_barrier(&server, "a").await;
        server.client.put(Put::new(&oldest, "100")).await.unwrap();
        let (_b, b) = waiting_at_large_barrier(&server, "b").await;
        server.client.put(Put::new(READY, "old/a/b")).await.unwrap();
        drop((a.await.unwrap().unwrap(), b.await.unwrap().unwrap()));
    }

    async fn reused_sessions_never_enter_a_stale_generation(server: Server) {
        let mut members = Vec::new();
        for (me, baton) in NAMES.into_iter().zip(three_handles(&server).await) {
            let barrier = member_of(&baton, me);
            members.push(tokio::spawn(async move {
                for generation in 0..10 {
                    let inside = barrier.enter().await.unwrap();
                    assert_eq!(inside.generation(), generation);
                    inside.leave().await.unwrap();
                }
            }));
        }
        for member in members {
            member.await.unwrap();
        }
    }

    async fn enter_and_leave_block_until_all_members_call_them(server: Server) {
        let a = member(&server, "a").await;
        let a = entering(&server, &a, 1).await;
        let b = member(&server, "b").await;
        let b = entering(&server, &b, 2).await;
        assert!(!a.is_finished() && !b.is_finished());
        let c = member(&server, "c").await.enter().await.unwrap();
        let (a, b) = (a.await.unwrap().unwrap(), b.await.unwrap().unwrap());
        let left = format!("{ROOT}left/");
        let a = leaving(a);
        server.wait_for_count(&left, 1).await;
        let b = leaving(b);
        server.wait_for_count(&left, 2).await;
        assert!(!a.is_finished() && !b.is_finished());
        c.leave().await.unwrap();
        a.await.unwrap().unwrap();
        b.await.unwrap().unwrap();
    }

    async fn members_enter_if_the_last_one_crashes_before_writing_the_ready_key(server: Server) {
        let a = member(&server, "a").await;
        let a = entering(&server, &a, 1).await;
        let b = member(&server, "b").await;
        let b = entering(&server, &b, 2).await;
        // The last member registers and does nothing else.
        let dead = server.handle().await;
        let key = format!("{MEMBERS}c");
        server.client.put(Put::new(key, "3").lease(session_of(&dead).await.id().lease())).await.unwrap();
        let a = a.await.unwrap().unwrap();
        let b = b.await.unwrap().unwrap();
        assert_eq!(a.members(), NAMES);
        assert_eq!(b.members(), NAMES);
        // The crashed member does not block leaving either.
        server.revoke(&session_of(&dead).await).await;
        let a = leaving(a);
        b.leave().await.unwrap();
        a.await.unwrap().unwrap();
    }

    async fn a_timeout_names_the_missing_member(server: Server) {
        let (a, b) = (member(&server, "a").await, member(&server, "b").await);
        let (dead, session) = single_session(Baton::builder(&server.client)).await;
        let c = member_of(&dead, "c");
        let c = entering(&server, &c, 1).await;
        server.revoke(&session).await;
        c.await.unwrap().unwrap_err();
        let limit = Duration::from_millis(300);
        let (a, b) = tokio::join!(a.enter_within(limit), b.enter_within(limit));
        for error in [a.unwrap_err(), b.unwrap_err()] {
            let EnterError::TimedOut { absent, .. } = &error else {
                panic!("{error}");
            };
            assert!(absent.contains(&"c".to_owned()), "{error}");
            assert!(error.to_string().contains("missing: "), "{error}");
        }
        server.wait_for_count(MEMBERS, 0).await;
    }

    async fn killing_the_watch_stream_does_not_open_a_double_barrier(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let (a, b) = (through(&client, "a").await, through(&client, "b").await);
        let a = entering(&server, &a, 1).await;
        let b = entering(&server, &b, 2).await;
        for streams in 1..=3 {
            watched.wait_for(|streams_so_far| *streams_so_far >= streams).await.unwrap();
            proxy.cut();
            proxy.heal();
        }
        watched.wait_for(|streams_so_far| *streams_so_far >= 4).await.unwrap();
        assert!(!a.is_finished() && !b.is_finished());
        assert_eq!(server.count(READY).await, 0);
        let c = member(&server, "c").await.enter().await.unwrap();
        drop((a.await.unwrap().unwrap(), b.await.unwrap().unwrap(), c));
    }

    async fn a_compacted_watch_does_not_open_a_double_barrier(server: Server) {
        let (proxy, client) = server.proxy().await;
        let mut watched = count_watch_streams(&proxy);
        let a = through(&client, "a").await;
        let a = entering(&server, &a, 1).await;
        watched.wait_for(|streams| *streams >= 1).await.unwrap();
        proxy.cut();
        for value in ["1", "2", "3"] {
            server.client.put(Put::new("other", value)).await.unwrap();
        }
        server.compact(server.revision().await).await;
        proxy.heal();
        watched.wait_for(|streams| *streams >= 2).await.unwrap();
        let b = member(&server, "b").await;
        let b = entering(&server, &b, 2).await;
        assert!(!a.is_finished() && !b.is_finished());
        let c = member(&server, "c").await.enter().await.unwrap();
        drop((a.await.unwrap().unwrap(), b.await.unwrap().unwrap(), c));
    }

    async fn a_restarted_member_rejoins_its_generation(server: Server) {
        let [a, b, c] = three_handles(&server).await;
        let before = session_of(&c).await;
        let inside = inside(&server, &[a, b, c]).await;
        // Simulate a crash, which leaves the old key in place.
        before.detach();
        let again = member(&server, "c").await.enter().await.unwrap();
        assert_eq!(again.generation(), 0);
        assert_eq!(again.members(), NAMES);
        let [a, b, old] = inside;
        drop(old);
        let (a, b) = (leaving(a), leaving(b));
        again.leave().await.unwrap();
        a.await.unwrap().unwrap();
        b.await.unwrap().unwrap();
    }

    async fn a_member_that_crashes_inside_does_not_block_leaving(server: Server) {
        let handles = three_handles(&server).await;
        let [a, b, dead] = inside(&server, &handles).await;
        let (a, b) = (leaving(a), leaving(b));
        server.wait_for_count(&format!("{ROOT}left/"), 2).await;
        server.revoke(&session_of(&handles[2]).await).await;
        a.await.unwrap().unwrap();
        b.await.unwrap().unwrap();
        drop(dead);
    }

    async fn the_barrier_closes_again_after_all_members_crash_inside(server: Server) {
        let handles = three_handles(&server).await;
        let dead = inside(&server, &handles).await;
        for baton in &handles {
            server.revoke(&session_of(baton).await).await;
        }
        assert_eq!(server.count(READY).await, 1);
        let a = member(&server, "a").await;
        let a = entering(&server, &a, 1).await;
        assert_eq!(server.count(READY).await, 0);
        assert!(!a.is_finished());
        drop(dead);
    }

    async fn a_delayed_ready_write_does_not_open_the_next_generation(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::Withhold, |path, message| puts(path, message, READY));
        let mut members = Vec::new();
        for (place, me) in (1..).zip(NAMES) {
            let barrier = through(&client, me).await;
            let entering = if place < 3 {
                entering(&server, &barrier, place).await
            } else {
                let barrier = barrier.clone();
                tokio::spawn(async move { barrier.enter().await })
            };
            members.push((barrier, entering));
        }
        let (mut barriers, mut leaves) = (Vec::new(), Vec::new());
        for (barrier, entering) in members {
            leaves.push(leaving(entering.await.unwrap().unwrap()));
            barriers.push(barrier);
        }
        for left in leaves {
            left.await.unwrap().unwrap();
        }
        let again = entering(&server, &barriers[0], 1).await;
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count(READY).await, 0);
        assert!(!again.is_finished());
    }

    async fn a_rejoining_member_keeps_its_generation_open(server: Server) {
        let handles = three_handles(&server).await;
        let dead = inside(&server, &handles).await;
        server.revoke(&session_of(&handles[0]).await).await;
        server.revoke(&session_of(&handles[1]).await).await;
        // `b` is rejoining while the last member inside crashes.
        let (proxy, client) = server.proxy().await;
        let (come, is_coming) = gate_puts(&proxy, MEMBERS);
        let b = through(&client, "b").await;
        let b = tokio::spawn(async move { b.enter().await });
        reached(is_coming).await;
        server.revoke(&session_of(&handles[2]).await).await;
        // `a` sees no member inside and is about to end the generation.
        let (proxy, client) = server.proxy().await;
        let (finish, is_finishing) = gate_puts(&proxy, GENERATION);
        let a = through(&client, "a").await;
        let a = tokio::spawn(async move { a.enter().await });
        reached(is_finishing).await;
        come.send_replace(true);
        let b = b.await.unwrap().unwrap();
        finish.send_replace(true);
        let a = a.await.unwrap().unwrap();
        assert_eq!((a.generation(), b.generation()), (0, 0));
        drop(dead);
    }

    async fn the_last_member_to_leave_waits_for_a_rejoining_member(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (finish, is_finishing) = gate_puts(&proxy, GENERATION);
        let through_proxy = open(Baton::builder(&client).ttl(test_timeout())).await;
        let handles = [through_proxy, server.handle().await, server.handle().await];
        let [a, b, c] = inside(&server, &handles).await;
        server.revoke(&session_of(&handles[1]).await).await;
        server.revoke(&session_of(&handles[2]).await).await;
        let a = leaving(a);
        reached(is_finishing).await;
        let back = member(&server, "b").await.enter().await.unwrap();
        finish.send_replace(true);
        // `a` has marked itself as left and waits.
        server.wait_for_count(&format!("{ROOT}left/a"), 1).await;
        assert_eq!(server.count(GENERATION).await, 0);
        assert!(!a.is_finished());
        back.leave().await.unwrap();
        a.await.unwrap().unwrap();
        drop((b, c));
    }

    async fn a_mismatched_member_count_is_rejected(server: Server) {
        let baton = server.handle().await;
        let three = baton.double_barrier("stage", 3, "a").unwrap();
        let waiting = entering(&server, &three, 1).await;
        let other = server.handle().await;
        let two = other.double_barrier("stage", 2, "b").unwrap();
        let error = two.enter().await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "this member expects 2 members, but the others expect 3: all members must use the same size"
        );
        assert!(!waiting.is_finished());
        server.wait_for_count(MEMBERS, 1).await;
    }

    async fn an_extra_member_is_rejected_with_the_roster(server: Server) {
        let handles = three_handles(&server).await;
        let inside = inside(&server, &handles).await;
        let baton = server.handle().await;
        let error = baton.double_barrier("stage", 3, "d").unwrap().enter().await.unwrap_err();
        assert!(error.to_string().starts_with("the barrier is full with 3 members (a, b, c)"), "{error}");
        drop(inside);
    }

    async fn a_member_fails_when_another_process_takes_its_name(server: Server) {
        let first = member(&server, "a").await;
        let first = entering(&server, &first, 1).await;
        let second = member(&server, "a").await;
        let second = tokio::spawn(async move { second.enter().await });
        // A lone waiter watches every change.
        let error = first.await.unwrap().unwrap_err();
        assert!(matches!(error, EnterError::Replaced { .. }), "{error}");
        assert!(!second.is_finished());
    }

    async fn a_member_that_stops_waiting_leaves_no_key(server: Server) {
        let barrier = member(&server, "a").await;
        for _ in 0..5 {
            let waiting = entering(&server, &barrier, 1).await;
            waiting.abort();
            server.wait_for_count(MEMBERS, 0).await;
        }
        assert_eq!(server.count(ROOT).await, 0);
    }

    async fn a_delayed_registration_creates_no_member(server: Server) {
        let (proxy, client) = server.proxy().await;
        let barrier = through(&client, "a").await;
        proxy.once(Action::Withhold, |path, message| puts(path, message, MEMBERS));
        let waiting = entering(&server, &barrier, 1).await;
        waiting.abort();
        server.wait_for_count(MEMBERS, 0).await;
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count(MEMBERS).await, 0);
    }

    async fn dropping_the_guard_leaves_the_barrier(server: Server) {
        let handles = three_handles(&server).await;
        let [a, b, c] = inside(&server, &handles).await;
        drop(a);
        drop(b);
        c.leave().await.unwrap();
        let generation = server.client.get(Get::key(format!("{ROOT}generation"))).await.unwrap();
        assert_eq!(generation.kvs[0].value, "1");
    }

    async fn invalid_arguments_are_rejected(server: Server) {
        let baton = server.handle().await;
        let refused = |name: &str, members: &[&str], me: &str| {
            baton.double_barrier(name, members, me).unwrap_err().to_string()
        };
        assert!(refused("", &["a"], "a").contains("double barrier name must not be empty"));
        assert!(refused("x/y", &["a"], "a").contains("use \"-\" or \".\""));
        assert!(refused("x", &["a"], "").contains("member name must not be empty"));
        assert!(refused("x", &["a/b"], "a/b").contains("use \"-\" or \".\""));
        assert!(refused("x", &[], "a").contains("needs at least one member"));
        assert!(refused("x", &["a", "a"], "a").contains("duplicate member name"));
        assert!(refused("x", &["a", "b"], "c").contains("not one of the members a, b"));
        let none = baton.double_barrier("x", 0, "a").unwrap_err().to_string();
        assert!(none.contains("needs at least one member"));
    }

    async fn a_session_that_cannot_delete_its_member_key_is_not_renewed(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3)).await;
        let barrier = baton.double_barrier("stage", ["a"], "a").unwrap();
        let inside = barrier.enter().await.unwrap();
        proxy.always(Action::Deny, |path, message| deletes(path, message, MEMBERS));
        let session = session_of(&baton).await;
        drop(inside);
        session.lost().await;
        server.wait_for_count(MEMBERS, 0).await;
    }

    async fn a_member_that_is_dropped_on_any_thread_leaves(server: Server) {
        let baton = server.handle().await;
        let barrier = baton.double_barrier("stage", ["a"], "a").unwrap();
        let inside = barrier.enter().await.unwrap();
        drop_without_runtime(inside);
        server.wait_for_count(MEMBERS, 0).await;
    }
}

/// Spawns `enter` at a barrier of 100 members, and returns once the member has chosen what to watch.
async fn waiting_at_large_barrier(
    server: &Server,
    me: &str,
) -> (Proxy, JoinHandle<Result<Inside, EnterError>>) {
    let (proxy, baton) = server.proxied_handle(test_timeout()).await;
    let mut watched = count_watch_streams(&proxy);
    let barrier = baton.double_barrier("stage", 100, me).unwrap();
    let entering = tokio::spawn(async move { barrier.without_member_list().enter().await });
    watched.wait_for(|streams| *streams >= 1).await.unwrap();
    (proxy, entering)
}

async fn through(client: &Client, me: &str) -> DoubleBarrier {
    let baton = open(Baton::builder(client).ttl(test_timeout())).await;
    member_of(&baton, me)
}

/// Blocks transactions that put a key under `prefix`. Returns the gate that releases them, and a flag that is set when one
/// arrives.
fn gate_puts(proxy: &Proxy, prefix: &'static str) -> (watch::Sender<bool>, watch::Receiver<bool>) {
    let (gate, closed) = watch::channel(false);
    let (come, has_come) = watch::channel(false);
    proxy.rule(move |path, message| {
        if !puts(path, message, prefix) {
            return Action::Pass;
        }
        come.send_replace(true);
        Action::After(closed.clone())
    });
    (gate, has_come)
}

async fn reached(mut gate: watch::Receiver<bool>) {
    gate.wait_for(|reached| *reached).await.unwrap();
}
