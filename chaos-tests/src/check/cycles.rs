//! Finds cycles in the transaction dependency graph and names the anomalies as Adya does (G-single, G2, ...).

use std::collections::VecDeque;

/// The kinds of dependency from one transaction to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// Write-write: the other wrote the next version.
    Wrote,
    /// Write-read: the other read this one's write.
    WasRead,
    /// Read-write anti-dependency: the other overwrote what this one read.
    Read,
    /// Real time: this one completed before the other was invoked.
    Returned,
}

/// A dependency graph.
#[derive(Debug, Default)]
pub struct Graph {
    edges: Vec<Vec<(usize, Dependency)>>,
}

/// A cycle: the anomaly's name, and each node with its dependency on the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cycle {
    /// The name in Adya's and Elle's terms: `G0`, `G1c`, `G-single` or `G2`, with `-realtime` if the cycle needs a real-time
    /// edge.
    pub name: &'static str,
    /// The nodes.
    pub nodes: Vec<(usize, Dependency)>,
}

/// The anomalies in descending severity: the name, how many anti-dependencies are allowed, and whether real-time edges count.
const ANOMALIES: [(&str, &[Dependency], Option<bool>); 8] = [
    ("G0", &[Dependency::Wrote], None),
    ("G1c", &[Dependency::Wrote, Dependency::WasRead], None),
    (
        "G-single",
        &[Dependency::Wrote, Dependency::WasRead],
        Some(true),
    ),
    ("G2", &[Dependency::Wrote, Dependency::WasRead], Some(false)),
    (
        "G0-realtime",
        &[Dependency::Wrote, Dependency::Returned],
        None,
    ),
    (
        "G1c-realtime",
        &[Dependency::Wrote, Dependency::WasRead, Dependency::Returned],
        None,
    ),
    (
        "G-single-realtime",
        &[Dependency::Wrote, Dependency::WasRead, Dependency::Returned],
        Some(true),
    ),
    (
        "G2-realtime",
        &[Dependency::Wrote, Dependency::WasRead, Dependency::Returned],
        Some(false),
    ),
];

impl Graph {
    /// A graph without edges.
    pub fn new(nodes: usize) -> Self {
        Self {
            edges: vec![Vec::new(); nodes],
        }
    }

    /// Adds a node.
    pub fn add(&mut self) -> usize {
        self.edges.push(Vec::new());
        self.edges.len() - 1
    }

    /// Adds an edge from `from` to `to`.
    pub fn edge(&mut self, from: usize, to: usize, why: Dependency) {
        if from != to {
            self.edges[from].push((to, why));
        }
    }

    /// Returns the number of edges.
    pub fn len(&self) -> usize {
        self.edges.iter().map(Vec::len).sum()
    }

    /// Returns one cycle of the most severe kind for each strongly connected component.
    pub fn cycles(&self) -> Vec<Cycle> {
        let everything = |_: Dependency| true;
        let all: Vec<usize> = (0..self.edges.len()).collect();
        self.components(&all, everything)
            .iter()
            .filter_map(|component| self.worst(component))
            .collect()
    }

    fn worst(&self, component: &[usize]) -> Option<Cycle> {
        ANOMALIES.iter().find_map(|(name, kinds, reads)| {
            let plain = |why: Dependency| kinds.contains(&why);
            let with_reads = |why: Dependency| plain(why) || why == Dependency::Read;
            let nodes = match reads {
                None => self
                    .components(component, plain)
                    .first()
                    .and_then(|part| self.path(part, part[0], part[0], plain)),
                Some(true) => self.through_one_read(component, plain),
                Some(false) => self
                    .components(component, with_reads)
                    .first()
                    .and_then(|part| self.path(part, part[0], part[0], with_reads)),
            }?;
            Some(Cycle { name, nodes })
        })
    }

    /// Finds a cycle with exactly one anti-dependency.
    fn through_one_read(
        &self,
        component: &[usize],
        plain: impl Fn(Dependency) -> bool + Copy,
    ) -> Option<Vec<(usize, Dependency)>> {
        let with_reads = |why: Dependency| plain(why) || why == Dependency::Read;
        let parts = self.components(component, with_reads);
        let reads = parts.iter().flat_map(|part| {
            part.iter().flat_map(move |from| {
                let edges = self.edges[*from].iter();
                edges
                    .filter(|(to, why)| *why == Dependency::Read && part.contains(to))
                    .map(move |(to, _)| (part, *from, *to))
            })
        });
        // In a badly broken history, the first few edges suffice.
        reads.take(TRIED).find_map(|(part, from, to)| {
            let mut back = self.path(part, to, from, plain)?;
            back.insert(0, (from, Dependency::Read));
            Some(back)
        })
    }

    /// Finds the shortest path between two nodes, or the shortest cycle through one, within a set of nodes. The last node is
    /// omitted.
    fn path(
        &self,
        within: &[usize],
        from: usize,
        to: usize,
        allowed: impl Fn(Dependency) -> bool,
    ) -> Option<Vec<(usize, Dependency)>> {
        let mut inside = vec![false; self.edges.len()];
        for node in within {
            inside[*node] = true;
        }
        let mut came: Vec<Option<(usize, Dependency)>> = vec![None; self.edges.len()];
        let mut queue = VecDeque::from([from]);
        while let Some(node) = queue.pop_front() {
            for (next, why) in &self.edges[node] {
                if !inside[*next] || !allowed(*why) || came[*next].is_some() {
                    continue;
                }
                came[*next] = Some((node, *why));
                queue.push_back(*next);
                if *next != to {
                    continue;
                }
                let mut path = Vec::new();
                let mut at = to;
                while let Some((before, why)) = came[at] {
                    path.push((before, why));
                    at = before;
                    if at == from {
                        break;
                    }
                }
                path.reverse();
                return Some(path);
            }
        }
        None
    }

    /// Returns the strongly connected components with at least two nodes, by an iterative version of Tarjan's algorithm.
    fn components(&self, nodes: &[usize], allowed: impl Fn(Dependency) -> bool) -> Vec<Vec<usize>> {
        let unseen = usize::MAX;
        let mut inside = vec![false; self.edges.len()];
        for node in nodes {
            inside[*node] = true;
        }
        let mut index = vec![unseen; self.edges.len()];
        let mut low = vec![0; self.edges.len()];
        let mut on_stack = vec![false; self.edges.len()];
        let (mut stack, mut found, mut count) = (Vec::new(), Vec::new(), 0);
        for root in nodes {
            let mut work = vec![(*root, 0)];
            while let Some((node, edge)) = work.pop() {
                if edge == 0 {
                    if index[node] != unseen {
                        continue;
                    }
                    index[node] = count;
                    low[node] = count;
                    count += 1;
                    stack.push(node);
                    on_stack[node] = true;
                }
                if let Some((next, why)) = self.edges[node].get(edge) {
                    work.push((node, edge + 1));
                    if inside[*next] && allowed(*why) {
                        if index[*next] == unseen {
                            work.push((*next, 0));
                        } else if on_stack[*next] {
                            low[node] = low[node].min(index[*next]);
                        }
                    }
                    continue;
                }
                if low[node] == index[node] {
                    let at = stack.iter().rposition(|other| *other == node);
                    let component = stack.split_off(at.unwrap_or_default());
                    for member in &component {
                        on_stack[*member] = false;
                    }
                    if component.len() > 1 {
                        found.push(component);
                    }
                }
                if let Some((parent, _)) = work.last() {
                    low[*parent] = low[*parent].min(low[node]);
                }
            }
        }
        found
    }
}

/// Maximum number of edges from which a cycle is searched.
const TRIED: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn names(nodes: usize, edges: &[(usize, usize, Dependency)]) -> Vec<&'static str> {
        let mut graph = Graph::new(nodes);
        for (from, to, why) in edges {
            graph.edge(*from, *to, *why);
        }
        graph.cycles().iter().map(|cycle| cycle.name).collect()
    }

    #[test]
    fn cycles_are_called_by_the_worst_of_their_edges() {
        use Dependency::{Read, Returned, WasRead, Wrote};
        assert_eq!(names(2, &[(0, 1, Wrote), (1, 0, Wrote)]), ["G0"]);
        assert_eq!(names(2, &[(0, 1, Wrote), (1, 0, WasRead)]), ["G1c"]);
        assert_eq!(names(2, &[(0, 1, WasRead), (1, 0, Read)]), ["G-single"]);
        assert_eq!(names(2, &[(0, 1, Read), (1, 0, Read)]), ["G2"]);
        assert_eq!(
            names(2, &[(0, 1, Returned), (1, 0, Read)]),
            ["G-single-realtime"]
        );
        assert_eq!(
            names(3, &[(0, 1, Returned), (1, 2, Read), (2, 0, Read)]),
            ["G2-realtime"]
        );
        assert_eq!(
            names(3, &[(0, 1, Wrote), (1, 2, Read), (0, 2, WasRead)]),
            [""; 0]
        );
    }

    #[test]
    fn every_knot_is_found_and_reported_once() {
        use Dependency::Wrote;
        let edges = [(0, 1), (1, 2), (2, 0), (2, 3), (3, 4), (4, 3), (4, 5)];
        let edges: Vec<_> = edges.iter().map(|(a, b)| (*a, *b, Wrote)).collect();
        assert_eq!(names(6, &edges), ["G0", "G0"]);
    }
}
