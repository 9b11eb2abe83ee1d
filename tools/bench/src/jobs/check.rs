//! Verifies the outcome of the stress test. Each job wrote one result key atomically with its acknowledgement.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get, prefix_end};

use super::plan::{Plan, PlannedJob, RESULTS};

/// Page size for reading results.
const PAGE: i64 = 10_000;
/// Time for the sessions of the last killed workers to expire.
const GONE_WITHIN: Duration = Duration::from_secs(30);

/// Checks that no job was lost, acknowledged twice, or claimed before its predecessor in the group completed.
pub async fn all(client: &Client, plan: &Plan) -> Result<()> {
    let mut planned = plan.sorted();
    let mut before: Option<(PlannedJob, i64)> = None;
    let mut start = RESULTS.to_owned().into_bytes();
    loop {
        let get = Get::range(&start, prefix_end(RESULTS)).limit(PAGE);
        let results = client.get(get).await?.kvs;
        let Some(last) = results.last() else { break };
        start = [&last.key[..], b"\0"].concat();
        for result in &results {
            let key = String::from_utf8_lossy(&result.key);
            let job = planned
                .next()
                .with_context(|| format!("result {key} does not belong to any job"))?;
            if key != format!("{RESULTS}{job}") {
                bail!("job {job} was lost: the next result is {key}");
            }
            let began = once(job, result)?;
            if let Some((last, done)) = before
                && last.group == job.group
                && plan.is_in_order(job)
                && began <= done
            {
                bail!(
                    "job {job} was claimed at revision {began}, but its predecessor {last} completed at {done}"
                );
            }
            before = Some((job, result.create_revision));
        }
    }
    match planned.next() {
        Some(lost) => bail!("job {lost} and all later jobs were lost"),
        None => Ok(()),
    }
}

/// Checks that the job was acknowledged once, and returns its fencing token: the revision of the claim.
fn once(job: PlannedJob, result: &KeyValue) -> Result<i64> {
    if result.version != 1 {
        bail!("job {job} was acknowledged {} times", result.version);
    }
    let token = std::str::from_utf8(&result.value)?.parse();
    token.with_context(|| format!("the result of job {job} is not a valid fencing token"))
}

/// Checks that no job, claim or waiter key remains in the queue.
pub async fn nothing_is_left(client: &Client, queue: &str) -> Result<()> {
    let all = Get::prefix(format!("{}{queue}/", baton_recipes_core::job_queue::PREFIX));
    let started = Instant::now();
    loop {
        let left = client.get(all.clone().limit(10).keys_only()).await?;
        if left.kvs.is_empty() {
            return Ok(());
        }
        if started.elapsed() > GONE_WITHIN {
            let keys = left.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key));
            let keys: Vec<_> = keys.collect();
            bail!("{} keys are left, such as {keys:?}", left.count);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
