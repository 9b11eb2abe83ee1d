//! Pushes, and the outcomes of job handlers.

use std::fmt;
use std::time::Duration;

use baton_client::Put;
use baton_recipes::{ActiveJob, Baton, Error, NewJob, OnDuplicate, Verdict, WaitError, anyhow};
use serde_json::{Value, json};

use crate::protocol::{Ending, Failure, Outcome, Push, from_bytes, to_bytes};

const POSTPONE_DELAY: Duration = Duration::from_millis(50);

#[derive(Debug)]
struct Unprintable;

impl fmt::Display for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Err(fmt::Error)
    }
}

/// Returns the fields of the `done` event.
pub async fn push(baton: &Baton, push: Push) -> Result<Value, Error> {
    let mut job = NewJob::new(to_bytes(&push.payload));
    if let Some(group) = push.group {
        job = job.group(group);
    }
    if let Some(key) = push.key {
        job = job.key(key);
    }
    if let Some(attempts) = push.attempts {
        job = job.attempts(attempts);
    }
    if let Some(tenant) = push.tenant {
        job = job.tenant(tenant);
    }
    if let Some(set) = push.part_of {
        job = job.part_of(set);
    }
    if let Some(set) = push.after {
        job = job.after(set);
    }
    if push.allow_dead_parts {
        job = job.allow_dead_parts();
    }
    if push.replace {
        job = job.on_duplicate(OnDuplicate::Replace);
    }
    let pushed = &baton.queue(push.queue)?.push_all([job]).await?[0];
    Ok(json!({"job": pushed.id.to_string(), "existed": !pushed.is_new}))
}

pub async fn wait(baton: &Baton, queue: String, job: &str) -> Result<(), Failure> {
    match baton.queue(queue)?.wait(&job.parse()?, Duration::MAX).await {
        Ok(_) => Ok(()),
        Err(error @ WaitError::Dead(_)) => Err(Failure::new("JobDead", error)),
        Err(WaitError::Other(error)) => Err(error.into()),
        Err(error) => Err(Failure::new("Other", error)),
    }
}

/// Returns the fields of a job's `started` event.
pub fn describe(job: &ActiveJob) -> Value {
    let mut fields = json!({
        "job": job.id().to_string(),
        "payload": from_bytes(job.payload()),
        "attempt": job.attempt(),
        "max_attempts": job.max_attempts().unwrap_or(0),
        "last_error": job.last_error().unwrap_or_default(),
    });
    if let Some(batch) = job.batch() {
        fields["batch"] =
            json!({"total": batch.total, "finished": batch.finished, "dead": batch.dead});
    }
    fields
}

/// Ends a handler as `finish` asks.
pub fn conclude(job: &ActiveJob, ending: Ending) -> anyhow::Result<Verdict> {
    if ending.echo {
        job.set_output(job.json::<Value>()?.to_string())?;
    }
    if let Some((queue, payload)) = ending.queue.zip(ending.payload) {
        let mut follow_up = NewJob::new(to_bytes(&payload));
        if let Some(set) = ending.part_of {
            follow_up = follow_up.part_of(set);
        }
        job.then_push(&queue, follow_up)?;
    }
    let message = ending.message.unwrap_or_else(|| "boom".to_owned());
    match ending.outcome {
        Outcome::Ok => Ok(match ending.key.zip(ending.value) {
            Some((key, value)) => Verdict::AckWith(vec![Put::new(key, value).into()]),
            None => Verdict::Ack,
        }),
        Outcome::Permanent => Ok(Verdict::Bury(message)),
        Outcome::Postpone => Ok(Verdict::Postpone(POSTPONE_DELAY)),
        Outcome::Unprintable => Err(anyhow::Error::msg(Unprintable)),
        Outcome::Fail | Outcome::Rethrow | Outcome::Wrap | Outcome::Stop => {
            Err(anyhow::Error::msg(message))
        }
    }
}
