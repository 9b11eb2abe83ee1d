//! The schedule API, which etcd does not have.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::call;
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Creates or replaces a schedule, for which the server pushes a job to a queue at each tick of a cron expression. Setting an
    /// unchanged schedule has no effect.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_schedule(&self, schedule: v1::Schedule) -> Result<v1::ScheduleInfo, Error> {
        let request = v1::SetScheduleRequest {
            schedule: Some(schedule),
        };
        let policy = self.policy(Rpc::BatonChange);
        call!(self, policy, BatonClient.set_schedule(request))
    }

    /// Pauses or resumes a schedule. Ticks that pass during the pause push no job.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn pause_schedule(
        &self,
        queue: &str,
        name: &str,
        paused: bool,
    ) -> Result<v1::ScheduleInfo, Error> {
        self.set_schedule(v1::Schedule {
            queue: queue.to_owned(),
            name: name.to_owned(),
            paused: Some(paused),
            ..v1::Schedule::default()
        })
        .await
    }

    /// Deletes a schedule and keeps its jobs. Returns whether the schedule existed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete_schedule(&self, queue: &str, name: &str) -> Result<bool, Error> {
        let request = v1::DeleteScheduleRequest {
            queue: queue.to_owned(),
            name: name.to_owned(),
        };
        let policy = self.policy(Rpc::BatonChange);
        Ok(call!(self, policy, BatonClient.delete_schedule(request))?.deleted)
    }

    /// Lists one page of the schedules and cron jobs that the user may read.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn schedules(
        &self,
        request: v1::ListSchedulesRequest,
    ) -> Result<v1::ListSchedulesResponse, Error> {
        let policy = self.policy(Rpc::BatonRead);
        call!(self, policy, BatonClient.list_schedules(request))
    }
}
