//! Driver for `batonctl`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use crate::conformance::driver::*;

/// The server's URL.
pub struct Cli(pub String);

/// Exit code after SIGTERM, which makes `queue pop` return its job.
const TERMINATED: u8 = 143;

/// The command that runs under a hold. It prints the grant, then reads its exit code from descriptor 3.
const WORK: &str = r#"echo "${BATON_FENCING_TOKEN:-0}|$BATON_LOCK_KEY|${BATON_JOB_ID:+$(cat)}"
read code <&3; exit $code"#;

impl Cli {
    /// Starts `batonctl` with the words of `line`, in which `*` stands for `name`, followed by `rest`.
    fn spawn(&self, line: &str, name: &str, rest: &[&str]) -> Child {
        let argument = |word: &str| OsString::from_vec(name_bytes(&word.replace('*', name)));
        // The work's standard input is the job's payload, so the test's pipe moves to descriptor 3.
        Command::new("sh")
            .args(["-c", r#"exec "$@" 3<&0 </dev/null"#, "sh"])
            .args([
                env!("CARGO_BIN_EXE_batonctl"),
                "--command-timeout=1m",
                "--dial-timeout=1m",
            ])
            .args(line.split(' ').map(argument))
            .args(rest)
            .env("BATONCTL_ENDPOINTS", &self.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }
}

fn reply(output: &Output) -> Reply {
    let log = text(&output.stderr);
    Err(match output.status.code() {
        Some(0) => return Ok(text(&output.stdout).trim_end().into()),
        Some(75 | 76) if log.contains("revoked") => Error::Revoked,
        Some(75) => Error::NotAcquired,
        Some(76) if log.contains("removed") => Error::Removed,
        Some(128) => Error::Invalid,
        // Only the barrier commands exit with 1 for an invalid name.
        Some(1) if log.contains("barrier name") || log.contains("baton.recipes") => Error::Invalid,
        Some(1) if log.contains("has no holder or waiter") => Error::NoSuchHold,
        Some(1) if log.contains("the semaphore's limit is") => Error::TooManyPermits,
        Some(1) if log.contains("is full") => Error::QueueFull,
        code => Error::Other(format!("exit code {code:?}: {log}")),
    })
}

/// Returns every value of a JSON field. The suite's values contain no quotes, commas or braces.
fn fields<'a>(json: &'a str, field: &str) -> impl Iterator<Item = &'a str> {
    let rests: Vec<_> = json.split(&format!("\"{field}\":")).skip(1).collect();
    let values = rests.into_iter().flat_map(|it| it.split([',', '}']).next());
    values.map(|value| value.trim_matches('"'))
}

fn base64_text(encoded: &str) -> String {
    let digits = ('A'..='Z')
        .chain('a'..='z')
        .chain('0'..='9')
        .chain(['+', '/']);
    let sextets = encoded
        .chars()
        .flat_map(|c| digits.clone().position(|digit| digit == c));
    let bits: String = sextets.map(|sextet| format!("{sextet:06b}")).collect();
    let byte = |at| u8::from_str_radix(&bits[at * 8..][..8], 2).unwrap();
    text(&(0..bits.len() / 8).map(byte).collect::<Vec<_>>())
}

fn flag(name: &str, value: Option<impl std::fmt::Display>) -> String {
    value.map_or(String::new(), |value| format!(" --{name}={value}"))
}

#[tonic::async_trait]
impl Driver for Cli {
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        let mut line = match &resource {
            Resource::Lock => "lock *".into(),
            Resource::SharedLock => "lock * --read".into(),
            Resource::LockWith(other) => format!("lock * --and={other}"),
            Resource::Permits(n, limit) => format!("semaphore * --permits={n} --limit={limit}"),
            Resource::Leadership(value, rank) => {
                format!("elect * {value}{}", flag("priority", *rank))
            }
            Resource::Job => "queue pop *".into(),
            Resource::RetriedJob(n, backoff) => {
                format!("queue pop * --attempts={n} --retry-in={backoff:?}")
            }
            Resource::Instance(address, zone) => {
                format!("service register * {address} --metadata=zone={zone}")
            }
            Resource::Member(member, value) => format!("group join * {member} {value}"),
        };
        line += &match timeout {
            Some(Duration::ZERO) if !line.starts_with("elect") => " --try".into(),
            _ => flag("timeout", timeout.map(|timeout| format!("{timeout:?}"))),
        };
        line += &flag("label", line.starts_with("queue").then_some(LABEL));
        line += &flag("ttl", Some(TTL.as_secs()));
        let mut child = self.spawn(&line, name, &["--", "sh", "-c", WORK]);
        let mut input = child.stdin.take().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut exit_code = 0;
        if let Some(line) = lines.next_line().await.unwrap() {
            let [token, key, payload] = line.split('|').collect::<Vec<_>>()[..] else {
                panic!("unexpected output {line:?}");
            };
            let mut grant = Grant::default();
            (grant.token, grant.key, grant.payload) =
                (token.parse().unwrap(), key.into(), payload.into());
            tokio::select! {
                ending = work.run(grant) => exit_code = match (ending, resource) {
                    (Ending::Done, _) => 0,
                    (Ending::Return, Resource::Job) => TERMINATED,
                    (Ending::Fail(code), Resource::RetriedJob(..)) => code,
                    other => panic!("batonctl cannot express {other:?}"),
                },
                _ = child.wait() => {}
            }
            if exit_code == TERMINATED {
                let pid = child.id().unwrap().to_string();
                let mut kill = Command::new("sh");
                kill.args(["-c", r#"kill -TERM "$0""#, &pid]);
                assert!(kill.status().await.unwrap().success());
            } else {
                let _ = input.write_all(format!("{exit_code}\n").as_bytes()).await;
            }
        }
        let output = child.wait_with_output().await.unwrap();
        match text(&output.stderr) {
            _ if output.status.code() != Some(exit_code.into()) => reply(&output),
            log if log.contains("will be retried") => Ok("retry".into()),
            log if log.contains("dead-letter queue") => Ok("dead".into()),
            _ => Ok(String::new()),
        }
    }

    async fn call(&self, name: &str, call: Call) -> Reply {
        let run = async |line: &str| {
            reply(
                &self
                    .spawn(line, name, &[])
                    .wait_with_output()
                    .await
                    .unwrap(),
            )
        };
        Ok(match call {
            Call::Tokens => list(fields(&run("lock show * -w json").await?, "token")),
            Call::ForceRelease(token) => {
                empty(run(&format!("lock release * --token={token}")).await?)
            }
            Call::Semaphore => {
                let json = run("semaphore show * -w json").await?;
                let numbers = |field| fields(&json, field).map(|it| it.parse::<u32>().unwrap());
                let clients = numbers("place").map(|it| it == 0).zip(numbers("permits"));
                semaphore_state(numbers("limit").sum(), clients)
            }
            Call::SetLimit(limit) => empty(run(&format!("semaphore limit * {limit}")).await?),
            Call::Candidates => {
                let json = run("elect --candidates * -w json").await?;
                list(fields(&json, "value").map(base64_text))
            }
            Call::Add(0) => run("counter get *").await?,
            Call::Add(1) => run("counter add *").await?,
            Call::Add(amount) => run(&format!("counter add * {amount}")).await?,
            Call::Arrive(who, count) => {
                let json = run(&format!("latch arrive * {who} --count={count} -w json")).await?;
                list(fields(&json, "missing"))
            }
            Call::AwaitLatch(count) => empty(run(&format!("latch wait * --count={count}")).await?),
            Call::ResetLatch => empty(run("latch reset *").await?),
            Call::CloseBarrier => empty(run("barrier close *").await?),
            Call::OpenBarrier => empty(run("barrier open *").await?),
            Call::AwaitBarrier => empty(run("barrier wait *").await?),
            Call::BarrierState => {
                let sentence = run("barrier status *").await?;
                sentence.replace(&format!("Barrier {name} is "), "")
            }
            Call::Instances => {
                let json = run("service list * -w json").await?;
                let all = fields(&json, "address").zip(fields(&json, "zone"));
                list(all.map(|(address, zone)| format!("{address} {zone}")))
            }
            Call::Members => {
                let json = run("group list * -w json").await?;
                let all = fields(&json, "member").zip(fields(&json, "value"));
                list(all.map(|(member, value)| format!("{member} {}", base64_text(value))))
            }
            Call::Push(job) => {
                let flags = [
                    flag("priority", job.priority),
                    flag("delay", job.delay.map(|delay| format!("{delay:?}"))),
                    flag("group", job.group),
                    flag("unique", job.key),
                    flag("capacity", job.capacity),
                ];
                run(&format!("queue push * {}{}", job.payload, flags.concat())).await?
            }
            Call::JobCounts => {
                let json = run("queue list * -w json").await?;
                let count = |field| fields(&json, field).next().unwrap().parse::<u64>().unwrap();
                let [jobs, delayed, blocked, dead] =
                    ["jobs", "delayed", "behind", "dead"].map(count);
                let claimed = fields(&json, "token").count() as u64;
                job_counts([
                    jobs - claimed - delayed - blocked,
                    claimed,
                    delayed,
                    blocked,
                    dead,
                ])
            }
            Call::DeadJobs => {
                let json = run("queue dead * -w json").await?;
                let payloads = fields(&json, "payload").map(base64_text);
                let jobs = payloads
                    .zip(fields(&json, "attempts"))
                    .zip(fields(&json, "reason"));
                list(jobs.map(|((payload, n), reason)| format!("{payload} {n} {reason}")))
            }
            Call::Revive(id) => run(&format!("queue revive * {id}"))
                .await?
                .replace(" jobs are back", ""),
            Call::Discard(id) => run(&format!("queue discard * {id}"))
                .await?
                .replace(" jobs are gone", ""),
            call => self.manage(name, call).await?,
        })
    }
}

impl Cli {
    async fn manage(&self, name: &str, call: Call) -> Reply {
        let output = async |line: &str| {
            self.spawn(line, name, &[])
                .wait_with_output()
                .await
                .unwrap()
        };
        let run = async |line: &str| reply(&output(line).await);
        // These commands report their count even if they fail because of a skipped job.
        let by_id = async |command: &str, field: &str, ids: Vec<String>| {
            let output = output(&format!("queue {command} * {} -w json", ids.join(" "))).await;
            let json = text(&output.stdout);
            assert_eq!(output.status.success(), json.contains(r#""skipped":[]"#));
            list(fields(&json, field))
        };
        let time = |time: Option<Duration>| time.map(|time| format!("{time:?}"));
        Ok(match call {
            Call::ReviveAll => run("queue revive *").await?.replace(" jobs are back", ""),
            Call::DiscardAll => run("queue discard * --all")
                .await?
                .replace(" jobs are gone", ""),
            Call::SetPolicy(new) => {
                let flags = [
                    flag("attempts", new.attempts),
                    flag("backoff", time(new.backoff)),
                    flag("capacity", new.capacity),
                    flag("dead-retention", time(new.dead_retention)),
                    flag("concurrency", new.concurrency),
                ];
                let json = run(&format!("queue policy * -w json{}", flags.concat())).await?;
                let value = |field| list(fields(&json, field));
                Policy::describe(
                    value("attempts").parse().ok(),
                    value("capacity").parse().ok(),
                )
            }
            Call::ResetPolicy => empty(run("queue policy * --reset").await?),
            Call::Pause => empty(run("queue pause *").await?),
            Call::Resume => empty(run("queue resume *").await?),
            Call::QueueStatus => {
                let json = run("queue list -w json").await?;
                let mut queues = fields(&json, "name").zip(fields(&json, "paused"));
                queue_status(queues.find(|it| it.0 == name).map(|it| it.1 == "true"))
            }
            Call::Jobs(state) => {
                let json = run(&format!("queue jobs * --state={state} -w json")).await?;
                list(fields(&json, "payload").map(base64_text))
            }
            Call::Inspect(id) => match run(&format!("queue job * {id} -w json")).await {
                Err(Error::Other(log)) if log.contains("has no job") => "not found".into(),
                json => {
                    let json = json?;
                    let [payload, state, attempts, error, enqueued] =
                        ["payload", "state", "attempts", "last_error", "enqueued"]
                            .map(|it| list(fields(&json, it)));
                    job_summary(
                        &base64_text(&payload),
                        &state,
                        attempts.parse().unwrap(),
                        &error,
                        !enqueued.is_empty(),
                    )
                }
            },
            Call::Cancel(ids) => by_id("cancel", "cancelled", ids).await,
            Call::RunNow(ids) => by_id("run-now", "promoted", ids).await,
            Call::Purge(states) => {
                let states = flag("state", (!states.is_empty()).then(|| states.join(",")));
                list(fields(
                    &run(&format!("queue purge * -w json{states}")).await?,
                    "purged",
                ))
            }
            other => unreachable!("{other:?} is not a management call"),
        })
    }
}
