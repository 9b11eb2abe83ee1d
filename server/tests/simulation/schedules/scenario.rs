//! A simulated cluster with schedules, and the scenario that the `planted` tests share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::schedule::Missed;
use baton_recipes_core::job_queue::{Dir, Keys, id};
use batond::api::grpc::AuthInterceptor;
use batond_base::clock;
use tokio::time::sleep;

use crate::sim_cluster::{Cluster, MEMBERS, all_keys, serve, successor, with_cluster};

/// 2026-01-01 00:00:00 UTC, in Unix seconds.
pub const START: u64 = 1_767_225_600;

pub struct World {
    pub cluster: Arc<Cluster>,
    /// The wall clock of all members, in Unix milliseconds.
    pub clock: Arc<AtomicU64>,
    services: Vec<AuthInterceptor>,
}

/// Runs `scenario` on a cluster whose wall clock starts at [`START`] and follows simulated time.
pub fn with_world<F: Future>(seed: u64, scenario: impl FnOnce(World) -> F) -> F::Output {
    let millis = Arc::new(AtomicU64::new(START * 1000));
    clock::simulate(Arc::clone(&millis));
    with_cluster(seed, |cluster| async move {
        cluster.publish_all().await;
        let clock = Arc::clone(&millis);
        tokio::spawn(async move {
            loop {
                sleep(Duration::from_millis(10)).await;
                millis.fetch_add(10, Ordering::Relaxed);
            }
        });
        let services = (1..=MEMBERS)
            .map(|member| serve(&cluster, member))
            .collect();
        scenario(World {
            cluster,
            clock,
            services,
        })
        .await
    })
}

/// Returns the schedule `s` of the queue `q`.
pub fn schedule(cron: &str) -> pb::Schedule {
    pb::Schedule {
        queue: "q".to_owned(),
        name: "s".to_owned(),
        cron: cron.to_owned(),
        ..pb::Schedule::default()
    }
}

impl World {
    /// Returns the services of a follower.
    pub fn routes(&self) -> AuthInterceptor {
        self.services[(self.cluster.leader() % MEMBERS) as usize].clone()
    }

    pub fn client(&self) -> BatonClient<AuthInterceptor> {
        BatonClient::new(self.routes())
    }

    pub async fn set(&self, schedule: pb::Schedule) -> pb::ScheduleInfo {
        let request = pb::SetScheduleRequest {
            schedule: Some(schedule),
        };
        self.client()
            .set_schedule(request)
            .await
            .unwrap()
            .into_inner()
    }

    /// Lets simulated time pass until `seconds` and a half after [`START`].
    pub async fn until(&self, seconds: u64) {
        let left = ((START + seconds) * 1000 + 500).checked_sub(self.clock.load(Ordering::Relaxed));
        sleep(Duration::from_millis(left.expect("the time has passed"))).await;
    }

    /// Returns the ticks of the jobs in the queue `q`, in seconds after [`START`].
    pub fn ticks(&self) -> Vec<u64> {
        let (queue, leader) = (
            Keys::new("q").unwrap(),
            self.cluster.core(self.cluster.leader()).unwrap(),
        );
        let job = |key: &String| {
            let id = queue
                .id(Dir::Job, key.as_bytes())
                .or(queue.id(Dir::Body, key.as_bytes()))?;
            Some(id::enqueued_ms(id)? / 1000 - START)
        };
        all_keys(&leader).keys().filter_map(job).collect()
    }
}

/// Cuts off three leaders in turn, around the time of a tick, and returns whether each tick pushed exactly one job.
pub fn each_tick_pushes_one_job_across_leader_changes(seed: u64) -> bool {
    with_world(seed, |world| async move {
        world
            .set(pb::Schedule {
                missed: Some(Missed::All.into()),
                ..schedule("*/2 * * * * *")
            })
            .await;
        for round in 0..3 {
            world.until(3 + round * 8).await;
            sleep(Duration::from_millis(490 + world.cluster.net.draw(0..30))).await;
            let old = world.cluster.leader();
            world.cluster.isolate(old);
            successor(&world.cluster.core(old % MEMBERS + 1).unwrap(), old).await;
            world.cluster.heal();
        }
        world.until(31).await;
        world.ticks() == (2..=30).step_by(2).collect::<Vec<_>>()
    })
}
