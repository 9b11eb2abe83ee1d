//! Simulation tests of server schedules.

mod scenario;

use std::sync::atomic::Ordering;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType, PutRequest};
use baton_proto::v1 as pb;
use baton_proto::v1::schedule::{Missed, Overlap};
use baton_proto::v1::schedule_run::Result as RunResult;
use baton_recipes_core::cron::schedule::{Keys, Spec, Stored};
use baton_recipes_core::job_queue::Policy;
use bytes::Bytes;
use prost::Message;

use self::scenario::{START, World, schedule, with_world};

impl World {
    async fn info(&self) -> pb::ScheduleInfo {
        let page = self
            .client()
            .list_schedules(pb::ListSchedulesRequest::default())
            .await;
        page.unwrap().into_inner().schedules.pop().unwrap()
    }

    async fn last_result(&self) -> RunResult {
        self.info().await.last_run.unwrap().result()
    }

    async fn put(&self, key: Bytes, value: impl Into<Bytes>) {
        let put = PutRequest {
            key,
            value: value.into(),
            ..PutRequest::default()
        };
        KvClient::new(self.routes()).put(put).await.unwrap();
    }

    /// Without a transport, the jobs stay claimed only for as long as the response exists.
    async fn take(&self) -> tonic::Response<pb::TakeJobsResponse> {
        let request = pb::TakeJobsRequest {
            queue: "q".to_owned(),
            most: 10,
            ..pb::TakeJobsRequest::default()
        };
        self.client().take_jobs(request).await.unwrap()
    }
}

fn keys(name: &str) -> Keys {
    Keys::new("q", name).unwrap()
}

#[test]
#[ignore = "slow"]
fn each_tick_pushes_one_job_across_leader_changes() {
    for seed in 0..3 {
        assert!(
            scenario::each_tick_pushes_one_job_across_leader_changes(seed),
            "seed {seed}"
        );
    }
}

#[test]
fn a_tick_that_two_leaders_propose_is_applied_once() {
    with_world(1, |world| async move {
        world.set(schedule("@hourly")).await;
        let mut kv = KvClient::new(world.routes());
        let stored = Stored::new(keys("s"), kv.txn(keys("s").read()).await.unwrap().get_ref());
        let loaded = stored.load(&jiff::tz::TimeZoneDatabase::none()).unwrap();
        for random in [1, 2] {
            kv.txn(loaded.push(START + 3600, random, Default::default()))
                .await
                .unwrap();
        }
        assert_eq!(world.ticks(), [3600]);
    });
}

#[test]
fn a_clock_that_steps_back_repeats_no_tick_and_is_reported() {
    with_world(1, |world| async move {
        world.set(schedule("*/2 * * * * *")).await;
        world.until(6).await;
        world.clock.fetch_sub(6000, Ordering::Relaxed);
        assert!(world.info().await.problem.contains("lies in the future"));
        world.until(8).await;
        assert_eq!(world.ticks(), [2, 4, 6, 8]);
    });
}

#[test]
fn missed_ticks_follow_the_policy() {
    for (missed, ticks) in [
        (Some(Missed::Skip), &[][..]),
        (None, &[180]),
        (Some(Missed::Last), &[180]),
        (Some(Missed::All), &[60, 120, 180]),
    ] {
        with_world(1, |world| async move {
            world
                .set(pb::Schedule {
                    missed: missed.map(Into::into),
                    ..schedule("* * * * *")
                })
                .await;
            world.clock.fetch_add(220_000, Ordering::Relaxed);
            world.until(222).await;
            assert_eq!(world.ticks(), ticks);
            assert_eq!(world.info().await.skips == 3, ticks.is_empty());
            assert_eq!(
                world.last_result().await == RunResult::Skipped,
                ticks.is_empty()
            );
        });
    }
}

#[test]
fn overlapping_ticks_follow_the_policy() {
    for (overlap, pushed, available) in [
        (Overlap::Allow, 3, 3),
        (Overlap::Forbid, 1, 1),
        (Overlap::Serialize, 3, 1),
    ] {
        with_world(1, |world| async move {
            world
                .set(pb::Schedule {
                    overlap: overlap.into(),
                    ..schedule("* * * * * *")
                })
                .await;
            world.until(3).await;
            assert_eq!(
                (world.ticks().len(), world.take().await.get_ref().jobs.len()),
                (pushed, available)
            );
        });
    }
}

#[test]
fn skipped_ticks_are_counted_until_a_tick_pushes_a_job() {
    with_world(1, |world| async move {
        let every_second = |overlap: Overlap| pb::Schedule {
            overlap: overlap.into(),
            ..schedule("* * * * * *")
        };
        world.set(every_second(Overlap::Forbid)).await;
        world.until(4).await;
        assert_eq!(world.info().await.skips, 3);
        world.set(every_second(Overlap::Allow)).await;
        world.until(5).await;
        assert_eq!(world.info().await.skips, 0);
    });
}

#[test]
fn a_hung_sdk_worker_is_reported_but_not_a_poller_that_keeps_its_claim() {
    with_world(1, |world| async move {
        let (mut client, ttl_ms) = (world.client(), 60_000);
        let policy = Policy {
            time_limit_ms: Some(1000),
            ..Policy::default()
        };
        world.put(keys("s").queue.policy(), policy.encode()).await;
        world.set(schedule("*/2 * * * * *")).await;
        world.until(4).await;
        let label = String::new();
        let opened = client.open_session(pb::OpenSessionRequest { ttl_ms, label });
        let session = opened.await.unwrap().into_inner().session;
        let mut claims = Vec::new();
        for (session, time_limit_ms) in [(session, 0), (0, ttl_ms)] {
            let next = client.next_jobs(pb::NextJobsRequest {
                queue: "q".to_owned(),
                session,
                client_renews: session != 0,
                time_limit_ms,
                ..pb::NextJobsRequest::default()
            });
            claims.push(next.await.unwrap());
        }
        for (seconds, overdue) in [(20, 0), (24, 1)] {
            world.until(seconds).await;
            let queue = "q".to_owned();
            let info = client.get_queue(pb::GetQueueRequest { queue }).await;
            let info = info.unwrap().into_inner();
            assert_eq!((info.stats.unwrap().taken, info.overdue), (2, overdue));
        }
        let overview = client.get_overview(pb::GetOverviewRequest::default()).await;
        let problems = overview.unwrap().into_inner().problems;
        let is_reported = |it: &pb::Problem| it.kind() == pb::problem::Kind::OverdueClaims;
        assert!(problems.iter().any(is_reported), "{problems:?}");
    });
}

#[test]
fn a_pause_survives_a_set_and_its_ticks_are_not_caught_up() {
    with_world(1, |world| async move {
        let every_second = pb::Schedule {
            missed: Some(Missed::All.into()),
            ..schedule("* * * * * *")
        };
        let pause = |paused| pb::Schedule {
            paused: Some(paused),
            ..schedule("")
        };
        world.set(every_second.clone()).await;
        world.until(1).await;
        world.set(pause(true)).await;
        world.set(every_second).await;
        world.until(3).await;
        world.set(pause(false)).await;
        world.until(4).await;
        assert_eq!(world.ticks(), [1, 4]);
    });
}

#[test]
fn a_full_queue_accepts_a_tick() {
    with_world(1, |world| async move {
        let policy = Policy {
            capacity: Some(1),
            ..Policy::default()
        };
        world.put(keys("s").queue.policy(), policy.encode()).await;
        world.set(schedule("*/2 * * * * *")).await;
        world.until(4).await;
        assert_eq!(world.ticks(), [2, 4]);
    });
}

#[test]
fn a_schedule_of_the_previous_release_keeps_skipping_missed_ticks() {
    with_world(1, |world| async move {
        let spec = Spec {
            schedule: schedule("@hourly"),
            since: START,
        };
        world.put(keys("s").spec(), spec.encode_to_vec()).await;
        let info = world.set(schedule("@hourly")).await;
        assert_eq!(info.schedule.unwrap().missed, Some(Missed::Skip.into()));
    });
}

#[test]
fn a_tick_has_the_tenant_key_and_attempts_of_its_schedule() {
    with_world(1, |world| async move {
        world
            .set(pb::Schedule {
                tenant: "acme".to_owned(),
                key: "report".to_owned(),
                attempts: 3,
                ..schedule("* * * * * *")
            })
            .await;
        world.until(2).await;
        let taken = world.take().await;
        let jobs = taken.get_ref().jobs.iter();
        let jobs: Vec<_> = jobs
            .map(|it| (&*it.tenant, &*it.key, it.max_attempts))
            .collect();
        assert_eq!(jobs, [("acme", "report", 3)]);
        assert_eq!(world.ticks(), [1]);
    });
}

#[test]
fn a_quota_refuses_ticks_and_is_reported() {
    with_world(1, |world| async move {
        world.set(schedule("* * * * * *")).await;
        let quota = pb::SetQuotaRequest {
            queue: "q".to_owned(),
            max_keys: Some(2),
            ..pb::SetQuotaRequest::default()
        };
        world.client().set_quota(quota).await.unwrap();
        world.until(1).await;
        assert!(world.info().await.problem.contains("quota exceeded"));
        assert_eq!(world.ticks(), [0_u64; 0]);
    });
}

#[test]
fn a_full_store_refuses_ticks_and_is_reported() {
    with_world(1, |world| async move {
        world.set(schedule("* * * * * *")).await;
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        };
        MaintenanceClient::new(world.routes())
            .alarm(alarm)
            .await
            .unwrap();
        world.until(1).await;
        assert!(world.info().await.problem.contains("NOSPACE"));
        assert_eq!(world.ticks(), [0_u64; 0]);
    });
}

#[test]
fn malformed_keys_harm_no_other_schedule() {
    with_world(1, |world| async move {
        world.put(keys("z").spec(), "{}").await;
        world.set(schedule("* * * * * *")).await;
        world.put(keys("s").state(), "nonsense").await;
        world.until(3).await;
        assert!(world.ticks().ends_with(&[2, 3]));
        assert!(world.info().await.problem.contains("malformed"));
    });
}

#[test]
fn the_last_result_follows_the_job() {
    with_world(1, |world| async move {
        world.set(schedule("*/2 * * * * *")).await;
        world.until(2).await;
        assert_eq!(world.last_result().await, RunResult::Queued);
        let taken = world.take().await;
        let job = taken.get_ref().jobs[0].clone();
        assert_eq!(world.last_result().await, RunResult::Running);
        let ack = pb::AcknowledgeJobRequest {
            queue: "q".to_owned(),
            id: job.id,
            fencing_token: job.fencing_token,
            ..Default::default()
        };
        world.client().acknowledge_job(ack).await.unwrap();
        assert_eq!(world.last_result().await, RunResult::Succeeded);
        world.until(4).await;
        let ids = vec![world.info().await.last_run.unwrap().job];
        world
            .client()
            .cancel_jobs(pb::CancelJobsRequest {
                queue: "q".to_owned(),
                ids,
            })
            .await
            .unwrap();
        assert_eq!(world.last_result().await, RunResult::Cancelled);
    });
}

#[test]
fn pages_list_each_schedule_and_cron_job_once() {
    with_world(1, |world| async move {
        world
            .put(baton_recipes_core::cron::key("job"), START.to_string())
            .await;
        // The keys of the queue `a-b` sort before those of `a`.
        for (queue, name) in [("a", "1"), ("a", "2"), ("a-b", "3"), ("b", "4")] {
            world
                .set(pb::Schedule {
                    queue: queue.to_owned(),
                    name: name.to_owned(),
                    ..schedule("@daily")
                })
                .await;
        }
        let mut request = pb::ListSchedulesRequest {
            most: 1,
            ..pb::ListSchedulesRequest::default()
        };
        let mut names = Vec::new();
        while names.is_empty() || !request.after.is_empty() {
            let mut page = world
                .client()
                .list_schedules(request.clone())
                .await
                .unwrap()
                .into_inner();
            names.push(page.schedules.remove(0).schedule.unwrap().name);
            request.after = page.next;
        }
        assert_eq!(names, ["job", "3", "1", "2", "4"]);
    });
}

#[test]
fn deleting_a_schedule_leaves_only_its_jobs() {
    with_world(1, |world| async move {
        world.set(schedule("* * * * * *")).await;
        world.until(1).await;
        let request = pb::DeleteScheduleRequest {
            queue: "q".to_owned(),
            name: "s".to_owned(),
        };
        assert!(
            world
                .client()
                .delete_schedule(request)
                .await
                .unwrap()
                .get_ref()
                .deleted
        );
        world.until(3).await;
        let leader = world.cluster.core(world.cluster.leader()).unwrap();
        assert_eq!(
            (crate::sim_cluster::all_keys(&leader).len(), world.ticks()),
            (1, vec![1])
        );
    });
}
