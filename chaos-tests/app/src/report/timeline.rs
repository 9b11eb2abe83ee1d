//! The SVG timeline: the faults, and a lane for each resource and each replica with its holds, effects and exits.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::seconds;
use chaos_tests::report::scale::{Scale, WIDTH, px};
use chaos_tests::report::timeline::{Band, Effect, Family};
use chaos_tests::report::{anchors, svg};
use chaos_tests::verdict::Verdict;
use maud::{Html, html};

use crate::events::Phase;
use crate::fault_kind::FaultKind;
use crate::history::{Fault, History, Hold, Nanos};

const TOP: f64 = 28.0;
const LANE: f64 = 54.0;
/// Number of resources above which similar ones share a lane.
const RESOURCES_MAX: usize = 24;

fn lanes(history: &History, scale: Scale) -> Vec<Html> {
    let groups = history.groups();
    let size = if groups.values().flatten().count() > RESOURCES_MAX {
        usize::MAX
    } else {
        1
    };
    let resources = groups
        .values()
        .flat_map(|group| group.chunks(size))
        .map(|resources| {
            let name = match resources.len() - 1 {
                0 => resources[0].to_string(),
                more => format!("{} and {more} similar", resources[0]),
            };
            let holds = Vec::from_iter(resources.iter().flat_map(|it| history.holds_of(it)));
            lane(history, &name, &holds, None, scale)
        });
    let replicas = (1..=history.services.len() as u8).map(|number| {
        let holds = Vec::from_iter(history.holds.iter().filter(|it| it.replica == Some(number)));
        lane(
            history,
            &history.replica_name(number),
            &holds,
            Some(number),
            scale,
        )
    });
    resources.chain(replicas).collect()
}

pub fn figure(history: &History, verdict: &Verdict) -> Html {
    let scale = Scale {
        end: history.now.max(1),
    };
    let bands: Vec<Band> = history
        .faults
        .iter()
        .enumerate()
        .map(|(index, fault)| band(index, fault, scale.end))
        .collect();
    let (faults, height) = svg::faults(&bands, scale);
    let lane_top = |index: usize| TOP + height + 16.0 + LANE * index as f64;
    let lanes = lanes(history, scale);
    let bottom = lane_top(lanes.len());
    let violations: Vec<_> = verdict
        .judgements
        .iter()
        .flat_map(|it| &it.violations)
        .collect();
    let swatches = [
        ("role follower", "hold"),
        ("role leader", "hold hit by a fault"),
        ("ok", "write"),
        ("unknown", "rejected or deduplicated write"),
    ];
    html! {
        figure {
            svg viewBox={ "0 0 " (px(WIDTH)) " " (px(bottom + 22.0)) } role="img" aria-label="Timeline of the run" {
                (svg::grid(scale, TOP, bottom))
                g transform={ "translate(0 " (px(TOP)) ")" } { (faults) }
                @for (index, lane) in lanes.iter().enumerate() {
                    g transform={ "translate(0 " (px(lane_top(index))) ")" } { (lane) }
                }
                (svg::flags(&violations, &anchors::chosen(verdict), &Default::default(), scale, bottom))
            }
            div.legend {
                @for (class, name) in swatches {
                    span { svg viewBox="0 0 18 10" { rect class=(class) width="18" height="10" {} } (name) }
                }
                span { svg viewBox="0 0 18 10" { path.end d="M5 1l8 8m0 -8l-8 8" {} } "exit" }
            }
        }
    }
}

fn family(fault: &Fault) -> Family {
    match fault.kind {
        FaultKind::CutOff | FaultKind::DropResponse => Family::Cut,
        FaultKind::Member | FaultKind::Outage => Family::Upkeep,
        _ => Family::Process,
    }
}

fn band(index: usize, fault: &Fault, end: Nanos) -> Band {
    let effect = if fault.is_proved {
        Effect::Proved
    } else {
        Effect::Unproved
    };
    Band {
        fault: index,
        kind: fault.kind.name(),
        family: family(fault),
        members: Vec::new(),
        from: fault.from,
        proved: Some(fault.from),
        healing: None,
        until: fault.until.min(end),
        effect: effect(fault.what.clone()),
        healed: None,
    }
}

fn lane(history: &History, name: &str, holds: &[&Hold], replica: Option<u8>, scale: Scale) -> Html {
    // One bar per class and pixel bounds the size of the page.
    let mut bars = BTreeMap::new();
    let mut bar = |(y, height): (u8, u8),
                   class: &str,
                   from: Nanos,
                   until: Nanos,
                   title: &dyn Fn() -> String| {
        let (x, width) = (scale.x(from), (scale.x(until) - scale.x(from)).max(1.0));
        bars.entry((class.to_owned(), x as u32)).or_insert_with(|| html! {
            rect class=(class) x=(px(x)) y=(y) width=(px(width)) height=(height) { title { (seconds(from)) ": " (title()) } }
        });
    };
    for fault in history
        .faults
        .iter()
        .filter(|fault| replica.is_some() && fault.replica == replica)
    {
        bar(
            (2, 3),
            &format!("touched f-{}", family(fault).name()),
            fault.from,
            fault.until,
            &|| fault.what.clone(),
        );
    }
    for hold in holds {
        let class = if hold.is_hit {
            "role leader"
        } else {
            "role follower"
        };
        let title = || {
            format!(
                "{} acquired {} with token {}",
                hold.holder(),
                history.describe(hold),
                hold.token
            )
        };
        bar(
            (7, 14),
            class,
            hold.from,
            hold.until.unwrap_or(scale.end),
            &title,
        );
    }
    let tokens: BTreeSet<i64> = holds.iter().map(|hold| hold.token).collect();
    for line in history
        .lines
        .iter()
        .filter(|line| tokens.contains(&line.event.token))
    {
        let class = match line.event.phase {
            Phase::Done => "ok",
            Phase::Skipped => "unknown",
            Phase::Begin | Phase::Unknown => continue,
        };
        bar((23, 9), class, line.at, line.at, &|| {
            format!("{} with token {}", line.event.effect, line.event.token)
        });
    }
    html! {
        text.lane x="0" y="0" { (name) }
        @for bar in bars.values() { (bar) }
        @for exit in history.exits.iter().filter(|exit| Some(exit.replica) == replica && exit.code != 0) {
            path.end.unexpected[exit.is_crash] d={ "M" (px(scale.x(exit.at) - 4.0)) " 10l8 8m0 -8l-8 8" } {
                title { (seconds(exit.at)) ": exited with status " (exit.code) }
            }
        }
    }
}
