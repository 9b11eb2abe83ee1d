//! Reconstructs each user's permissions over time from the administrator's operations.
//!
//! The changes that concern one user are sequential, but may overlap those for other users. A change takes effect between its
//! invocation and its response, and between the last revision observed before the invocation and the response's revision.
//!
//! An indeterminate change may take effect at any later time, so its role is uncertain until the role is known to be deleted.
//! Role names are never reused, so a delayed change then finds no role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;

use super::needs::{Access, Need, Span};
use crate::check::known_revisions::KnownRevisions;
use crate::client::ROOT;
use crate::history::{Nanos, Operation, Outcome, Request};

/// The error for a role that does not exist.
const NO_ROLE: &str = "role name not found";

/// The successive access rules of one user.
#[derive(Debug)]
pub struct Rules {
    /// The first period starts with the run.
    periods: Vec<Period>,
}

/// Rules and when they took effect. Rules after an indeterminate change also allow for the previous state.
#[derive(Debug)]
struct Period {
    began: Bounds,
    rules: Arc<State>,
}

/// Bounds on when a change took effect.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    /// Earliest time.
    called: Nanos,
    /// Latest time.
    returned: Nanos,
    /// Lower bound on the store's revision.
    from: i64,
    /// Upper bound on the store's revision.
    to: i64,
}

/// Bounds on a point in time.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    /// Earliest time.
    pub from: Nanos,
    /// Latest time.
    pub to: Nanos,
    /// Changes at lower revisions precede this point.
    pub above: i64,
    /// Changes at higher revisions follow this point.
    pub below: i64,
}

impl Rules {
    /// Reconstructs a user's rules from all `changes`. Returns `None` if authentication was never enabled.
    pub fn of(user: &str, changes: &[&Operation], known: &KnownRevisions) -> Option<Self> {
        let roles = changes.iter().filter_map(|change| match &change.request {
            Request::UserGrantRole(grant) if grant.user == user => Some(&grant.role),
            _ => None,
        });
        let roles: BTreeSet<_> = roles.collect();
        let changes = changes.iter().filter(|change| match &change.request {
            Request::UserDelete(delete) => delete.name == user,
            Request::UserGrantRole(grant) => grant.user == user,
            Request::UserRevokeRole(revoke) => revoke.name == user,
            Request::RoleDelete(delete) => roles.contains(&delete.role),
            Request::RoleGrantPermission(grant) => roles.contains(&grant.name),
            Request::RoleRevokePermission(revoke) => roles.contains(&revoke.role),
            _ => true,
        });
        let mut state = State::default();
        let mut periods = vec![Period {
            began: Bounds {
                called: 0,
                returned: 0,
                from: 0,
                to: 0,
            },
            rules: Arc::default(),
        }];
        for change in changes {
            let from = known.before(change.called);
            let to = match &change.outcome {
                Outcome::Ok(response) => response.header().revision,
                // Not later than the next change.
                Outcome::Failed(_) | Outcome::Unknown(_) => i64::MAX,
            };
            let is_certain = !matches!(change.outcome, Outcome::Unknown(_));
            state.change(&change.request, is_certain);
            periods.push(Period {
                began: Bounds {
                    called: change.called,
                    returned: change.returned,
                    from,
                    to,
                },
                rules: Arc::new(state.clone()),
            });
        }
        let mut earliest = i64::MAX;
        for period in periods.iter_mut().rev() {
            earliest = earliest.min(period.began.to);
            period.began.to = earliest;
        }
        (state.enabled != Enabled::No).then_some(Self { periods })
    }

    /// Returns all rules that may have been in effect at `moment`.
    pub fn at(&self, moment: &Moment) -> impl Iterator<Item = &State> {
        // Both increase from period to period.
        let after = self.periods.partition_point(|period| {
            period.began.called <= moment.to && period.began.from <= moment.below
        });
        let before = self.periods[..after].partition_point(|period| {
            period.began.returned < moment.from || period.began.to < moment.above
        });
        // Rules that started before the moment stayed in effect until the next period.
        let periods = &self.periods[before.saturating_sub(1)..after];
        periods.iter().map(|period| &*period.rules)
    }

    /// Returns the intervals within a time span in which a user definitely lacked a permission.
    pub fn forbidden(
        &self,
        user: &str,
        need: &Need<'_>,
        from: Nanos,
        to: Nanos,
    ) -> Vec<(Nanos, Nanos)> {
        let mut times: Vec<(Nanos, Nanos)> = Vec::new();
        let mut was = false;
        for (at, period) in self.periods.iter().enumerate() {
            let next = self.periods.get(at + 1);
            let ends = next.map_or(Nanos::MAX, |next| next.began.called).min(to);
            let begins = period.began.returned.max(from);
            let is = !period.rules.may(user, need, Certainty::Perhaps);
            if is {
                match times.last_mut() {
                    Some(last) if was => last.1 = ends,
                    _ => times.push((begins, ends)),
                }
            }
            was = is;
        }
        times.retain(|(begins, ends)| begins < ends);
        times
    }
}

/// Returns whether an operation changed users or roles, or may have.
pub fn is_change(operation: &Operation) -> bool {
    let is_about_users = matches!(
        operation.request,
        Request::AuthEnable(_)
            | Request::UserDelete(_)
            | Request::UserGrantRole(_)
            | Request::UserRevokeRole(_)
            | Request::RoleDelete(_)
            | Request::RoleGrantPermission(_)
            | Request::RoleRevokePermission(_)
    );
    let is_gone = |message: &str| {
        matches!(operation.request, Request::RoleDelete(_)) && message.contains(NO_ROLE)
    };
    is_about_users
        && match &operation.outcome {
            Outcome::Ok(_) | Outcome::Unknown(_) => true,
            Outcome::Failed(error) => is_gone(&error.message),
        }
}

/// The required degree of certainty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Certainty {
    /// Possibly true.
    Perhaps,
    /// Definitely true.
    Surely,
}

/// Whether authentication is enabled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Enabled {
    #[default]
    No,
    Perhaps,
    Yes,
}

/// The rules in effect during one period.
#[derive(Debug, Clone, Default)]
pub struct State {
    enabled: Enabled,
    roles: BTreeMap<String, Arc<Role>>,
}

/// A role with its permissions and users, each marked as certain or uncertain.
#[derive(Debug, Clone, Default)]
struct Role {
    /// The response to a change of this role was lost.
    is_uncertain: bool,
    users: Vec<(String, Certainty)>,
    permissions: Vec<(Permission, Certainty)>,
}

impl Role {
    /// Marks everything about the role as uncertain.
    fn lose_track(&mut self) {
        self.is_uncertain = true;
        let users = self.users.iter_mut().map(|(_, certainty)| certainty);
        let permissions = self.permissions.iter_mut().map(|(_, certainty)| certainty);
        for certainty in users.chain(permissions) {
            *certainty = Certainty::Perhaps;
        }
    }

    fn certainty(&self) -> Certainty {
        if self.is_uncertain {
            Certainty::Perhaps
        } else {
            Certainty::Surely
        }
    }
}

impl State {
    fn change(&mut self, request: &Request, is_certain: bool) {
        let name = match request {
            Request::AuthEnable(_) => {
                self.enabled = match is_certain {
                    true => Enabled::Yes,
                    false => Enabled::Perhaps,
                };
                return;
            }
            Request::RoleDelete(delete) if is_certain => {
                self.roles.remove(&delete.role);
                return;
            }
            Request::UserDelete(delete) => {
                let has = |role: &&mut Arc<Role>| {
                    let mut users = role.users.iter();
                    users.any(|(user, _)| *user == delete.name)
                };
                for role in self.roles.values_mut().filter(has) {
                    let users = &mut Arc::make_mut(role).users;
                    if is_certain {
                        users.retain(|(user, _)| *user != delete.name);
                    } else {
                        let its = users.iter_mut().filter(|(user, _)| *user == delete.name);
                        its.for_each(|(_, certainty)| *certainty = Certainty::Perhaps);
                    }
                }
                return;
            }
            Request::RoleDelete(delete) => &delete.role,
            Request::UserGrantRole(grant) => &grant.role,
            Request::UserRevokeRole(revoke) => &revoke.role,
            Request::RoleGrantPermission(grant) => &grant.name,
            Request::RoleRevokePermission(revoke) => &revoke.role,
            _ => return,
        };
        let role = Arc::make_mut(self.roles.entry(name.clone()).or_default());
        if !is_certain {
            role.lose_track();
        }
        let certainty = role.certainty();
        match request {
            Request::UserGrantRole(grant) => {
                role.users.retain(|(user, _)| *user != grant.user);
                role.users.push((grant.user.clone(), certainty));
            }
            Request::UserRevokeRole(revoke) if certainty == Certainty::Surely => {
                role.users.retain(|(user, _)| *user != revoke.name);
            }
            Request::RoleGrantPermission(grant) => {
                let given = grant.perm.clone().unwrap_or_default();
                if certainty == Certainty::Surely {
                    let place = |of: &Permission| (of.key.clone(), of.range_end.clone());
                    role.permissions
                        .retain(|(old, _)| place(old) != place(&given));
                }
                role.permissions.push((given, certainty));
            }
            Request::RoleRevokePermission(revoke) if certainty == Certainty::Surely => {
                role.permissions
                    .retain(|(of, _)| of.key != revoke.key || of.range_end != revoke.range_end);
            }
            _ => {}
        }
    }

    /// Returns whether a user definitely, or possibly, has a permission.
    pub fn may(&self, user: &str, need: &Need<'_>, certainty: Certainty) -> bool {
        let is_open = match certainty {
            Certainty::Perhaps => self.enabled != Enabled::Yes,
            Certainty::Surely => self.enabled == Enabled::No,
        };
        let counts = |is: Certainty| certainty == Certainty::Perhaps || is == Certainty::Surely;
        let has = |role: &&Arc<Role>| {
            let mut users = role.users.iter();
            users.any(|(name, is)| name == user && counts(*is))
        };
        if is_open || self.roles.get(ROOT).as_ref().is_some_and(has) {
            return true;
        }
        let permissions = self.roles.values().filter(has);
        let permissions = permissions.flat_map(|role| &role.permissions);
        let granted = permissions
            .filter(|(permission, is)| counts(*is) && grants(permission, need.access))
            .map(|(permission, _)| Span::new(&permission.key, &permission.range_end));
        need.span.is_covered_by(&granted.collect::<Vec<_>>())
    }
}

fn grants(permission: &Permission, access: Access) -> bool {
    match permission.perm_type() {
        Type::Readwrite => true,
        Type::Read => access == Access::Read,
        Type::Write => access == Access::Write,
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::header;
    use crate::history::{Error, History, Record, Response};
    use crate::workload::auth::{grant_permission, grant_role, keys};

    /// Builds rules from administrator requests that are ten time units apart and take five each. Each has its own revision,
    /// starting at 1. `None` stands for a lost response.
    fn rules(requests: Vec<(Request, Option<Response>)>) -> Rules {
        let operations = (1..).zip(requests).map(|(number, (request, response))| {
            let mut operation = crate::check::testing::put_acknowledged(0, number * 10 + 5);
            operation.id = number;
            operation.called = number * 10;
            operation.request = request;
            operation.outcome = match response {
                Some(response) => Outcome::Ok(response),
                None => Outcome::Unknown(Error::new(4, "no response in time")),
            };
            Record::Operation(operation)
        });
        let history = History::of(operations);
        let changes = Vec::from_iter(&history.operations);
        Rules::of("ada", &changes, &KnownRevisions::of(&history)).expect("users")
    }

    /// Returns whether ada definitely, and whether she possibly, may read `k/1` at `at`.
    fn may(rules: &Rules, at: Nanos) -> (bool, bool) {
        let need = Need {
            access: Access::Read,
            span: Span::new(b"k/1", b""),
        };
        let moment = Moment {
            from: at,
            to: at,
            above: 0,
            below: i64::MAX,
        };
        let all: Vec<&State> = rules.at(&moment).collect();
        (
            all.iter()
                .all(|rules| rules.may("ada", &need, Certainty::Surely)),
            all.iter()
                .any(|rules| rules.may("ada", &need, Certainty::Perhaps)),
        )
    }

    fn given() -> Vec<(Request, Option<Response>)> {
        let enabled = pb::AuthEnableResponse {
            header: Some(header(1, 1)),
        };
        let granted = pb::AuthUserGrantRoleResponse {
            header: Some(header(1, 2)),
        };
        let permitted = pb::AuthRoleGrantPermissionResponse {
            header: Some(header(1, 3)),
        };
        vec![
            (
                pb::AuthEnableRequest::default().into(),
                Some(Response::AuthEnable(enabled)),
            ),
            (
                grant_role("ada", "r"),
                Some(Response::UserGrantRole(granted)),
            ),
            (
                grant_permission("r", keys("k/", Type::Read)),
                Some(Response::RoleGrantPermission(permitted)),
            ),
        ]
    }

    #[test]
    fn permission_is_certain_once_its_grant_is_acknowledged() {
        let rules = rules(given());
        let times = [5, 27, 32, 36];
        let known = times.map(|at| may(&rules, at));
        let (no, perhaps, yes) = ((false, false), (false, true), (true, true));
        assert_eq!(known, [yes, no, perhaps, yes]);
    }

    #[test]
    fn lost_response_makes_a_role_uncertain_until_deleted() {
        let revoke = pb::AuthRoleRevokePermissionRequest {
            role: "r".into(),
            ..Default::default()
        };
        let again = grant_permission("r", keys("k/", Type::Read));
        let permitted = pb::AuthRoleGrantPermissionResponse {
            header: Some(header(1, 5)),
        };
        let removed = pb::AuthRoleDeleteResponse {
            header: Some(header(1, 6)),
        };
        let mut requests = given();
        requests.extend([
            (revoke.into(), None),
            // The revocation may still take effect later.
            (again, Some(Response::RoleGrantPermission(permitted))),
            (
                pb::AuthRoleDeleteRequest { role: "r".into() }.into(),
                Some(Response::RoleDelete(removed)),
            ),
        ]);
        let rules = rules(requests);
        let known = [39, 41, 47, 57, 62, 66].map(|at| may(&rules, at));
        let (no, perhaps, yes) = ((false, false), (false, true), (true, true));
        assert_eq!(known, [yes, perhaps, perhaps, perhaps, perhaps, no]);
    }

    #[test]
    fn a_change_for_another_user_does_not_bound_an_earlier_call() {
        let header = |revision| Some(header(1, revision));
        let mut requests = given();
        requests.extend([
            (
                pb::AuthRoleDeleteRequest { role: "r".into() }.into(),
                Some(Response::RoleDelete(pb::AuthRoleDeleteResponse {
                    header: header(9),
                })),
            ),
            (
                grant_role("guest", "other"),
                Some(Response::UserGrantRole(pb::AuthUserGrantRoleResponse {
                    header: header(4),
                })),
            ),
        ]);
        let deletion = rules(requests).periods[4].began;
        assert_eq!(deletion.to, 9);
    }

    #[test]
    fn revision_selects_the_rules_during_a_concurrent_change() {
        let rules = rules(given());
        let need = Need {
            access: Access::Read,
            span: Span::new(b"k/1", b""),
        };
        let read = |revision| {
            let moment = Moment {
                from: 25,
                to: 40,
                above: revision,
                below: revision,
            };
            let mut all = rules.at(&moment);
            all.any(|rules| rules.may("ada", &need, Certainty::Perhaps))
        };
        assert_eq!([2, 3, 4].map(read), [true, true, true]);
        assert!(!read(1));
    }
}
