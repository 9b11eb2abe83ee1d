//! History mutations of recipe results.

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::add_revision;
use crate::check::recipes::{counting, following, guarding, jobs, pace, sharing};
use crate::history::{History, RecipeOp, Share, What};
use crate::workload::recipes::{ARRIVALS, GUARDED};

mutations! {
    RECIPES:
    sharing::CHECKER {
        "two hold what one can hold" => hold_both,
        "more permits are out than there are" => |history, rng| {
            change(history, rng, |what| match what {
                What::Held {
                    share: Share::Permits(_),
                    token,
                } => Some(What::Held {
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
                What::Added(Some(sum)) => Some(What::Added(Some(sum + 1000))),
                _ => None,
            })
        },
        "an id is given twice" => |history, rng| repeat(history, rng, |what| matches!(what, What::Drew(_))),
        "a latch opens early" => open_latch,
    }
    jobs::CHECKER {
        "a job is acknowledged twice" => |history, rng| repeat(history, rng, |what| *what == What::Done),
    }
    guarding::CHECKER {
        "a guarded key is changed by an earlier holder" => |history, _| {
            let key = format!("{GUARDED}key");
            add_revision(history, |draft| {
                draft.set(&key.into(), "2".into(), 0);
            });
            true
        },
    }
    pace::CHECKER {
        "a time is started twice" => |history, rng| repeat(history, rng, |what| matches!(what, What::Started(_))),
        "more is permitted than a rate allows" => |history, rng| {
            change(history, rng, |what| match what {
                What::Permitted(_) => Some(What::Permitted(1000)),
                _ => None,
            })
        },
    }
    following::CHECKER {
        "a member that is there is not found" => overlook,
        "a member that has gone is found" => find_gone,
        "a configuration is used in part" => |history, rng| {
            change(history, rng, |what| match what {
                What::Used {
                    numbers: (one, other),
                    revision,
                } => Some(What::Used {
                    numbers: (*one, other + 1),
                    revision: *revision,
                }),
                _ => None,
            })
        },
    }
}

/// Changes one of the deeds that can be changed so.
fn change(history: &mut History, rng: &mut SmallRng, change: fn(&What) -> Option<What>) -> bool {
    let deeds = history.deeds.iter_mut();
    let changed = deeds.filter_map(|deed| change(&deed.what).map(|what| (deed, what)));
    let Some((deed, what)) = changed.choose(rng) else {
        return false;
    };
    deed.what = what;
    true
}

/// Has one of these deeds done a second time.
fn repeat(history: &mut History, rng: &mut SmallRng, is_one: fn(&What) -> bool) -> bool {
    let deeds = history.deeds.iter().filter(|deed| is_one(&deed.what));
    let again = deeds.choose(rng).cloned();
    history.deeds.extend(again.clone());
    again.is_some()
}

fn is_alone(deed: &RecipeOp) -> bool {
    let alone = Share::Alone;
    matches!(deed.what, What::Held { share, .. } if share == alone) && deed.told < deed.until
}

/// The earlier of two holds lasts into the later one.
fn hold_both(history: &mut History, rng: &mut SmallRng) -> bool {
    let deeds = &history.deeds;
    let held = || deeds.iter().enumerate().filter(|(_, deed)| is_alone(deed));
    let pairs = held().flat_map(|(at, first)| {
        let later = held().filter(|(_, it)| it.name == first.name && it.told > first.until);
        later.map(move |(_, second)| (at, second.told + 1))
    });
    let Some((at, until)) = pairs.choose(rng) else {
        return false;
    };
    history.deeds[at].until = until;
    true
}

/// Where so few ever arrived that it stays closed.
fn open_latch(history: &mut History, rng: &mut SmallRng) -> bool {
    let deeds = &history.deeds;
    let is_closed = |name: &str| {
        let of_latch = deeds.iter().filter(|deed| deed.name == name);
        let arrived = of_latch.filter(|deed| matches!(deed.what, What::Arrived(_)));
        arrived.count() < ARRIVALS as usize
    };
    let looks = deeds.iter().enumerate();
    let looks = looks.filter(|(_, deed)| matches!(deed.what, What::Missing(_)));
    let look = looks.filter(|(_, deed)| is_closed(&deed.name)).choose(rng);
    let Some((at, _)) = look else {
        return false;
    };
    history.deeds[at].what = What::Missing(0);
    true
}

/// A look at a directory, and somebody of whom it has to tell the truth.
fn look(
    history: &History,
    rng: &mut SmallRng,
    is_told: fn(&RecipeOp, &RecipeOp) -> bool,
) -> Option<(usize, RecipeOp)> {
    let looks = history.deeds.iter().enumerate();
    let looks = looks.filter(|(_, look)| matches!(look.what, What::Found(_)));
    let pairs = looks.flat_map(|(at, look)| {
        let of_directory = history.deeds.iter().filter(|deed| {
            let directory = deed.name.rsplit_once('/').map(|(directory, _)| directory);
            directory == Some(&look.name) && deed.told < look.asked
        });
        let told = of_directory.filter(move |deed| is_told(deed, look));
        told.map(move |deed| (at, deed.clone()))
    });
    pairs.choose(rng)
}

fn name_of(deed: &RecipeOp) -> String {
    deed.name.rsplit('/').next().unwrap_or_default().to_owned()
}

fn overlook(history: &mut History, rng: &mut SmallRng) -> bool {
    let is_there = |deed: &RecipeOp, look: &RecipeOp| {
        matches!(deed.what, What::There(_)) && look.told <= deed.until
    };
    let Some((at, deed)) = look(history, rng, is_there) else {
        return false;
    };
    if let What::Found(found) = &mut history.deeds[at].what {
        found.remove(&name_of(&deed));
    }
    true
}

fn find_gone(history: &mut History, rng: &mut SmallRng) -> bool {
    let has_gone = |deed: &RecipeOp, _: &RecipeOp| matches!(deed.what, What::Gone(_));
    let Some((at, deed)) = look(history, rng, has_gone) else {
        return false;
    };
    if let (What::Found(found), What::Gone(value)) = (&mut history.deeds[at].what, &deed.what) {
        found.insert(name_of(&deed), value.clone());
    }
    true
}
