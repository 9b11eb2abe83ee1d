//! A job has at most one acknowledgement, whose log entry also pushes the follow-ups and writes the completed record.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use memchr::memmem;

use super::{Change, Step};
use crate::verdict::Judgement;

/// The effects of the acknowledgements so far.
#[derive(Default)]
pub(super) struct FollowUps {
    /// IDs of the follow-ups that were pushed.
    pushed: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
    /// The follow-ups that the current log entry must still push, by name, each with the ID of its parent.
    due: BTreeMap<String, String>,
    /// The outputs that the current log entry must still retain, by job ID.
    outputs: BTreeMap<String, String>,
}

impl FollowUps {
    pub fn apply(&mut self, step: &Step, judgement: &mut Judgement) {
        // The entry's later revisions do nothing else, so any other revision comes after them.
        let continues = |(_, change): &(String, Change)| {
            matches!(change, Change::Stored(_) | Change::Retained(_))
        };
        if !step.changes.first().is_some_and(continues) {
            for (name, id) in take(&mut self.due) {
                let what = format!("job {id} was acknowledged without its follow-up {name}");
                judgement.violated(step.violation(&what));
            }
            for id in take(&mut self.outputs).keys() {
                let what = format!("job {id} was acknowledged without a completed record");
                judgement.violated(step.violation(&what));
            }
        }
        for (id, change) in &step.changes {
            if let Some(what) = self.change(id, change, judgement) {
                judgement.violated(step.violation(&format!("job {id} {what}")));
            }
        }
    }

    /// Returns the rule that the change breaks.
    fn change(
        &mut self,
        id: &str,
        change: &Change,
        judgement: &mut Judgement,
    ) -> Option<&'static str> {
        match change {
            Change::Acknowledged(completion) => {
                judgement.count("acknowledged", 1);
                let names = completion.follow_ups.iter();
                self.due.extend(names.map(|it| (it.clone(), id.to_owned())));
                self.outputs
                    .insert(id.to_owned(), completion.output.clone());
                (!self.acknowledged.insert(id.to_owned())).then_some("was acknowledged twice")
            }
            Change::Stored(payload)
                if payload.is_follow_up && self.pushed.insert(id.to_owned()) =>
            {
                judgement.count("follow-ups", 1);
                let is_due = self.due.remove(&payload.name).is_some();
                (!is_due).then_some("is a repeated follow-up, or one without an acknowledgement")
            }
            Change::Retained(record) => match self.outputs.remove(id) {
                Some(output) => memmem::find(record, output.as_bytes())
                    .is_none()
                    .then_some("has a completed record without its output"),
                None => Some("got a completed record without an acknowledgement"),
            },
            _ => None,
        }
    }
}
