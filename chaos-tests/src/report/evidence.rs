//! The evidence for each violation in the HTML report: operations, watch steps and nearby server log lines.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use crate::check::effects::{self, Kind};
use crate::history::{History, Nanos, Operation, Outcome, Request, WatchStep};
use crate::report::anchors::{MORE, chosen, moment};
use crate::report::logs::Logs;
use crate::report::timeline::{Effect, MemberLane, Role, Timeline};
use crate::report::{clients, describe, svg};
use crate::run::Run;
use crate::verdict::{Judgement, Verdict, Violation};

/// Maximum number of operations listed per violation.
const OPERATIONS_MAX: usize = 40;
/// Maximum number of operations in the close-up timeline.
const DRAWN_MAX: usize = 12;
/// Maximum number of violations shown with logs.
const LOGS_MAX: usize = 10;
/// Maximum number of watch events shown per violation.
const STEPS_MAX: usize = 12;

/// An article for each violation, in the order of the verdict.
pub fn violations(run: &Run, verdict: &Verdict) -> Html {
    let all: Vec<(&Judgement, &Violation)> = verdict
        .judgements
        .iter()
        .flat_map(|judgement| {
            judgement
                .violations
                .iter()
                .map(move |violation| (judgement, violation))
        })
        .collect();
    let logs = Logs::of(run);
    let operations: BTreeMap<u64, &Operation> = run
        .history
        .operations
        .iter()
        .map(|operation| (operation.id, operation))
        .collect();
    let timeline = Timeline::of(&run.plan, &run.history);
    let mut anchored = BTreeSet::new();
    let mut quoted = "";
    let chosen = chosen(verdict);
    let more = all.len() - chosen.len();
    let articles: Vec<Html> = chosen
        .into_iter()
        .enumerate()
        .map(|(nth, place)| {
            let (judgement, violation) = all[place];
            let mut shown: Vec<&Operation> =
                violation.operations.iter().filter_map(|id| operations.get(id).copied()).collect();
            if shown.is_empty() {
                shown = writers(&run.history, violation.revision);
            }
            let at = moment(violation, &run.history);
            // Quote the guarantee only above the checker's first violation.
            let promise = if quoted == judgement.checker { "" } else { judgement.promise.as_str() };
            quoted = &judgement.checker;
            html! {
                article id=(format!("v{}", place + 1)) {
                    header {
                        span.number { (place + 1) }
                        h3 { (judgement.checker) }
                        span.soft {
                            @if let Some(at) = at { "at " (describe::seconds(at)) }
                            @if let Some(revision) = violation.revision { " · revision " (revision) }
                            @if let Some(at) = at { " · " (then(&timeline, at)) }
                        }
                    }
                    p.what { (violation.what) }
                    @if !promise.is_empty() { blockquote { "“" (promise) "”" } }
                    (table(&shown, &mut anchored))
                    @for watcher in &violation.watchers { (watch(run, *watcher, violation, nth == 0)) }
                    @if nth < LOGS_MAX { (log(&logs, at)) }
                }
            }
        })
        .collect();
    html! {
        @for article in &articles { (article) }
        @if more > 0 {
            article id=(MORE) {
                p { (more) " more are in verdict.json." }
            }
        }
    }
}

/// Returns the operations whose responses claim to have written a revision. Used for violations that name no operation.
fn writers(history: &History, revision: Option<i64>) -> Vec<&Operation> {
    let writes = |operation: &Operation| {
        effects::kind(operation) == Some(Kind::Write)
            || matches!(operation.request, Request::LeaseRevoke(_))
    };
    let succeeded = history.successes().filter(|(operation, response)| {
        writes(operation) && Some(response.header().revision) == revision
    });
    succeeded
        .map(|(operation, _)| operation)
        .take(DRAWN_MAX)
        .collect()
}

/// Describes the cluster at the time: its leader, and the faults that were active or had just healed.
fn then(timeline: &Timeline<'_>, at: Nanos) -> String {
    const JUST: Nanos = 2_000_000_000;
    let leads = |lane: &&MemberLane| {
        lane.role(at)
            .is_some_and(|stretch| stretch.role == Role::Leader)
    };
    let mut formatted: Vec<String> = timeline
        .lanes
        .iter()
        .filter(leads)
        .map(|lane| format!("m{} was leader", lane.member))
        .collect();
    if formatted.is_empty() {
        formatted.push("no leader".into());
    }
    for band in &timeline.bands {
        let skipped = matches!(band.effect, Effect::Skipped(_) | Effect::Idle(_));
        if skipped || at < band.from || at > band.until + JUST {
            continue;
        }
        let gone = if at > band.until { " just healed" } else { "" };
        formatted.push(format!("{}{gone}", band.label()));
    }
    formatted.join(" · ")
}

fn table(operations: &[&Operation], anchored: &mut BTreeSet<u64>) -> Html {
    if operations.is_empty() {
        return html! {};
    }
    let mut in_time = operations.to_vec();
    in_time.sort_by_key(|operation| (operation.called, operation.id));
    html! {
        @if (2..=DRAWN_MAX).contains(&in_time.len()) { (svg::close_up(&in_time)) }
        div.scroll {
            table {
                thead {
                    tr {
                        th { "operation" } th { "called" } th { "took" } th { "client" } th { "request" } th { "response" }
                        th.n { "revision" }
                    }
                }
                tbody { @for operation in in_time.iter().take(OPERATIONS_MAX) { (row(operation, anchored)) } }
            }
        }
        @if in_time.len() > OPERATIONS_MAX {
            p.soft { (in_time.len() - OPERATIONS_MAX) " more operations are in verdict.json and history.jsonl." }
        }
    }
}

/// Renders an operation. Only its first row gets an anchor.
fn row(operation: &Operation, anchored: &mut BTreeSet<u64>) -> Html {
    let id = anchored
        .insert(operation.id)
        .then(|| format!("op-{}", operation.id));
    let took = operation.returned.saturating_sub(operation.called);
    html! {
        tr id=[id] {
            td.tight {
                svg width="9" height="9" viewBox="0 0 9 9" style="display:inline-block;width:9px;margin-right:7px" {
                    rect class=(clients::class(&operation.outcome)) width="9" height="9" rx="2" {}
                }
                (operation.id)
            }
            td.tight { (describe::seconds(operation.called)) }
            td.tight { (describe::duration(took)) }
            td.tight { "c" (operation.client) " at m" (operation.member) }
            td { code { (describe::request(&operation.request)) } }
            td { code { (describe::outcome(&operation.outcome)) } }
            td.n { @if let Outcome::Ok(response) = &operation.outcome { (response.header().revision) } }
        }
    }
}

/// Renders a watcher's events around a violation: those for its revision, or else the nearest in time.
fn watch(run: &Run, watcher: u32, violation: &Violation, open: bool) -> Html {
    let steps: Vec<&WatchStep> = run
        .history
        .watches
        .iter()
        .filter(|step| step.watcher == watcher)
        .collect();
    let at = match (violation.at, violation.revision) {
        (Some(at), _) => steps.partition_point(|step| step.at < at),
        (None, Some(revision)) => steps
            .iter()
            .position(|step| revision_of(step) >= revision)
            .unwrap_or(steps.len()),
        (None, None) => 0,
    };
    let from = at.saturating_sub(STEPS_MAX / 2);
    let to = (from + STEPS_MAX).min(steps.len());
    html! {
        @if let Some(first) = steps.first() {
            details open[open] {
                summary { "Watcher " (watcher) " of " (first.workload) " around it" }
                div.scroll {
                    table {
                        thead { tr { th { "when" } th { "member" } th { "step" } } }
                        tbody {
                            @for step in &steps[from..to] {
                                tr {
                                    td.tight { (describe::seconds(step.at)) }
                                    td.tight { "m" (step.member) }
                                    td { code { (describe::watch(&step.step)) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn revision_of(step: &WatchStep) -> i64 {
    match &step.step {
        crate::history::WatchEvent::Received(message) => {
            message.header.unwrap_or_default().revision
        }
        _ => 0,
    }
}

fn log(logs: &Logs, at: Option<Nanos>) -> Html {
    let Some(at) = at else { return html! {} };
    let lines = logs.around(at);
    if lines.is_empty() {
        return html! {};
    }
    let now = lines.iter().position(|line| line.at >= at);
    html! {
        details {
            summary { "Logs of all members within two seconds, " (describe::plural(lines.len(), "line")) }
            div.log.mono {
                @for (place, line) in lines.iter().enumerate() {
                    div.now[now == Some(place)] {
                        i { (describe::seconds(line.at)) } span { "m" (line.member) } span { (line.text) }
                    }
                }
            }
        }
    }
}
