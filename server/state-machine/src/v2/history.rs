//! The recent events of the v2 store, for watches that start at an old index.

use std::collections::VecDeque;
use std::sync::Arc;

use baton_proto::log::V2Event;
use bytes::Bytes;
use prost::Message;

use super::{EVENT, Refusal, Tree, code};
use crate::{RowChange, Table};

/// How many events are kept.
const EVENTS_MAX: usize = 1000;
/// The index before the first change. It matches a new etcd, which has already published its own attributes.
const INITIAL_INDEX: u64 = 3;

/// Events with consecutive indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct History(VecDeque<Arc<V2Event>>);

impl History {
    pub(super) fn index(&self) -> u64 {
        self.0.back().map_or(INITIAL_INDEX, |event| index_of(event))
    }

    /// Appends an event. Returns its row and that of the evicted event, if any.
    pub(super) fn add(&mut self, event: Arc<V2Event>) -> (RowChange, Option<RowChange>) {
        let oldest = (self.0.len() == EVENTS_MAX)
            .then(|| self.0.pop_front())
            .flatten();
        let row = row_of(&event);
        self.0.push_back(event);
        (row, oldest.map(|oldest| row_of(&oldest)))
    }

    pub(super) fn restore(&mut self, index: &[u8], value: Bytes) -> Result<(), &'static str> {
        let event = V2Event::decode(value).map_err(|_| "invalid v2 event")?;
        let is_next = self.0.is_empty() || self.index() + 1 == index_of(&event);
        if index != index_of(&event).to_be_bytes() || !is_next {
            return Err("the v2 event's index does not match the row key, or is out of sequence");
        }
        self.0.push_back(Arc::new(event));
        Ok(())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.iter().map(|event| row_of(event).bytes()).sum()
    }
}

impl Tree {
    /// The events from `index` on.
    ///
    /// # Errors
    /// Some of the events were evicted.
    pub fn since(&self, index: u64) -> Result<impl Iterator<Item = &Arc<V2Event>>, Refusal> {
        let History(events) = &self.history;
        // Indexes below `INITIAL_INDEX` count towards the window too, although they have no events.
        let oldest = (self.index() + 1).saturating_sub(EVENTS_MAX as u64).max(1);
        if index < oldest {
            let cause = format!("the requested history has been cleared [{oldest}/{index}]");
            return Err(self.refusal(code::HISTORY_CLEARED, cause.as_bytes()));
        }
        let first = events.partition_point(|event| index_of(event) < index);
        Ok(events.range(first..))
    }
}

pub(super) fn index_of(event: &V2Event) -> u64 {
    event.node.as_ref().map_or(0, |node| node.modified_index)
}

fn row_of(event: &V2Event) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: [EVENT, &index_of(event).to_be_bytes()].concat().into(),
        value: Some(event.encode_to_vec().into()),
    }
}
