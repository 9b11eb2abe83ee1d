//! History mutations of the list-append workload.

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;
use rand::rngs::SmallRng;

use super::edit::{change_response, draw};
use crate::check::append;
use crate::check::effects;
use crate::history::{Error, History, Operation, Outcome, Request, Response};
use crate::workload::append::APPEND;

mutations! {
    KEYS:
    append::CHECKER {
        "a list loses an element" => lose,
        "a list has an element twice" => repeat,
        "a list has an element that was never appended" => invent,
        "two elements of a list are swapped" => swap,
        "a failed transaction appends" => refuse,
        "a transaction reads a stale list" => read_old,
        "a transaction reads one of two lists stale (read skew)" => skew,
    }
}

/// Applies `change` to the lists that operations read, until it reports a change.
fn change_list(
    history: &mut History,
    rng: &mut SmallRng,
    mut change: impl FnMut(&Operation, &Bytes, &mut Vec<String>) -> bool,
) -> Option<()> {
    change_response(history, rng, |operation, response| {
        lists(response).any(|(key, value)| {
            let text = String::from_utf8_lossy(value).into_owned();
            let mut elements: Vec<String> = text.split(',').map(str::to_owned).collect();
            let changed = change(operation, key, &mut elements);
            *value = elements.join(",").into();
            changed
        })
    })
}

/// Returns the lists in a response, with their keys.
fn lists(response: &mut Response) -> impl Iterator<Item = (&Bytes, &mut Bytes)> {
    let responses = match response {
        Response::Txn(response) => &mut response.responses[..],
        _ => &mut [],
    };
    let kvs = responses.iter_mut().flat_map(|op| match &mut op.response {
        Some(OpResponse::ResponseRange(response)) => &mut response.kvs[..],
        _ => &mut [],
    });
    kvs.filter(|kv| kv.key.starts_with(APPEND.as_bytes()))
        .map(|kv| (&kv.key, &mut kv.value))
}

fn lose(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_list(history, rng, |_, _, list| {
        let long = list.len() > 2;
        if long {
            list.remove(0);
        }
        long
    })
}

fn repeat(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_list(history, rng, |_, _, list| {
        let last = list.last().cloned();
        list.extend(last);
        true
    })
}

fn invent(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_list(history, rng, |_, _, list| {
        list.push("77".into());
        true
    })
}

fn swap(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_list(history, rng, |_, _, list| {
        let long = list.len() > 2;
        if long {
            list.swap(0, 1);
        }
        long
    })
}

/// Returns the last element of a list.
fn last_element(list: &[u8]) -> String {
    let text = String::from_utf8_lossy(list);
    text.rsplit(',').next().unwrap_or_default().to_owned()
}

/// Lists that an operation appended to.
fn appended(operation: &Operation) -> Vec<(Bytes, String)> {
    let Outcome::Ok(Response::Txn(response)) = &operation.outcome else {
        return Vec::new();
    };
    if !response.succeeded {
        return Vec::new();
    }
    let puts = effects::writes_of(&operation.request).puts;
    let ours = puts
        .iter()
        .filter(|put| put.key.starts_with(APPEND.as_bytes()));
    ours.map(|put| (put.key.clone(), last_element(&put.value)))
        .collect()
}

/// Returns every element that any client read.
fn read(history: &History) -> Vec<String> {
    let mut elements = Vec::new();
    for (_, response) in history.successes() {
        for (_, value) in lists(&mut response.clone()) {
            let text = String::from_utf8_lossy(value).into_owned();
            elements.extend(text.split(',').map(str::to_owned));
        }
    }
    elements
}

fn refuse(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let read = read(history);
    let at = draw(history, rng, |operation| {
        appended(operation)
            .iter()
            .any(|(_, element)| read.contains(element))
    })?;
    history.operations[at].outcome = Outcome::Failed(Error::new(9, "refused"));
    Some(())
}

fn read_old(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let appends: Vec<(u64, String)> = history
        .operations
        .iter()
        .flat_map(|operation| {
            appended(operation)
                .into_iter()
                .map(|(_, element)| (operation.returned, element))
        })
        .collect();
    change_list(history, rng, |operation, _, list| {
        let stale = list.len() > 1
            && list.last().is_some_and(|last| {
                appends
                    .iter()
                    .any(|(returned, element)| element == last && *returned < operation.called)
            });
        if stale {
            list.pop();
        }
        stale
    })
}

/// Read skew: in a read of two lists that both end with the appends of one transaction, reverts one list to its earlier state.
fn skew(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let pairs: Vec<Vec<(Bytes, String)>> = history
        .operations
        .iter()
        .map(appended)
        .filter(|appended| appended.len() > 1)
        .collect();
    change_response(history, rng, |operation, response| {
        let reads_only = match &operation.request {
            Request::Txn(request) => request
                .success
                .iter()
                .all(|op| matches!(op.request, Some(Op::RequestRange(_)))),
            _ => false,
        };
        let ends: Vec<(Bytes, String)> = lists(response)
            .map(|(key, value)| (key.clone(), last_element(value)))
            .collect();
        let both = pairs.iter().any(|pair| {
            pair.iter().filter(|append| ends.contains(append)).count() > 1
                && ends.first().is_some_and(|first| pair.contains(first))
        });
        if !reads_only || !both {
            return false;
        }
        let Some((_, value)) = lists(response).next() else {
            return false;
        };
        let text = String::from_utf8_lossy(value).into_owned();
        let before = text.rsplit_once(',').map_or("", |(before, _)| before);
        *value = before.to_owned().into();
        true
    })
}
