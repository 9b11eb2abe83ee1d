//! Watch checker: a watch delivers every event once, in revision order and in whole revisions, and resumes from
//! any uncompacted revision, or reports that it cannot.
//!
//! Each stream, including the witnesses' own, is compared with the event log up to its first violation. The checker covers
//! etcd's guarantees: ordered, unique, atomic, reliable, resumable and bookmarkable. It also checks that the creation response
//! comes first, that start revision, filters and `prev_kv` are honored, that a watch is cancelled for compaction if and only if
//! it is below the compacted revision, and that it keeps up while there are no faults.

pub(crate) mod log;
pub(crate) mod subscription;

#[cfg(test)]
mod tests;

use baton_proto::mvccpb::Event;
use baton_proto::mvccpb::event::EventType;

use self::log::{Entry, Log, concerns, lets_pass};
use self::subscription::{Message, Subscription};
use super::compactions::Compactions;
use super::event_log;
use super::fault_spans::{self, FaultSpan, fault_spans};
use crate::history::{History, MemberEvent, Nanos};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "watch";

/// The guarantee, as shown in reports.
pub const PROMISE: &str = "A watch delivers every event once and in revision order, never splits a revision, and can resume \
     from any revision that is not compacted. A watch that cannot continue reports an error.";

/// Maximum delay of an event in the absence of faults. Servers deliver within milliseconds, so this only distinguishes late
/// from lost on a busy machine.
const DELAY_MAX: Nanos = 10_000_000_000;

/// How long a watch may stay completely silent after its member has applied a matching revision.
const SILENCE_MAX: Nanos = 4_000_000_000;

/// A member that reported its status this recently counts as alive.
const STATUS_AGE_MAX: Nanos = 1_000_000_000;

/// Faults of the peer network, which do not keep a member from delivering what it has applied.
const BETWEEN_MEMBERS: [&str; 6] = ["isolate", "one_way", "bridge", "ring", "flap", "swizzle"];

/// The authorization errors, which are the only reasons for cancelling an established watch.
const UNAUTHORIZED: [&str; 2] = ["permission denied", "user name is empty"];

/// Judges every watch of a history. `compacts_itself` means that auto-compaction is enabled.
pub fn judge(history: &History, compacts_itself: bool) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let witness = event_log::gather(history);
    let lost = witness.lost.clone();
    let log = Log::of(witness);
    let sorted = subscription::sort(history);
    for stray in &sorted.strays {
        let what = format!(
            "member {} sent a response for watch ID {}, which does not exist on that stream",
            stray.member, stray.watch_id
        );
        judgement.violated(Violation::new(what).seen_by(stray.watcher).at(stray.at));
    }
    let judge = Judge {
        history,
        log: &log,
        compactions: Compactions::of(history, compacts_itself),
        faults: fault_spans(history).into_values().collect(),
        end: fault_spans::end(history),
    };
    let mut beyond = 0;
    for subscription in &sorted.subscriptions {
        let mut following = WatchState::new(subscription);
        let judged = judge
            .follow(&mut following, &mut judgement)
            .and_then(|()| judge.keeps_up(&following, &mut judgement));
        if let Err(violation) = judged {
            judgement.violated(violation.seen_by(subscription.watcher));
        }
        beyond += usize::from(following.covered > log.end());
    }
    if let Some(lost) = lost.filter(|_| beyond > 0) {
        judgement.inconclusive.push(format!(
            "{beyond} watches continued past the end of the witnesses' log: {lost}"
        ));
    }
    judgement
}

/// The reference data for checking all watches of a run.
struct Judge<'a> {
    history: &'a History,
    log: &'a Log,
    compactions: Compactions,
    faults: Vec<FaultSpan>,
    end: Nanos,
}

/// The state of a watch while its responses are checked.
struct WatchState<'a> {
    subscription: &'a Subscription<'a>,
    /// The start revision, once the server has confirmed the watch.
    from: Option<i64>,
    /// The revision up to which events or progress notifications have covered everything.
    covered: i64,
    /// The revision of the last event.
    last: i64,
    /// The revision of the last progress notification.
    bookmark: i64,
    /// Whether the server cancelled the watch.
    ended: bool,
}

impl<'a> WatchState<'a> {
    fn new(subscription: &'a Subscription<'a>) -> Self {
        Self {
            subscription,
            from: None,
            covered: 0,
            last: 0,
            bookmark: 0,
            ended: false,
        }
    }

    /// A violation of this watch.
    fn wrong(&self, at: Nanos, what: &str) -> Violation {
        let request = self.subscription.request;
        let range = match &request.range_end[..] {
            [] => String::new(),
            [0] => " and all later keys".to_owned(),
            end => format!(" to {}", end.escape_ascii()),
        };
        Violation::new(format!(
            "watch {} of {}{range} from revision {} at member {}: {what}",
            self.subscription.watcher,
            request.key.escape_ascii(),
            request.start_revision,
            self.subscription.member,
        ))
        .at(at)
    }
}

impl Judge<'_> {
    /// Checks the responses of a watch.
    fn follow(&self, watch: &mut WatchState<'_>, judged: &mut Judgement) -> Result<(), Violation> {
        let subscription = watch.subscription;
        judged.count("watches", 1);
        judged.count("watches taken up again", usize::from(subscription.resumed));
        for message in &subscription.messages {
            let wrong = |what: &str| watch.wrong(message.at, what);
            if watch.ended {
                return Err(wrong("received a response after it was cancelled"));
            }
            if message.head.created {
                self.created(watch, message, judged)?;
                continue;
            }
            let Some(from) = watch.from else {
                return Err(wrong("received events before its creation was confirmed"));
            };
            let floor = self
                .compactions
                .floor(subscription.member, subscription.requested_at);
            let below = 0 < subscription.request.start_revision
                && subscription.request.start_revision < floor;
            if below && !message.head.canceled && !message.after_cancel {
                let what = format!(
                    "was not cancelled, although the member had reported a compaction at revision {floor}"
                );
                return Err(wrong(&what).at_revision(floor));
            }
            if message.parts > 1 {
                judged.count("messages in fragments", 1);
            }
            if !message.events.is_empty() {
                self.events(watch, message, from, judged)?;
            }
            if message.head.canceled {
                self.canceled(watch, message, judged)?;
                judged.count("starts below the floor", usize::from(below));
            } else if message.is_progress() {
                self.progress(watch, message, from, judged)?;
            }
        }
        Ok(())
    }

    fn created(
        &self,
        watch: &mut WatchState<'_>,
        message: &Message<'_>,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let request = watch.subscription.request;
        let wrong = |what: &str| watch.wrong(message.at, what);
        if watch.from.is_some() {
            return Err(wrong("was confirmed twice"));
        }
        if message.head.canceled {
            if message.head.cancel_reason.is_empty() {
                return Err(wrong("was rejected without a reason"));
            }
            judged.count("refused", 1);
            watch.ended = true;
            return Ok(());
        }
        let id = message.head.watch_id;
        if request.watch_id != 0 && request.watch_id != id {
            let what = format!("was assigned ID {id}, expected {}", request.watch_id);
            return Err(wrong(&what));
        }
        let now = message.revision();
        let kind = match request.start_revision {
            0 => "watches of the present",
            start if start > now => "watches of the future",
            _ => "watches of the past",
        };
        judged.count(kind, 1);
        let from = match request.start_revision {
            0 => now + 1,
            start => start,
        };
        watch.covered = from - 1;
        watch.from = Some(from);
        Ok(())
    }

    fn events(
        &self,
        watch: &mut WatchState<'_>,
        message: &Message<'_>,
        from: i64,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let mut rest = &message.events[..];
        while let Some(first) = rest.first() {
            let revision = revision(first);
            let same = rest
                .iter()
                .take_while(|event| self::revision(event) == revision);
            let (events, after) = rest.split_at(same.count());
            rest = after;
            let wrong = |what: &str| watch.wrong(message.at, what).at_revision(revision);
            if revision < from {
                let what = format!(
                    "received revision {revision}, which precedes its start revision {from}"
                );
                return Err(wrong(&what));
            }
            if revision < watch.last {
                let what = format!("went back from revision {} to {revision}", watch.last);
                return Err(wrong(&what));
            }
            if revision == watch.last {
                return Err(wrong(&self.again(watch, revision, events)));
            }
            if revision <= watch.bookmark {
                let what = format!(
                    "received revision {revision} after a progress notification for revision {}",
                    watch.bookmark
                );
                return Err(wrong(&what));
            }
            self.gap(watch, message.at, revision - 1, "missed", judged)?;
            self.revision(watch, message, revision, events, judged)?;
            watch.last = revision;
            watch.covered = revision;
        }
        Ok(())
    }

    /// Returns the violation for events whose revision an earlier response had already ended with.
    fn again(&self, watch: &WatchState<'_>, revision: i64, events: &[&Event]) -> String {
        let key = |event: &Event| event.kv.clone().unwrap_or_default().key;
        let messages = watch.subscription.messages.iter();
        let reported = messages.flat_map(|message| &message.events);
        let reported: Vec<_> = reported
            .filter(|event| self::revision(event) == revision)
            .map(|event| key(event))
            .collect();
        let times = |event: &&Event| {
            reported
                .iter()
                .filter(|reported| **reported == key(event))
                .count()
        };
        let repeated = events.iter().any(|event| times(event) > 1);
        if repeated {
            format!("received revision {revision} twice")
        } else {
            format!("received revision {revision} split across two responses")
        }
    }

    /// Checks that no matching event lies between the covered revision and `to`.
    fn gap(
        &self,
        watch: &WatchState<'_>,
        at: Nanos,
        to: i64,
        how: &str,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let request = watch.subscription.request;
        for entry in self.log.between(watch.covered + 1, to) {
            if !concerns(request, &entry.event) {
                continue;
            }
            if !lets_pass(request, &entry.event) {
                judged.count("events filtered out", 1);
                continue;
            }
            let what = format!(
                "{how} revision {}: {}",
                entry.revision,
                format_event(&entry.event)
            );
            return Err(watch.wrong(at, &what).at_revision(entry.revision));
        }
        Ok(())
    }

    /// Checks the events of one revision against the event log.
    fn revision(
        &self,
        watch: &WatchState<'_>,
        message: &Message<'_>,
        revision: i64,
        events: &[&Event],
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let request = watch.subscription.request;
        let wrong = |what: &str| watch.wrong(message.at, what).at_revision(revision);
        for event in events {
            if !concerns(request, event) {
                return Err(wrong(&format!(
                    "received an event outside its key range: {}",
                    format_event(event)
                )));
            }
            if !lets_pass(request, event) {
                let what = format!(
                    "received an event that its filter excludes: {}",
                    format_event(event)
                );
                return Err(wrong(&what));
            }
            if event.prev_kv.is_some() && !request.prev_kv {
                return Err(wrong("received a previous value that it had not requested"));
            }
        }
        if revision > self.log.end() {
            return Ok(());
        }
        let happened = self.log.between(revision, revision).iter();
        let happened = happened.filter(|entry| concerns(request, &entry.event));
        let (happened, filtered): (Vec<&Entry>, Vec<&Entry>) =
            happened.partition(|entry| lets_pass(request, &entry.event));
        judged.count("events filtered out", filtered.len());
        let same = |event: &Event, entry: &Entry| {
            event.r#type == entry.event.r#type && event.kv == entry.event.kv
        };
        for event in events {
            if !happened.iter().any(|entry| same(event, entry)) {
                let what = format!(
                    "received an event that never happened: {}",
                    format_event(event)
                );
                return Err(wrong(&what));
            }
        }
        for entry in &happened {
            if !events.iter().any(|event| same(event, entry)) {
                let what = format!(
                    "received only part of revision {revision}, without {}",
                    format_event(&entry.event)
                );
                return Err(wrong(&what));
            }
        }
        if events.len() != happened.len() {
            return Err(wrong(&format!(
                "received part of revision {revision} twice"
            )));
        }
        for (event, entry) in events.iter().zip(&happened) {
            if !same(event, entry) {
                let what = format!("received the events of revision {revision} out of order");
                return Err(wrong(&what));
            }
            if request.prev_kv {
                self.previous(watch, message, event, entry, judged)?;
            }
        }
        judged.count("events compared", events.len());
        if watch.subscription.resumed {
            judged.count("events after a resume", events.len());
        }
        Ok(())
    }

    /// Checks an event's `prev_kv`, which may be missing only if it may have been compacted.
    fn previous(
        &self,
        watch: &WatchState<'_>,
        message: &Message<'_>,
        event: &Event,
        entry: &Entry,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        judged.count(
            "previous values compared",
            usize::from(entry.before.is_some()),
        );
        if event.prev_kv == entry.before {
            return Ok(());
        }
        if event.prev_kv.is_none() && self.compactions.may_reach(entry.revision, message.at) {
            return Ok(());
        }
        let value = |kv: &Option<_>| match kv {
            Some(baton_proto::mvccpb::KeyValue {
                value,
                mod_revision,
                ..
            }) => format!("{} of revision {mod_revision}", short(value)),
            None => "nothing".to_owned(),
        };
        let what = format!(
            "received the previous value {}, expected {}: {}",
            value(&event.prev_kv),
            value(&entry.before),
            format_event(event)
        );
        Err(watch.wrong(message.at, &what).at_revision(entry.revision))
    }

    fn canceled(
        &self,
        watch: &mut WatchState<'_>,
        message: &Message<'_>,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        watch.ended = true;
        let wrong = |what: &str| watch.wrong(message.at, what);
        let compacted = message.head.compact_revision;
        let reason = &message.head.cancel_reason;
        if compacted > 0 {
            judged.count("ended by compaction", 1);
            let next = watch.covered + 1;
            if compacted <= next {
                let what = format!(
                    "was cancelled by a compaction at {compacted}, although it needs only revisions from {next}"
                );
                return Err(wrong(&what).at_revision(compacted));
            }
            if !self.compactions.may_be_at(compacted, message.at) {
                let what =
                    format!("was cancelled by a compaction at {compacted}, which never happened");
                return Err(wrong(&what).at_revision(compacted));
            }
        } else if message.after_cancel {
            judged.count("ended as asked", 1);
        } else if reason.is_empty() {
            return Err(wrong("was cancelled without a reason"));
        } else if UNAUTHORIZED.iter().any(|error| reason.ends_with(*error)) {
            judged.count("ended by authorization", 1);
        } else {
            let what = format!("was cancelled for an unexpected reason: {reason}");
            return Err(wrong(&what));
        }
        Ok(())
    }

    fn progress(
        &self,
        watch: &mut WatchState<'_>,
        message: &Message<'_>,
        from: i64,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let revision = message.revision();
        if revision < watch.covered {
            let what = format!(
                "received a progress notification for revision {revision} after revision {}",
                watch.covered
            );
            return Err(watch.wrong(message.at, &what).at_revision(revision));
        }
        if revision < from {
            // The notification precedes the start revision, so it claims nothing.
            judged.count("progress notifications before the start", 1);
            return Ok(());
        }
        let how = format!("received a progress notification for revision {revision}, but missed");
        self.gap(watch, message.at, revision, &how, judged)?;
        judged.count("progress notifications", 1);
        (watch.bookmark, watch.covered) = (revision, revision);
        Ok(())
    }

    /// Checks that an undisturbed watch received every event in time.
    fn keeps_up(&self, watch: &WatchState<'_>, judged: &mut Judgement) -> Result<(), Violation> {
        let subscription = watch.subscription;
        if watch.ended {
            return Ok(());
        }
        if let Some(broken) = subscription.broken {
            return match subscription.fell_silent {
                true => self.had_nothing_to_say(watch, broken, judged),
                false => Ok(()),
            };
        }
        let end = subscription.cancelled.unwrap_or(self.end);
        let Some(due) = end
            .checked_sub(DELAY_MAX)
            .filter(|due| subscription.requested_at < *due)
        else {
            return Ok(());
        };
        if self.is_disturbed(subscription, due, end) {
            return Ok(());
        }
        judged.count("watches that had to keep up", 1);
        if watch.from.is_none() {
            return Err(watch.wrong(end, "was never confirmed"));
        }
        let request = subscription.request;
        let entries = self.log.between(watch.covered + 1, self.log.end()).iter();
        let missing = entries
            .take_while(|entry| entry.at < due)
            .find(|entry| concerns(request, &entry.event) && lets_pass(request, &entry.event));
        match missing {
            None => Ok(()),
            Some(entry) => {
                let late = (end - entry.at) / 1_000_000;
                let what = format!(
                    "did not receive revision {} for {late} ms: {}",
                    entry.revision,
                    format_event(&entry.event)
                );
                Err(watch.wrong(end, &what).at_revision(entry.revision))
            }
        }
    }

    /// Checks a watch that its client abandoned at `end` because it was silent.
    ///
    /// The member may lag or have no leader, so only its own statuses count: it had applied a revision long before, and was
    /// still alive at the end.
    fn had_nothing_to_say(
        &self,
        watch: &WatchState<'_>,
        end: Nanos,
        judged: &mut Judgement,
    ) -> Result<(), Violation> {
        let subscription = watch.subscription;
        // The last response proves that the path to the client was open.
        let heard = subscription
            .messages
            .last()
            .map_or(subscription.requested_at, |last| last.at);
        let due = end.saturating_sub(SILENCE_MAX);
        if watch.from.is_none() || due < heard || self.is_kept_silent(subscription, heard, end) {
            return Ok(());
        }
        let said = |from: Nanos, to: Nanos| {
            let steps = self.history.members.iter();
            let own = steps.filter(|step| {
                step.member == subscription.member && (from..=to).contains(&step.at)
            });
            own.filter_map(|step| match step.event {
                MemberEvent::Status { revision, .. } => Some(revision),
                _ => None,
            })
            .max()
        };
        let (Some(applied), Some(_)) = (
            said(heard, due),
            said(end.saturating_sub(STATUS_AGE_MAX), end),
        ) else {
            return Ok(());
        };
        judged.count("watches that fell silent", 1);
        let how = format!(
            "received nothing for {} ms, and missed",
            (end - heard) / 1_000_000
        );
        self.gap(watch, end, applied, &how, judged)
    }

    /// Returns whether a fault may have kept the member from responding between `from` and `to`.
    fn is_kept_silent(&self, subscription: &Subscription<'_>, from: Nanos, to: Nanos) -> bool {
        let hits = |life: &&FaultSpan| {
            life.members.is_empty() || life.members.contains(&subscription.member)
        };
        let mut faults = self.faults.iter().filter(hits);
        faults.any(|life| !BETWEEN_MEMBERS.contains(&life.kind.as_str()) && life.overlaps(from, to))
            || self.is_restarted(subscription, from, to)
            || fault_spans::stalled(self.history, from, to)
    }

    /// Whether a fault, a restart of the member or a stall of the harness excuses a watch from `from` to `to`.
    fn is_disturbed(&self, subscription: &Subscription<'_>, from: Nanos, to: Nanos) -> bool {
        let faulty = self.faults.iter().any(|life| life.overlaps(from, to));
        faulty
            || self.is_restarted(subscription, from, to)
            || fault_spans::stalled(self.history, from, to)
    }

    fn is_restarted(&self, subscription: &Subscription<'_>, from: Nanos, to: Nanos) -> bool {
        self.history.members.iter().any(|step| {
            let comes_or_goes = matches!(
                step.event,
                MemberEvent::Started { .. } | MemberEvent::Ended { .. }
            );
            step.member == subscription.member && comes_or_goes && (from..=to).contains(&step.at)
        })
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Returns a prefix of a value, for messages.
fn short(value: &[u8]) -> String {
    const LONG: usize = 60;
    match value.get(..LONG) {
        Some(beginning) => format!("{}…", beginning.escape_ascii()),
        None => value.escape_ascii().to_string(),
    }
}

/// Formats an event.
fn format_event(event: &Event) -> String {
    let kv = event.kv.clone().unwrap_or_default();
    let key = kv.key.escape_ascii();
    if event.r#type == EventType::Put as i32 {
        format!("{key} = {}", short(&kv.value))
    } else {
        format!("{key} deleted")
    }
}
