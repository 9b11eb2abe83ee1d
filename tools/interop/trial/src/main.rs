//! The interop test driver: runs contenders in any language against one recipe and checks the history that they print.
//!
//! A contender is a command whose last arguments are the endpoints, the recipe's name and the number of turns. A contender
//! that is to crash also gets `stay`: it takes one more turn and holds until it is killed. `$CONTENDERS` is the number of
//! contenders. Each prints these lines, with times in nanoseconds of `CLOCK_MONOTONIC`:
//!
//! | Line | Meaning |
//! | --- | --- |
//! | `enter TOKEN TIME` | Acquired |
//! | `leave TOKEN TIME` | About to release. Holds must not overlap and must follow the create order of their keys |
//! | `found ROUND REGISTERED FOUND` | When it was about to register a new address, and when it had discovered everyone's |
#![allow(clippy::print_stdout, reason = "a command line tool")]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "runs real processes"
)]

mod barrier;
mod exclusion;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Parser;
use rustix::time::{ClockId, clock_gettime};

use barrier::{Meeting, are_complete};
use exclusion::{Hold, handoffs};

#[derive(Parser)]
#[command(
    name = "trial",
    about = "Runs contenders in any language against one recipe, and checks their history"
)]
struct Arguments {
    /// Client endpoints, passed to the contenders as given.
    #[arg(long)]
    endpoints: String,
    /// Name of the contended recipe.
    #[arg(long)]
    name: String,
    /// Turns per contender.
    #[arg(long, default_value_t = 20)]
    turns: usize,
    /// Timeout of the trial in seconds.
    #[arg(long, default_value_t = 120)]
    limit: u64,
    /// Commands of contenders that are killed while holding, after their last turn.
    #[arg(long)]
    crash: Vec<String>,
    /// Commands of contenders, with arguments separated by spaces.
    #[arg(required = true)]
    contenders: Vec<String>,
}

/// The history that the contenders reported.
#[derive(Default)]
struct Report {
    holds: Vec<Hold>,
    found: Vec<Meeting>,
}

/// A line of a contender's output, or its end.
enum Output {
    Line(String),
    End,
}

struct Contender {
    who: String,
    child: Child,
    stays: bool,
    entered: usize,
    /// The contender's current hold.
    inside: Option<Hold>,
    done: bool,
}

impl Drop for Contender {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let commands = arguments
        .crash
        .iter()
        .map(|command| (command, true))
        .chain(arguments.contenders.iter().map(|command| (command, false)));
    let (output_tx, output_rx) = channel();
    let mut contenders = Vec::new();
    for (index, (command, stays)) in commands.enumerate() {
        contenders.push(start(&arguments, index, command, stays, output_tx.clone())?);
    }
    drop(output_tx);
    let report = listen(&arguments, &mut contenders, &output_rx)?;
    if report.found.is_empty() {
        judge_holds(&arguments, &contenders, report.holds)
    } else {
        judge_discovery(&arguments, contenders.len(), &report.found)
    }
}

fn judge_holds(arguments: &Arguments, contenders: &[Contender], holds: Vec<Hold>) -> Result<()> {
    let count = holds.len();
    let expected: usize = contenders
        .iter()
        .map(|contender| arguments.turns + usize::from(contender.stays))
        .sum();
    if count != expected {
        bail!("{count} holds, expected {expected}");
    }
    let changed = handoffs(holds).map_err(anyhow::Error::msg)?;
    if changed < contenders.len() {
        bail!("only {changed} handoffs: the contenders did not compete");
    }
    println!(
        "{count} holds of {} contenders, {changed} handoffs, {} crashes: exclusive and in order",
        contenders.len(),
        arguments.crash.len(),
    );
    Ok(())
}

fn judge_discovery(arguments: &Arguments, contenders: usize, found: &[Meeting]) -> Result<()> {
    let turns = arguments.turns * contenders;
    if found.len() != turns {
        bail!("{} instances registered, expected {turns}", found.len());
    }
    are_complete(found, contenders).map_err(anyhow::Error::msg)?;
    println!(
        "{turns} instances registered and left, and each was found by all {contenders} contenders"
    );
    Ok(())
}

fn start(
    arguments: &Arguments,
    index: usize,
    command: &str,
    stays: bool,
    output_tx: Sender<(usize, Output)>,
) -> Result<Contender> {
    let mut words = command.split_whitespace();
    let program = words.next().context("an empty command")?;
    let mut child = Command::new(program)
        .args(words)
        .args([&arguments.endpoints, &arguments.name])
        .arg(arguments.turns.to_string())
        .args(stays.then_some("stay"))
        .env("CONTENDERS", arguments.contenders.len().to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {command}"))?;
    let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            if output_tx.send((index, Output::Line(line))).is_err() {
                return;
            }
        }
        // The receiver may be gone.
        let _ = output_tx.send((index, Output::End));
    });
    Ok(Contender {
        who: format!("#{index} {command}"),
        child,
        stays,
        entered: 0,
        inside: None,
        done: false,
    })
}

/// Collects output until all contenders have finished, and kills those that stay.
fn listen(
    arguments: &Arguments,
    contenders: &mut [Contender],
    output_rx: &Receiver<(usize, Output)>,
) -> Result<Report> {
    let until = Instant::now() + Duration::from_secs(arguments.limit);
    let mut report = Report::default();
    while contenders.iter().any(|contender| !contender.done) {
        let left = until.saturating_duration_since(Instant::now());
        let Ok((index, said)) = output_rx.recv_timeout(left) else {
            let waiting: BTreeMap<_, _> = contenders
                .iter()
                .filter(|contender| !contender.done)
                .map(|contender| (&contender.who, contender.entered))
                .collect();
            bail!(
                "timed out after {} s; turns so far: {waiting:?}",
                arguments.limit
            );
        };
        let contender = &mut contenders[index];
        match said {
            Output::Line(line) => {
                contender.hear(&line, arguments, &mut report)?;
            }
            Output::End => {
                let status = contender.child.wait()?;
                if !status.success() && !contender.stays {
                    bail!("{} failed: {status}", contender.who);
                }
                contender.done = true;
            }
        }
    }
    Ok(report)
}

impl Contender {
    fn hear(&mut self, line: &str, arguments: &Arguments, report: &mut Report) -> Result<()> {
        let words: Vec<&str> = line.split(' ').collect();
        let who = self.who.clone();
        if let ["found", round, arrive, pass] = words[..] {
            report.found.push(Meeting {
                who,
                round: round.parse()?,
                arrive: arrive.parse()?,
                pass: pass.parse()?,
            });
            return Ok(());
        }
        let [word, token, time] = &words[..] else {
            bail!("{} printed the invalid line {line:?}", self.who);
        };
        let (token, time) = (token.parse()?, time.parse()?);
        match (*word, self.inside.take()) {
            ("enter", None) => {
                self.entered += 1;
                let stays = self.stays && self.entered > arguments.turns;
                if stays {
                    self.child.kill()?;
                }
                let hold = Hold {
                    who,
                    token,
                    enter: time,
                    leave: now(),
                };
                if stays {
                    report.holds.push(hold);
                } else {
                    self.inside = Some(hold);
                }
            }
            ("leave", Some(hold)) if hold.token == token => {
                report.holds.push(Hold {
                    leave: time,
                    ..hold
                });
            }
            _ => bail!("{} printed {line:?} out of order", self.who),
        }
        Ok(())
    }
}

fn now() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}
