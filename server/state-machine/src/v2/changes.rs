//! The write operations of the v2 store.

use std::sync::Arc;

use baton_proto::log::{V2Action, V2Change, V2Event, V2Expire, V2Node};
use bytes::Bytes;

use super::{Refusal, Tree, code, parent, parents};
use crate::Effect;
use crate::applied::Changes;

impl Tree {
    /// Applies a change, or returns the reason for rejecting it.
    pub(crate) fn change(
        &mut self,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Result<Arc<V2Event>, Refusal> {
        let is_swap = matches!(
            change.action(),
            V2Action::CompareAndSwap | V2Action::CompareAndDelete
        );
        if change.key.is_empty()
            && !change.in_order
            && change.action() != V2Action::CompareAndDelete
        {
            return Err(self.refusal(code::ROOT_IS_READ_ONLY, b"/"));
        }
        if is_swap {
            self.compare(change)?;
        }
        match change.action() {
            V2Action::Create => self.create(change, changes),
            V2Action::Update | V2Action::CompareAndSwap => self.update(change, changes),
            V2Action::Delete | V2Action::CompareAndDelete => self.delete(change, changes),
            _ => self.set(change, changes),
        }
    }

    /// Removes what has expired, the earliest first.
    pub(crate) fn expire(&mut self, expire: &V2Expire, changes: &mut Changes) {
        while let Some((expiration, _, key)) = self.expiring.first()
            && *expiration <= expire.time
        {
            let node = self.nodes[key].clone();
            self.take(node, V2Action::Expire, expire.time, changes);
        }
    }

    /// Creates a node, replacing any file at its path.
    fn set(&mut self, change: &V2Change, changes: &mut Changes) -> Result<Arc<V2Event>, Refusal> {
        let before = match self.find(&change.key) {
            Ok(node) if node.dir => return Err(self.refusal(code::NOT_A_FILE, &change.key)),
            Ok(node) => Some(node.clone()),
            Err(refusal) if refusal.code == code::KEY_NOT_FOUND && !change.refresh => None,
            Err(refusal) => return Err(refusal),
        };
        let key = match &before {
            Some(before) => before.key.clone(),
            None => Bytes::copy_from_slice(&change.key),
        };
        Ok(self.write_new(key, before, change, changes))
    }

    fn create(
        &mut self,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Result<Arc<V2Event>, Refusal> {
        let key = match change.in_order {
            true => {
                let name = format!("/{:020}", self.index() + 1);
                [&change.key, name.as_bytes()].concat().into()
            }
            false => Bytes::copy_from_slice(&change.key),
        };
        match self.find(&key) {
            Ok(_) => Err(self.refusal(code::KEY_EXISTS, &key)),
            Err(refusal) if refusal.code != code::KEY_NOT_FOUND => Err(refusal),
            Err(_) => Ok(self.write_new(key, None, change, changes)),
        }
    }

    fn write_new(
        &mut self,
        key: Bytes,
        before: Option<V2Node>,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Arc<V2Event> {
        let index = self.index() + 1;
        self.create_parents(&key, index, changes);
        let kept = before.as_ref().filter(|_| change.refresh);
        let value = match kept {
            Some(before) => before.value.clone().unwrap_or_default(),
            None => Bytes::copy_from_slice(&change.value),
        };
        let node = V2Node {
            key,
            value: (!change.dir).then_some(value),
            dir: change.dir,
            expiration: change.expiration,
            modified_index: index,
            created_index: index,
        };
        changes.rows.push(self.insert(node.clone()));
        let event = V2Event {
            action: change.action,
            node: Some(node),
            refresh: change.refresh && before.is_some(),
            prev_node: before,
            time: change.time,
        };
        self.emit(event, Vec::new(), changes)
    }

    /// Creates the missing parent directories. No ancestor may be a file.
    fn create_parents(&mut self, key: &[u8], index: u64, changes: &mut Changes) {
        if parent(key).is_some_and(|above| self.nodes.contains_key(above)) {
            return;
        }
        for above in parents(key) {
            if !self.nodes.contains_key(above) {
                let row = self.insert(V2Node {
                    key: Bytes::copy_from_slice(above),
                    dir: true,
                    modified_index: index,
                    created_index: index,
                    ..V2Node::default()
                });
                changes.rows.push(row);
            }
        }
    }

    /// Updates a node in place.
    fn update(
        &mut self,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Result<Arc<V2Event>, Refusal> {
        let before = self.find(&change.key)?.clone();
        if before.dir && !change.value.is_empty() {
            return Err(self.refusal(code::NOT_A_FILE, &change.key));
        }
        let value = match change.refresh {
            true => before.value.clone(),
            false => Some(Bytes::copy_from_slice(&change.value)),
        };
        let node = V2Node {
            value: value.filter(|_| !before.dir),
            expiration: change.expiration,
            modified_index: self.index() + 1,
            ..before.clone()
        };
        let mut stored = node.clone();
        if before.dir {
            // etcd reports a new index but stores the old one.
            stored.modified_index = before.modified_index;
        }
        changes.rows.push(self.insert(stored));
        let event = V2Event {
            action: change.action,
            node: Some(node),
            prev_node: Some(before),
            time: change.time,
            refresh: change.refresh,
        };
        Ok(self.emit(event, Vec::new(), changes))
    }

    fn delete(
        &mut self,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Result<Arc<V2Event>, Refusal> {
        let node = self.find(&change.key)?.clone();
        if node.dir && !change.recursive {
            if !change.dir {
                return Err(self.refusal(code::NOT_A_FILE, &change.key));
            }
            if self.below(&change.key).next().is_some() {
                return Err(self.refusal(code::DIRECTORY_NOT_EMPTY, &change.key));
            }
        }
        Ok(self.take(node, change.action(), change.time, changes))
    }

    /// Removes a node and its descendants.
    fn take(
        &mut self,
        node: V2Node,
        action: V2Action,
        time: u64,
        changes: &mut Changes,
    ) -> Arc<V2Event> {
        let below = self.below(&node.key).map(|(key, _)| key.clone());
        let removed: Vec<_> = std::iter::once(node.key.clone()).chain(below).collect();
        for key in &removed {
            changes.rows.extend(self.remove(key));
        }
        let event = V2Event {
            action: action.into(),
            node: Some(V2Node {
                key: node.key.clone(),
                dir: node.dir,
                modified_index: self.index() + 1,
                created_index: node.created_index,
                ..V2Node::default()
            }),
            prev_node: Some(node),
            time,
            refresh: false,
        };
        self.emit(event, removed, changes)
    }

    /// Checks a change's preconditions against the file.
    fn compare(&self, change: &V2Change) -> Result<(), Refusal> {
        let node = self.find(&change.key)?;
        if node.dir {
            return Err(self.refusal(code::NOT_A_FILE, &change.key));
        }
        let value = node.value.as_deref().unwrap_or_default();
        let mut causes = Vec::new();
        if !change.prev_value.is_empty() && change.prev_value != value {
            causes.push([b"[", &change.prev_value[..], b" != ", value, b"]"].concat());
        }
        if change.prev_index != 0 && change.prev_index != node.modified_index {
            let cause = format!("[{} != {}]", change.prev_index, node.modified_index);
            causes.push(cause.into_bytes());
        }
        match causes.is_empty() {
            true => Ok(()),
            false => Err(self.refusal(code::COMPARE_FAILED, &causes.join(&b' '))),
        }
    }

    fn emit(&mut self, event: V2Event, removed: Vec<Bytes>, changes: &mut Changes) -> Arc<V2Event> {
        let event = Arc::new(event);
        let (row, oldest) = self.history.add(Arc::clone(&event));
        self.bytes += row.bytes();
        changes.rows.push(row);
        if let Some(oldest) = oldest {
            self.bytes -= oldest.bytes();
            changes.rows.push(crate::RowChange {
                value: None,
                ..oldest
            });
        }
        if !event.refresh {
            changes.effects.push(Effect::V2Changed {
                event: Arc::clone(&event),
                removed,
            });
        }
        event
    }
}
