//! Alarms (NOSPACE and CORRUPT), and the requests that are rejected while one is raised.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Member};

use crate::{ApplyError, RowChange, rows};

/// The alarms that are raised.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Alarms {
    raised: BTreeSet<(u64, AlarmType)>,
    /// Members that have diverged. The other members agree with each other and keep serving.
    differing: BTreeSet<u64>,
    /// Whether the command that is being applied is exempt from NOSPACE. False between commands.
    pub uses_reserve: bool,
}

impl Alarms {
    pub fn raised(&self) -> &BTreeSet<(u64, AlarmType)> {
        &self.raised
    }

    pub fn restore(&mut self, member: u64, alarm: AlarmType, is_member_local: bool) {
        self.raised.insert((member, alarm));
        if is_member_local {
            self.differing.insert(member);
        }
    }

    /// Whether the member is known to have diverged.
    pub fn has_diverged(&self, member: u64) -> bool {
        self.differing.contains(&member)
    }

    /// Marks a member as diverged. Returns the row unless the member already had a CORRUPT alarm.
    pub fn mark_diverged(&mut self, member: u64) -> Option<RowChange> {
        // An existing cluster-wide alarm stays cluster-wide.
        let is_new = self.raised.insert((member, AlarmType::Corrupt));
        is_new.then(|| {
            self.differing.insert(member);
            rows::differing(member)
        })
    }

    /// Clears the divergence alarms of removed members. Returns the changed rows.
    pub fn keep_members(&mut self, members: &BTreeMap<u64, Member>) -> Vec<RowChange> {
        let left = self
            .differing
            .extract_if(.., |id| !members.contains_key(id));
        let left: Vec<_> = left.collect();
        let cleared = left.into_iter().map(|id| {
            self.raised.remove(&(id, AlarmType::Corrupt));
            rows::alarm(id, AlarmType::Corrupt, false)
        });
        cleared.collect()
    }

    fn any(&self, alarm: AlarmType) -> bool {
        let mut raised = self.raised.iter();
        raised.any(|(member, raised)| *raised == alarm && !self.is_member_local(*member, alarm))
    }

    pub fn is_member_local(&self, member: u64, alarm: AlarmType) -> bool {
        alarm == AlarmType::Corrupt && self.has_diverged(member)
    }

    /// Fails while a cluster-wide CORRUPT alarm blocks reads and writes.
    pub fn admit(&self) -> Result<(), ApplyError> {
        if self.any(AlarmType::Corrupt) {
            Err(ApplyError::Corrupt)
        } else {
            Ok(())
        }
    }

    /// Fails while an alarm blocks writes that grow the store.
    pub fn admit_growth(&self) -> Result<(), ApplyError> {
        self.admit()?;
        if self.any(AlarmType::Nospace) && !self.uses_reserve {
            Err(ApplyError::NoSpace)
        } else {
            Ok(())
        }
    }

    /// Lists, raises or clears alarms, and returns a row if the set changed. An unknown action or alarm type yields an empty
    /// list.
    pub fn apply(&mut self, request: &AlarmRequest) -> (AlarmResponse, Option<RowChange>) {
        let alarm = AlarmType::try_from(request.alarm).ok();
        let mut changed = None;
        let alarms = match (AlarmAction::try_from(request.action), alarm) {
            (Ok(AlarmAction::Get), Some(alarm)) => {
                let listed = self
                    .raised
                    .iter()
                    .filter(|(_, raised)| alarm == AlarmType::None || *raised == alarm);
                listed
                    .map(|(member, raised)| listed_alarm(*member, *raised))
                    .collect()
            }
            (Ok(AlarmAction::Activate), Some(alarm)) if alarm != AlarmType::None => {
                let was_alone =
                    alarm == AlarmType::Corrupt && self.differing.remove(&request.member_id);
                if self.raised.insert((request.member_id, alarm)) || was_alone {
                    changed = Some(rows::alarm(request.member_id, alarm, true));
                }
                vec![listed_alarm(request.member_id, alarm)]
            }
            (Ok(AlarmAction::Deactivate), Some(alarm))
                if self.raised.remove(&(request.member_id, alarm)) =>
            {
                if alarm == AlarmType::Corrupt {
                    self.differing.remove(&request.member_id);
                }
                changed = Some(rows::alarm(request.member_id, alarm, false));
                vec![listed_alarm(request.member_id, alarm)]
            }
            _ => Vec::new(),
        };
        (
            AlarmResponse {
                header: None,
                alarms,
            },
            changed,
        )
    }
}

fn listed_alarm(member_id: u64, alarm: AlarmType) -> AlarmMember {
    AlarmMember {
        member_id,
        alarm: alarm as i32,
    }
}
