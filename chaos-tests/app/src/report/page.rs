//! The self-contained HTML report.

use chaos_tests::report::describe::{plural, seconds};
use chaos_tests::report::{anchors, page};
use maud::{Html, html};

use super::summary::{Report, shell_words};
use super::timeline;
use crate::{check, logs};

const LOG_LINES: usize = 500;

pub fn page(report: &Report<'_>) -> String {
    let Report {
        options,
        history,
        verdict,
        ..
    } = report;
    let mut services = Vec::from_iter(
        options
            .commands()
            .into_iter()
            .map(|(service, command)| service.unwrap_or_else(|| shell_words(&command))),
    );
    let count = services.len();
    services.dedup();
    let name = services.join(", ");
    let replicas = (1..=count).map(|number| format!("replica-{number}.log"));
    let logs = replicas.chain(["load.log", "setup.log", "check.log"].map(str::to_owned));
    let body = html! {
        header {
            p.name { b { (name) } span { (plural(count, "replica")) } span { "seed " (report.plan.seed) } }
            h1 class=(page::class(verdict.outcome)) { (verdict.outcome) }
            p.meaning { (report.meaning()) }
            @if let Some(first) = verdict.first() {
                p class={ "first " (page::class(verdict.outcome)) } { span.lines { (first) } }
            }
            @if let Some(cause) = &report.cause { p.lines { b { "Cause: " } (cause) } }
            @for note in report.notes() { p.soft { (note) } }
        }
        h2 { "Timeline" }
        (timeline::figure(history, verdict))
        (violations(report))
        h2 { "Checks" }
        @for judgement in &verdict.judgements { (page::checker(judgement, "passed")) }
        h2 { "Coverage" }
        pre { (check::coverage::tested(history).join("\n")) }
        h2 { "Faults" }
        table {
            thead { tr { th.n { "from" } th.n { "to" } th { "fault" } } }
            @for fault in &history.faults {
                tr {
                    td.n { (seconds(fault.from)) }
                    td.n { (seconds(fault.until.min(history.now))) }
                    td { (fault.what) @if !fault.is_proved { span.why { " (the hold did not end)" } } }
                }
            }
        }
        h2 { "Logs" }
        @for log in logs.filter(|log| report.directory.join(log).exists()) {
            details {
                summary { (log) }
                pre { (logs::tail(&report.directory.join(&log), LOG_LINES).join("\n")) }
                a href=(log) { "Whole log" }
            }
        }
        h2 { "Run again" }
        pre { (report.command()) }
        p.soft { "The seed fixes the order and the aim of the faults. The timing of the application still varies." }
    };
    page::document(verdict.outcome, &name, &body)
}

fn violations(
    Report {
        history, verdict, ..
    }: &Report<'_>,
) -> Html {
    let shown = anchors::chosen(verdict);
    let all = verdict
        .judgements
        .iter()
        .flat_map(|it| it.violations.iter().map(move |violation| (it, violation)));
    let omitted = all.clone().count() - shown.len();
    html! {
        @if !shown.is_empty() { h2 { "Violations" } }
        @for (index, (judgement, violation)) in all.enumerate().filter(|(index, _)| shown.contains(index)) {
            article id=(anchors::anchor(&shown, index)) {
                header {
                    span.number { (index + 1) }
                    h3 { (judgement.checker) }
                    @if let Some(at) = violation.at { span.soft { "at " (seconds(at)) } }
                }
                p.what.lines { (violation.what) }
                @if let Some(fault) = history.faults.iter().rfind(|fault| Some(fault.from) < violation.at) {
                    p.soft { "Latest fault, at " (seconds(fault.from)) ": " (fault.what) }
                }
                @if judgement.violations.first() == Some(violation) {
                    p { b { "Remedy. " } (check::remedy(judgement).unwrap_or_default()) }
                }
            }
        }
        @if omitted > 0 { p id=(anchors::MORE) { "verdict.json has " (omitted) " more." } }
    }
}
