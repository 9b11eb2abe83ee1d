//! What the store has to say in the end. Each job wrote one result together with its acknowledgement.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get, prefix_end};

use super::plan::{Plan, Planned, RESULTS};

/// Results that are read at a time.
const PAGE: i64 = 10_000;
/// What workers held that were killed last goes with their sessions.
const GONE_WITHIN: Duration = Duration::from_secs(30);

/// # Errors
/// If a job was lost, done twice, or begun before the one before it in its group was done.
pub async fn all(client: &Client, plan: &Plan) -> Result<()> {
    let mut planned = plan.sorted();
    let mut before: Option<(Planned, i64)> = None;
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
                .with_context(|| format!("{key} is a result of no job"))?;
            if key != format!("{RESULTS}{job}") {
                bail!("the job {job} was lost: the next result is {key}");
            }
            let began = once(job, result)?;
            if let Some((last, done)) = before
                && last.group == job.group
                && plan.is_in_order(job)
                && began <= done
            {
                bail!("{job} was begun at revision {began}, and {last} done at {done}");
            }
            before = Some((job, result.create_revision));
        }
    }
    match planned.next() {
        Some(lost) => bail!("the job {lost} was lost, and all behind it"),
        None => Ok(()),
    }
}

/// The fencing token of the worker that did it: the revision at which that began.
fn once(job: Planned, result: &KeyValue) -> Result<i64> {
    if result.version != 1 {
        bail!("the job {job} was acknowledged {} times", result.version);
    }
    let token = std::str::from_utf8(&result.value)?.parse();
    token.with_context(|| format!("the result of {job} is no token"))
}

/// # Errors
/// If jobs, claims or places of workers stay in the queue.
pub async fn nothing_is_left(client: &Client, queue: &str) -> Result<()> {
    let all = Get::prefix(format!("baton.recipes/queue/{queue}/"));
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
