//! Elle-style list-append checker: multi-key transactions are strictly serializable. Ignores revisions.
//!
//! An append-only list reveals its version order. That order yields the write-write, write-read and read-write dependencies
//! between transactions, and invocation and completion times yield real-time edges. The dependency graph must be acyclic.

use std::collections::BTreeMap;

use bytes::Bytes;

use baton_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;

use super::cycles::{Cycle, Dependency, Graph};
use super::effects;
use crate::history::{History, Nanos, Operation, Outcome, Request, Response, executed_ops};
use crate::verdict::{Judgement, Violation};
use crate::workload::append::APPEND;

/// The checker's name.
pub const CHECKER: &str = "append";

/// Judges a history.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Reads and transactions are linearizable by default.",
    );
    let mut evidence = Evidence::default();
    for operation in &history.operations {
        evidence.take(operation, &mut judgement);
    }
    let orders = evidence.orders(&mut judgement);
    let graph = evidence.graph(&orders);
    judgement.count("transactions", evidence.transactions.len());
    let several = evidence.transactions.iter().filter(|t| t.on_several());
    judgement.count("transactions on several lists", several.count());
    judgement.count("elements", orders.values().map(Vec::len).sum());
    judgement.count("edges", graph.len());
    for cycle in graph.cycles() {
        judgement.violated(evidence.format_cycle(&cycle));
    }
    judgement
}

/// The reads and appends of one operation.
#[derive(Debug)]
struct Transaction {
    id: u64,
    called: Nanos,
    /// `None` if the operation is indeterminate.
    returned: Option<Nanos>,
    /// The lists that it read, or their contents before its append.
    reads: Vec<(Bytes, Vec<u64>)>,
    /// The appended elements.
    appends: Vec<(Bytes, u64)>,
}

impl Transaction {
    fn on_several(&self) -> bool {
        self.reads.len() + self.appends.len() > 1
    }
}

/// The observations from which dependencies are inferred.
#[derive(Debug, Default)]
struct Evidence {
    transactions: Vec<Transaction>,
    /// The transaction that appended each element.
    writers: BTreeMap<u64, usize>,
    /// Elements of transactions that definitely failed.
    refused: BTreeMap<u64, u64>,
}

/// Parses a list.
fn parse(value: &[u8]) -> Option<Vec<u64>> {
    if value.is_empty() {
        return Some(Vec::new());
    }
    let text = std::str::from_utf8(value).ok()?;
    text.split(',')
        .map(|element| element.parse().ok())
        .collect()
}

impl Evidence {
    fn take(&mut self, operation: &Operation, judgement: &mut Judgement) {
        let mut transaction = Transaction {
            id: operation.id,
            called: operation.called,
            returned: None,
            reads: Vec::new(),
            appends: Vec::new(),
        };
        match &operation.outcome {
            Outcome::Ok(response) => {
                transaction.returned = Some(operation.returned);
                let done = done(&operation.request, response);
                for (list, value, appended) in done {
                    let Some(mut elements) = parse(&value) else {
                        judgement.violated(
                            Violation::new(format!(
                                "{} is not a valid list: {}",
                                String::from_utf8_lossy(&list),
                                String::from_utf8_lossy(&value)
                            ))
                            .by([operation.id]),
                        );
                        continue;
                    };
                    if appended && let Some(element) = elements.pop() {
                        transaction.appends.push((list.clone(), element));
                    }
                    transaction.reads.push((list, elements));
                }
            }
            Outcome::Unknown(_) => transaction.appends = requested_appends(operation),
            Outcome::Failed(_) => {
                for (_, element) in requested_appends(operation) {
                    self.refused.insert(element, operation.id);
                }
            }
        }
        if transaction.reads.is_empty() && transaction.appends.is_empty() {
            return;
        }
        for (_, element) in &transaction.appends {
            self.writers.insert(*element, self.transactions.len());
        }
        self.transactions.push(transaction);
    }

    /// Infers the version order of each list.
    fn orders(&self, judgement: &mut Judgement) -> BTreeMap<Bytes, Vec<u64>> {
        let mut longest: BTreeMap<Bytes, (Vec<u64>, u64)> = BTreeMap::new();
        for (transaction, list, elements) in self.seen() {
            let (order, by) = longest.entry(list.clone()).or_default();
            if elements.len() > order.len() {
                *order = elements;
                *by = transaction.id;
            }
        }
        let mut wrong: Vec<(String, Vec<u64>)> = Vec::new();
        for (transaction, list, elements) in self.seen() {
            let (order, by) = &longest[&list];
            let name = String::from_utf8_lossy(&list);
            if !order.starts_with(&elements) {
                let what = format!(
                    "{name} has incompatible orders: {elements:?} in operation {} and {order:?} in operation {by}",
                    transaction.id
                );
                wrong.push((what, vec![*by, transaction.id]));
            }
        }
        for (list, (order, by)) in &longest {
            let name = String::from_utf8_lossy(list);
            let mut seen = std::collections::BTreeSet::new();
            for element in order {
                if !seen.insert(element) {
                    wrong.push((format!("{name} contains {element} twice"), vec![*by]));
                }
                if let Some(refused) = self.refused.get(element) {
                    let what = format!(
                        "G1a: {name} contains {element}, which was appended by the failed operation {refused}"
                    );
                    wrong.push((what, vec![*refused, *by]));
                } else if !self.writers.contains_key(element) {
                    let what = format!("{name} contains {element}, which no operation appended");
                    wrong.push((what, vec![*by]));
                }
            }
        }
        for (what, operations) in wrong {
            judgement.violated(Violation::new(what).by(operations));
        }
        longest
            .into_iter()
            .map(|(list, (order, _))| (list, order))
            .collect()
    }

    /// Returns every observed or written version of a list.
    fn seen(&self) -> impl Iterator<Item = (&Transaction, Bytes, Vec<u64>)> {
        self.transactions.iter().flat_map(|transaction| {
            transaction.reads.iter().map(move |(list, elements)| {
                let mut elements = elements.clone();
                let appended = transaction.appends.iter().find(|(to, _)| to == list);
                elements.extend(appended.map(|(_, element)| element));
                (transaction, list.clone(), elements)
            })
        })
    }

    /// Builds the dependency graph.
    fn graph(&self, orders: &BTreeMap<Bytes, Vec<u64>>) -> Graph {
        let mut graph = Graph::new(self.transactions.len());
        let writer = |element: &u64| self.writers.get(element).copied();
        for order in orders.values() {
            for pair in order.windows(2) {
                if let (Some(before), Some(after)) = (writer(&pair[0]), writer(&pair[1])) {
                    graph.edge(before, after, Dependency::Wrote);
                }
            }
        }
        for (reader, transaction) in self.transactions.iter().enumerate() {
            for (list, elements) in &transaction.reads {
                if let Some(before) = elements.last().and_then(writer) {
                    graph.edge(before, reader, Dependency::WasRead);
                }
                let next = orders.get(list).and_then(|order| order.get(elements.len()));
                if let Some(after) = next.and_then(writer) {
                    graph.edge(reader, after, Dependency::Read);
                }
            }
        }
        self.order_in_time(&mut graph);
        graph
    }

    /// Adds real-time edges. Completions form a chain of extra nodes, and each invocation follows the last completion before
    /// it, which keeps the number of edges linear.
    fn order_in_time(&self, graph: &mut Graph) {
        let mut returns: Vec<(Nanos, usize)> = (self.transactions.iter().enumerate())
            .filter_map(|(at, transaction)| Some((transaction.returned?, at)))
            .collect();
        returns.sort_unstable();
        let mut moments: Vec<(Nanos, usize)> = Vec::new();
        for (at, transaction) in returns {
            let moment = graph.add();
            graph.edge(transaction, moment, Dependency::Returned);
            if let Some((_, last)) = moments.last() {
                graph.edge(*last, moment, Dependency::Returned);
            }
            moments.push((at, moment));
        }
        for (number, transaction) in self.transactions.iter().enumerate() {
            let before = moments.partition_point(|(at, _)| *at < transaction.called);
            if let Some((_, moment)) = before.checked_sub(1).map(|last| moments[last]) {
                graph.edge(moment, number, Dependency::Returned);
            }
        }
    }

    /// Formats a cycle.
    fn format_cycle(&self, cycle: &Cycle) -> Violation {
        let nodes: Vec<(u64, Dependency)> = cycle
            .nodes
            .iter()
            .filter_map(|(node, why)| Some((self.transactions.get(*node)?.id, *why)))
            .collect();
        let mut what = format!("{}:", cycle.name);
        for (id, why) in &nodes {
            let why = match why {
                Dependency::Wrote => "-ww->",
                Dependency::WasRead => "-wr->",
                Dependency::Read => "-rw->",
                Dependency::Returned => "-realtime->",
            };
            what += &format!(" {id} {why}");
        }
        let first = nodes.first().map(|(id, _)| *id);
        what += &format!(" {}", first.unwrap_or_default());
        Violation::new(what).by(nodes.iter().map(|(id, _)| *id))
    }
}

/// Returns the lists that a successful operation accessed: each value, and whether it was written.
fn done(request: &Request, reply: &Response) -> Vec<(Bytes, Bytes, bool)> {
    let mut done = Vec::new();
    let ours = |key: &Bytes| key.starts_with(APPEND.as_bytes());
    match (request, reply) {
        (Request::Range(request), Response::Range(reply))
            if !request.serializable && !request.keys_only && request.revision == 0 =>
        {
            let kvs = reply.kvs.iter().filter(|kv| ours(&kv.key));
            done.extend(kvs.map(|kv| (kv.key.clone(), kv.value.clone(), false)));
        }
        (Request::Txn(request), Response::Txn(reply)) => {
            for (op, response) in executed_ops(request, reply) {
                match (&op.request, &response.response) {
                    (Some(Op::RequestRange(request)), Some(OpResponse::ResponseRange(reply)))
                        if ours(&request.key) =>
                    {
                        let value = reply.kvs.first().map(|kv| kv.value.clone());
                        done.push((request.key.clone(), value.unwrap_or_default(), false));
                    }
                    (Some(Op::RequestPut(request)), _) if ours(&request.key) => {
                        done.push((request.key.clone(), request.value.clone(), true));
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
    done
}

/// Returns the appends that an operation requested.
fn requested_appends(operation: &Operation) -> Vec<(Bytes, u64)> {
    effects::writes_of(&operation.request)
        .puts
        .iter()
        .filter(|put| put.key.starts_with(APPEND.as_bytes()))
        .filter_map(|put| Some((put.key.clone(), parse(&put.value)?.pop()?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::operation;
    use crate::history::Error;
    use crate::workload::generator::op;
    use crate::workload::kv_ops::{get, put};

    /// Returns a transaction with the given reads and appends, invoked at time `10 * id`.
    fn transaction(
        id: u64,
        lasts: Nanos,
        reads: &[(&str, &str)],
        puts: &[(&str, &str)],
    ) -> Operation {
        let key = |list: &str| format!("{APPEND}/{list}");
        let mut request = pb::TxnRequest::default();
        let mut reply = pb::TxnResponse {
            succeeded: true,
            ..Default::default()
        };
        let mut add = |request_op, response| {
            request.success.push(op(request_op));
            reply.responses.push(pb::ResponseOp {
                response: Some(response),
            });
        };
        for (list, value) in reads {
            let kv = baton_proto::mvccpb::KeyValue {
                key: key(list).into(),
                value: (*value).to_owned().into(),
                ..Default::default()
            };
            add(
                Op::RequestRange(get(&key(list))),
                OpResponse::ResponseRange(pb::RangeResponse {
                    kvs: vec![kv],
                    ..Default::default()
                }),
            );
        }
        for (list, value) in puts {
            add(
                Op::RequestPut(put(&key(list), (*value).to_owned(), 0)),
                OpResponse::ResponsePut(pb::PutResponse::default()),
            );
        }
        let outcome = Outcome::Ok(Response::Txn(reply));
        operation(APPEND, id, id * 10..id * 10 + lasts, request, outcome)
    }

    fn unknown(operation: Operation) -> Operation {
        Operation {
            outcome: Outcome::Unknown(Error::new(4, "")),
            ..operation
        }
    }

    /// Returns the anomaly names that the checker reports for these operations.
    fn names(operations: Vec<Operation>) -> Vec<String> {
        let history = History {
            operations,
            ..Default::default()
        };
        let judgement = judge(&history);
        let what = judgement.violations.iter().map(|violation| &violation.what);
        what.map(|what| what.split(':').next().unwrap_or_default().to_owned())
            .collect()
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn transactions_in_an_order_pass() {
        let history = vec![
            transaction(1, 5, &[], &[("a", "1"), ("b", "2")]),
            unknown(transaction(2, 5, &[], &[("a", "1,3")])),
            unknown(transaction(3, 5, &[], &[("b", "2,4")])),
            transaction(4, 5, &[("a", "1,3"), ("b", "2")], &[]),
        ];
        assert_eq!(names(history), NONE);
    }

    #[test]
    fn a_torn_read_is_called_g_single() {
        let history = vec![
            transaction(1, 50, &[], &[("a", "1"), ("b", "2")]),
            transaction(2, 50, &[("a", "1"), ("b", "")], &[]),
            transaction(9, 5, &[("b", "2")], &[]),
        ];
        assert_eq!(names(history), ["G-single"]);
    }

    #[test]
    fn two_that_each_miss_what_the_other_wrote_are_called_g2() {
        let history = vec![
            transaction(1, 50, &[("b", "")], &[("a", "1")]),
            transaction(2, 50, &[("a", "")], &[("b", "2")]),
            transaction(9, 5, &[("a", "1"), ("b", "2")], &[]),
        ];
        assert_eq!(names(history), ["G2"]);
    }

    #[test]
    fn a_read_of_what_was_written_over_long_ago_is_called_so_in_real_time() {
        let history = vec![
            transaction(1, 5, &[], &[("a", "1")]),
            transaction(2, 5, &[], &[("a", "1,2")]),
            transaction(3, 5, &[("a", "1")], &[]),
        ];
        assert_eq!(names(history), ["G-single-realtime"]);
    }

    #[test]
    fn an_update_that_is_lost_is_two_orders_of_a_list() {
        let history = vec![
            transaction(1, 50, &[], &[("a", "1")]),
            transaction(2, 50, &[], &[("a", "2")]),
        ];
        assert_eq!(names(history), ["append/a has incompatible orders"]);
    }

    #[test]
    fn what_was_refused_and_is_there_nevertheless_is_called_g1a() {
        let refused = Operation {
            outcome: Outcome::Failed(Error::new(9, "")),
            ..transaction(1, 5, &[], &[("a", "1")])
        };
        let history = vec![refused, transaction(2, 5, &[("a", "1")], &[])];
        assert_eq!(names(history), ["G1a"]);
    }
}
