//! Lists schedules and cron jobs.

use baton_client::{Client, Get, v1};
use baton_recipes_core::cron::{self, Record};

use crate::Error;
use crate::wall_clock::now;

/// Lists the schedules of `queue` with their next run and last result. Without a queue, lists all schedules and all
/// [cron jobs](super::Cron). On etcd and in a namespace, there are only cron jobs.
///
/// # Errors
/// [`Error::Client`].
pub async fn list_schedules(
    client: &Client,
    queue: Option<&str>,
) -> Result<Vec<v1::ScheduleInfo>, Error> {
    if queue.is_none() && !client.has_baton_api().await? {
        return cron_jobs(client).await;
    }
    let mut request = v1::ListSchedulesRequest {
        queue: queue.unwrap_or_default().to_owned(),
        ..v1::ListSchedulesRequest::default()
    };
    let mut schedules = Vec::new();
    loop {
        let page = client.schedules(request.clone()).await?;
        schedules.extend(page.schedules);
        if page.next.is_empty() {
            return Ok(schedules);
        }
        request.after = page.next;
    }
}

async fn cron_jobs(client: &Client) -> Result<Vec<v1::ScheduleInfo>, Error> {
    let mut jobs = Vec::new();
    for job in client.get(Get::prefix(cron::PREFIX)).await?.kvs {
        let name = String::from_utf8_lossy(&job.key[cron::PREFIX.len()..]);
        let record = client
            .get(Get::key(cron::record_key(&name)))
            .await?
            .kvs
            .pop();
        let record = Record::decode(&record.unwrap_or_default().value);
        let mut is_running = false;
        if let Some((key, token)) = record.holder() {
            let holder = client.get(Get::key(key)).await?.kvs.pop();
            is_running = holder.is_some_and(|holder| holder.create_revision == token);
        }
        jobs.push(cron::describe(
            &name,
            &job.value,
            &record,
            is_running,
            now().as_secs(),
            jiff::tz::db(),
        ));
    }
    Ok(jobs)
}
