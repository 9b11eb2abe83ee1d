//! History mutations of recipe results.

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::add_revision;
use crate::check::recipes::{counting, following, guarding, jobs, pace, sharing};
use crate::history::{History, RecipeEvent, RecipeOp, Share};
use crate::workload::recipes::{ARRIVALS, GUARDED};

mutations! {
    RECIPES:
    sharing::CHECKER {
        "two clients have an exclusive hold at once" => hold_both,
        "more permits are held than the limit" => |history, rng| {
            change(history, rng, |what| match what {
                RecipeEvent::Held {
                    share: Share::Permits(_),
                    token,
                } => Some(RecipeEvent::Held {
                    share: Share::Permits(20),
                    token: *token,
                }),
                _ => None,
            })
        },
    }
    counting::CHECKER {
        "a counter jumps" => |history, rng| {
            change(history, rng, |what| match what {
                RecipeEvent::Added(Some(sum)) => Some(RecipeEvent::Added(Some(sum + 1000))),
                _ => None,
            })
        },
        "an ID is issued twice" => |history, rng| repeat(history, rng, |what| matches!(what, RecipeEvent::Drew(_))),
        "a latch opens early" => open_latch,
    }
    jobs::CHECKER {
        "a job is acknowledged twice" => |history, rng| repeat(history, rng, |what| *what == RecipeEvent::Done),
    }
    guarding::CHECKER {
        "a guarded key is changed by an earlier holder" => |history, _| {
            let key = format!("{GUARDED}key");
            add_revision(history, |draft| {
                draft.set(&key.into(), "2".into(), 0);
            });
            Some(())
        },
    }
    pace::CHECKER {
        "a rate limiter exceeds its rate" => |history, rng| {
            change(history, rng, |what| match what {
                RecipeEvent::Permitted(_) => Some(RecipeEvent::Permitted(1000)),
                _ => None,
            })
        },
    }
    following::CHECKER {
        "a present member is not listed" => overlook,
        "a departed member is listed" => find_gone,
        "a configuration is applied partially" => |history, rng| {
            change(history, rng, |what| match what {
                RecipeEvent::Used {
                    numbers: (one, other),
                    revision,
                } => Some(RecipeEvent::Used {
                    numbers: (*one, other + 1),
                    revision: *revision,
                }),
                _ => None,
            })
        },
    }
}

/// Changes one of the recipe operations to which the change applies.
fn change(
    history: &mut History,
    rng: &mut SmallRng,
    change: fn(&RecipeEvent) -> Option<RecipeEvent>,
) -> Option<()> {
    let ops = history.recipe_ops.iter_mut();
    let changed = ops.filter_map(|op| change(&op.what).map(|what| (op, what)));
    let (op, what) = changed.choose(rng)?;
    op.what = what;
    Some(())
}

/// Duplicates a matching recipe operation.
pub(super) fn repeat(
    history: &mut History,
    rng: &mut SmallRng,
    is_one: fn(&RecipeEvent) -> bool,
) -> Option<()> {
    let ops = history.recipe_ops.iter().filter(|op| is_one(&op.what));
    let again = ops.choose(rng)?.clone();
    history.recipe_ops.push(again);
    Some(())
}

fn is_alone(op: &RecipeOp) -> bool {
    let alone = Share::Alone;
    matches!(op.what, RecipeEvent::Held { share, .. } if share == alone) && op.told < op.until
}

/// Extends the earlier of two holds so that it overlaps the later one.
pub(super) fn hold_both(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let ops = &history.recipe_ops;
    let held = || ops.iter().enumerate().filter(|(_, op)| is_alone(op));
    let pairs = held().flat_map(|(at, first)| {
        let later = held().filter(|(_, it)| it.name == first.name && it.told > first.until);
        later.map(move |(_, second)| (at, second.told + 1))
    });
    let (at, until) = pairs.choose(rng)?;
    history.recipe_ops[at].until = until;
    Some(())
}

/// Opens a latch at which too few participants ever arrived.
fn open_latch(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let ops = &history.recipe_ops;
    let is_closed = |name: &str| {
        let of_latch = ops.iter().filter(|op| op.name == name);
        let arrived = of_latch.filter(|op| matches!(op.what, RecipeEvent::Arrived(_)));
        arrived.count() < ARRIVALS as usize
    };
    let looks = ops.iter().enumerate();
    let looks = looks.filter(|(_, op)| matches!(op.what, RecipeEvent::Missing(_)));
    let look = looks.filter(|(_, op)| is_closed(&op.name)).choose(rng);
    let (at, _) = look?;
    history.recipe_ops[at].what = RecipeEvent::Missing(0);
    Some(())
}

/// Picks a directory listing, and a member whose presence or absence in it is certain.
fn look(
    history: &History,
    rng: &mut SmallRng,
    is_reported: fn(&RecipeOp, &RecipeOp) -> bool,
) -> Option<(usize, RecipeOp)> {
    let looks = history.recipe_ops.iter().enumerate();
    let looks = looks.filter(|(_, look)| matches!(look.what, RecipeEvent::Found(_)));
    let pairs = looks.flat_map(|(at, look)| {
        let of_directory = history.recipe_ops.iter().filter(|op| {
            let directory = op.name.rsplit_once('/').map(|(directory, _)| directory);
            directory == Some(&look.name) && op.told < look.asked
        });
        let reported = of_directory.filter(move |op| is_reported(op, look));
        reported.map(move |op| (at, op.clone()))
    });
    pairs.choose(rng)
}

fn name_of(op: &RecipeOp) -> String {
    op.name.rsplit('/').next().unwrap_or_default().to_owned()
}

fn overlook(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let is_there = |op: &RecipeOp, look: &RecipeOp| {
        matches!(op.what, RecipeEvent::There(_)) && look.told <= op.until
    };
    let (at, op) = look(history, rng, is_there)?;
    if let RecipeEvent::Found(found) = &mut history.recipe_ops[at].what {
        found.remove(&name_of(&op));
    }
    Some(())
}

fn find_gone(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let has_gone = |op: &RecipeOp, _: &RecipeOp| matches!(op.what, RecipeEvent::Gone(_));
    let (at, op) = look(history, rng, has_gone)?;
    if let (RecipeEvent::Found(found), RecipeEvent::Gone(value)) =
        (&mut history.recipe_ops[at].what, &op.what)
    {
        found.insert(name_of(&op), value.clone());
    }
    Some(())
}
