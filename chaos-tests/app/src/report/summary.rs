//! The content that all formats share: the meaning of the verdict, the notes, and the command that repeats the run.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;

use chaos_tests::report::describe::{duration, plural};
use chaos_tests::report::{repro, text, totals};
use chaos_tests::verdict::{Outcome, Verdict};

use crate::check::{self, coverage, progress};
use crate::history::{History, Hold, MILLISECOND, Nanos, SECOND};
use crate::options::{Options, SHORT_TTL};
use crate::outage;
use crate::plan::Plan;

/// A hold time below which acquiring and releasing can take longer than the work.
const SHORT_HOLD: Nanos = 40 * MILLISECOND;
const UNKNOWN_ORDER: &str = "stale-token/writes of unknown order";

pub struct Report<'a> {
    pub options: &'a Options,
    pub plan: &'a Plan,
    pub directory: &'a Path,
    pub history: &'a History,
    pub verdict: &'a Verdict,
    /// The explanation of a failed `--check`.
    pub cause: Option<String>,
}

impl Report<'_> {
    pub fn meaning(&self) -> String {
        match self.verdict.outcome {
            Outcome::Valid
                if self.options.check.is_none() && self.verdict.counted(UNKNOWN_ORDER) > 0 =>
            {
                "No violation was proved, but some writes may have been stale: see the notes."
                    .to_owned()
            }
            Outcome::Valid => format!(
                "{} hit a holder, and no violation was found.{}",
                plural(self.history.hits().count(), "fault"),
                if self.caveats().is_empty() {
                    ""
                } else {
                    " Not everything was tested: see the notes."
                }
            ),
            Outcome::HarnessError => "The test could not be carried out.".to_owned(),
            Outcome::Invalid => "The application failed a check.".to_owned(),
            Outcome::Inconclusive => text::meaning(self.verdict).to_owned(),
        }
    }

    /// Returns the command line of this run, with its seed.
    pub fn command(&self) -> String {
        command_line(self.options, self.plan.seed, &[])
    }

    /// Returns the notes that qualify a pass.
    fn caveats(&self) -> Vec<String> {
        let mut notes = coverage::untested(self.history);
        notes.extend(check::under_different_locks(self.history));
        if !self.history.has_breakpoints {
            notes.push("No fault was aimed between messages, which needs seccomp in Linux 5.8 or later. See the replicas' logs.".to_owned());
        }
        if self.plan.outage.is_some() && self.history.outage().is_none() {
            notes.push(format!(
                "Recovery was not tested: the run was too short for an outage, which follows at \
                 least {} s of other faults. Run longer, or pass --faults outage.",
                outage::seconds(self.history.ttl)
            ));
        }
        notes
    }

    fn unused_faults(&self) -> Option<String> {
        let History { holds, faults, .. } = self.history;
        let planned = self
            .plan
            .steps(holds.iter().any(|hold| hold.job.is_some()))
            .iter();
        let unused = planned.filter(|step| faults.iter().all(|it| it.kind != step.kind));
        let names: BTreeSet<_> = unused.map(|step| step.kind.name()).collect();
        let names = Vec::from_iter(names).join(", ");
        (!names.is_empty()).then(|| format!("The run ended before these faults: {names}. Run longer, or select them with --faults."))
    }

    /// Returns the circumstances that weaken the verdict or help to explain it.
    pub fn notes(&self) -> Vec<String> {
        let (history, mut notes) = (self.history, Vec::new());
        if history.load_failures > 0 {
            notes.push(format!(
                "--load failed {}: see load.log.",
                plural(history.load_failures, "time")
            ));
        }
        let Some(last_hold) = history
            .holds
            .iter()
            .map(|hold| hold.until.unwrap_or(history.now))
            .max()
        else {
            return notes;
        };
        notes.extend(self.caveats());
        let writes = self.verdict.counted("stale-token/writes")
            + self.verdict.counted("repeated-job/writes");
        if writes == 0 && self.options.check.is_none() && self.verdict.outcome == Outcome::Valid {
            notes.push(
                "Only progress was checked. To check the data, pass --check or report effects of exclusive holds or jobs."
                    .to_owned(),
            );
        }
        if history.ttl > SHORT_TTL {
            notes.push(format!(
                "A pause lasts for the application's TTL of {} s. For more faults, raise --seconds or test with a TTL of 2 s \
                 (SDKs: BATON_TTL; batonctl: --ttl 2; etcd's Go client: concurrency.WithTTL(2)).",
                history.ttl
            ));
        }
        if self.verdict.outcome != Outcome::Invalid
            && history.now - last_hold
                > (self.options.seconds / 2).max(10).min(self.options.timeout) * SECOND
        {
            let idle = duration(history.now - last_hold);
            notes.push(format!("Nothing was held for the last {idle}. Provide more work, or raise --timeout if work is rare."));
        }
        if self.verdict.outcome == Outcome::Valid {
            notes.extend(
                [self.unused_faults(), short_holds(history)]
                    .into_iter()
                    .flatten(),
            );
        }
        let crashes = history.exits.iter().filter(|exit| exit.is_crash).count();
        let backlog =
            progress::backlog(history, history.faults.last().map_or(0, |fault| fault.from));
        let counted = |fact| usize::try_from(self.verdict.counted(fact)).unwrap_or(usize::MAX);
        // The violation of a stuck queue has its own count.
        let backlog = if counted("progress/stuck resources") > 0 {
            0
        } else {
            backlog
        };
        for (count, noun, rest) in [
            (
                crashes,
                "restart",
                "followed a replica's exit with an error. See the replicas' logs.",
            ),
            (
                backlog,
                "job",
                "remained unfinished when the replicas were stopped. If --check expects an empty queue, push fewer or raise --timeout.",
            ),
            (
                counted(UNKNOWN_ORDER),
                "write",
                "may have been stale, or only reported late. To decide, report a \"begin\" line before each write, or pass --check.",
            ),
            (
                counted("stale-token/writes after their hold"),
                "write",
                "came after the end of the hold, which is safe only with a fence.",
            ),
            (
                counted("lost-job/jobs without an effect"),
                "acknowledged job",
                "reported no effect. If a job needs no write, report a skipped effect.",
            ),
        ] {
            notes.extend((count > 0).then(|| format!("{} {rest}", plural(count, noun))));
        }
        notes
    }
}

fn short_holds(history: &History) -> Option<String> {
    let holds = history.holds.iter().filter(|hold| hold.job.is_none());
    if history.faults.iter().any(|it| it.position.is_some()) {
        return None;
    }
    let mut durations: Vec<Nanos> = holds.filter_map(Hold::normal_duration).collect();
    let median = duration(totals::percentile(&mut durations, 50).filter(|it| *it < SHORT_HOLD)?);
    Some(format!(
        "A hold lasts about {median}, so pauses can miss the work. For this test, sleep 50 ms before the write."
    ))
}

/// Returns this process's command line with a seed, and with flags that override its own.
pub fn command_line(options: &Options, seed: u64, flags: &[String]) -> String {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let end = words.len() - options.command.len();
    let end = end - usize::from(words[end - 1] == "--");
    words.splice(end..end, flags.iter().map(OsString::from));
    if options.seed.is_none() {
        words.splice(2..2, ["--seed".into(), seed.to_string().into()]);
    }
    shell_words(&words)
}

pub fn shell_words(words: &[OsString]) -> String {
    let is_plain = |word: &&str| {
        !word.is_empty()
            && word
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || "-_./,:=".contains(it))
    };
    let quote = |word: &OsString| {
        word.to_str()
            .filter(is_plain)
            .map_or_else(|| repro::quoted(word.as_ref()), str::to_owned)
    };
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}
