//! A weighted semaphore that queues fairly and sheds the excess.
//!
//! Waiters are ordered by self-clocked fair queueing on two levels: users get equal shares of the permits, and so do the
//! connections of one user. A request that costs little therefore overtakes the backlog of a heavy client. While nothing is queued,
//! acquiring and releasing take no lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// Number of waiters at the head of each user's queue that may wait for longer than [`QueueLimits::wait`].
const HEAD_WAITERS: usize = 64;

/// The origin of a request.
#[derive(Clone, Copy, Debug)]
pub struct Flow<'a> {
    /// Empty without authentication.
    pub user: &'a str,
    /// Identifies the connection.
    pub connection: usize,
}

/// The limits beyond which waiters are shed.
#[derive(Clone, Copy, Debug)]
pub struct QueueLimits {
    /// Maximum total [size](Demand::size) of the waiters. An overflow sheds the last waiter of the user with the largest total.
    pub size: u64,
    /// Maximum wait in a long queue.
    pub wait: Duration,
    /// Maximum wait near the head of the queue, where a wait means that the holders are slow rather than too many.
    pub wait_at_head: Duration,
}

/// A waiter's request. A plain number is the cost and the size of a waiter that is not patient.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The share of the capacity to acquire.
    pub cost: u64,
    /// The room that the waiter takes in the queue.
    pub size: u64,
    /// Whether the waiter is exempt from the limits on waiting time.
    pub is_patient: bool,
}

impl From<u64> for Demand {
    fn from(cost: u64) -> Self {
        Self {
            cost,
            size: cost,
            is_patient: false,
        }
    }
}

/// Error for a waiter that exceeded the [`QueueLimits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shed;

/// See the module documentation.
#[derive(Debug)]
pub struct FairSemaphore {
    capacity: AtomicU64,
    used: AtomicU64,
    /// Total size of the waiters. Written under the queue's lock.
    queued: AtomicU64,
    queue: Mutex<Queue>,
    limits: QueueLimits,
}

/// A share of a semaphore's capacity, released on drop.
#[derive(Debug)]
pub struct Permit {
    semaphore: Arc<FairSemaphore>,
    cost: u64,
}

impl FairSemaphore {
    /// Creates a semaphore with nothing acquired.
    pub fn new(capacity: u64, limits: QueueLimits) -> Arc<Self> {
        Arc::new(Self {
            capacity: capacity.into(),
            used: 0.into(),
            queued: 0.into(),
            queue: Mutex::default(),
            limits,
        })
    }

    /// Changes the capacity. Existing permits stay valid.
    pub fn resize(self: &Arc<Self>, capacity: u64) {
        if self.capacity.load(SeqCst) != capacity {
            self.capacity.store(capacity, SeqCst);
            self.dispatch();
        }
    }

    /// Whether any request is queued.
    pub fn has_waiters(&self) -> bool {
        self.queued.load(SeqCst) > 0
    }

    /// Acquires a permit if there is room and nothing is queued.
    pub fn try_acquire(self: &Arc<Self>, cost: u64) -> Option<Permit> {
        match self.has_waiters() {
            true => None,
            false => self.take(cost),
        }
    }

    /// Acquires a permit even if it exceeds the capacity, for resources that are already in use.
    pub fn overdraw(self: &Arc<Self>, cost: u64) -> Permit {
        let cost = capped(cost, self.capacity.load(SeqCst));
        self.used.fetch_add(cost, SeqCst);
        let semaphore = Arc::clone(self);
        Permit { semaphore, cost }
    }

    /// Queues for a permit. Cancel safe.
    ///
    /// # Errors
    /// The waiter was shed.
    pub async fn acquire(
        self: &Arc<Self>,
        flow: Flow<'_>,
        demand: impl Into<Demand>,
    ) -> Result<Permit, Shed> {
        let demand: Demand = demand.into();
        let started = Instant::now();
        let (grant, mut granted) = oneshot::channel();
        let waiter = Waiter {
            connection: flow.connection,
            cost: demand.cost.max(1),
            size: demand.size.max(1),
            grant,
        };
        let position = self.change_queue(|queue| {
            let position = queue.push(flow.user, waiter);
            queue.shed_beyond(self.limits.size);
            position
        });
        let _dequeue = DequeueOnDrop(self, flow.user, position);
        if demand.is_patient {
            return granted.await.map_err(|_| Shed);
        }
        loop {
            if let Ok(granted) = timeout(self.limits.wait, &mut granted).await {
                return granted.map_err(|_| Shed);
            }
            let is_far_back = self.queue.lock().is_far_back(flow.user, position);
            if is_far_back || started.elapsed() >= self.limits.wait_at_head {
                return Err(Shed);
            }
        }
    }

    fn take(self: &Arc<Self>, cost: u64) -> Option<Permit> {
        let capacity = self.capacity.load(SeqCst);
        let cost = capped(cost, capacity);
        let mut used = self.used.load(SeqCst);
        while used + cost <= capacity {
            match (self.used).compare_exchange_weak(used, used + cost, SeqCst, SeqCst) {
                Ok(_) => {
                    let semaphore = Arc::clone(self);
                    return Some(Permit { semaphore, cost });
                }
                Err(changed) => used = changed,
            }
        }
        None
    }

    fn dispatch(self: &Arc<Self>) {
        if self.has_waiters() {
            self.change_queue(|_| ());
        }
    }

    /// Applies `change`, and then grants permits to the waiters that fit.
    fn change_queue<T>(self: &Arc<Self>, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue.lock();
        let result = change(&mut queue);
        // Stored before `used` is read, so that a concurrent release either is seen here or sees the waiter.
        self.queued.store(queue.size, SeqCst);
        let grants: Vec<_> = std::iter::from_fn(|| queue.pop(|cost| self.take(cost))).collect();
        self.queued.store(queue.size, SeqCst);
        // A permit whose waiter has gone is dropped, which takes the lock again.
        drop(queue);
        for (waiter, permit) in grants {
            let _ = waiter.grant.send(permit);
        }
        result
    }
}

/// Limits a cost to three quarters of the capacity, so that an oversized request runs alone among its kind and leaves room for
/// small ones.
fn capped(cost: u64, capacity: u64) -> u64 {
    cost.min(capacity - capacity / 4)
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.semaphore.used.fetch_sub(self.cost, SeqCst);
        self.semaphore.dispatch();
    }
}

struct DequeueOnDrop<'a>(&'a Arc<FairSemaphore>, &'a str, Position);

impl Drop for DequeueOnDrop<'_> {
    fn drop(&mut self) {
        let Self(semaphore, user, position) = *self;
        semaphore.change_queue(|queue| queue.remove(user, position, false));
    }
}

/// A waiter's virtual finish time within its user's queue, and its arrival number.
type Position = (u64, u64);

#[derive(Debug)]
struct Waiter {
    connection: usize,
    cost: u64,
    size: u64,
    grant: oneshot::Sender<Permit>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Only users with waiters.
    users: BTreeMap<String, UserQueue>,
    /// Virtual time among users.
    clock: u64,
    arrivals: u64,
    size: u64,
}

#[derive(Debug, Default)]
struct UserQueue {
    /// Virtual time among users at which this user was last served, or began to wait.
    served_at: u64,
    /// Virtual time among this user's connections.
    clock: u64,
    waiters: BTreeMap<Position, Waiter>,
    /// For each connection with waiters, the finish time of its last waiter and their number.
    connections: BTreeMap<usize, (u64, usize)>,
    size: u64,
}

impl Queue {
    fn push(&mut self, user: &str, waiter: Waiter) -> Position {
        let queue = self.users.entry(user.to_owned()).or_insert(UserQueue {
            served_at: self.clock,
            ..UserQueue::default()
        });
        let (finish, count) = queue.connections.entry(waiter.connection).or_default();
        *finish = queue.clock.max(*finish) + waiter.cost;
        *count += 1;
        self.arrivals += 1;
        self.size += waiter.size;
        queue.size += waiter.size;
        let position = (*finish, self.arrivals);
        queue.waiters.insert(position, waiter);
        position
    }

    /// Removes the next waiter if `take` yields a permit for its cost.
    fn pop(&mut self, take: impl FnOnce(u64) -> Option<Permit>) -> Option<(Waiter, Permit)> {
        let heads = self.users.iter_mut().filter_map(|(user, queue)| {
            let (position, waiter) = queue.waiters.first_key_value()?;
            let (position, cost) = (*position, waiter.cost);
            Some((queue.served_at + cost, position, cost, user, queue))
        });
        let (finish, position, cost, user, queue) = heads.min_by_key(|head| (head.0, head.1.1))?;
        let permit = take(cost)?;
        self.clock = self.clock.max(finish);
        queue.served_at = finish;
        queue.clock = queue.clock.max(position.0);
        let user = user.clone();
        let waiter = self.remove(&user, position, true);
        Some((waiter.expect("the head is queued"), permit))
    }

    fn remove(&mut self, user: &str, position: Position, is_served: bool) -> Option<Waiter> {
        let queue = self.users.get_mut(user)?;
        let waiter = queue.waiters.remove(&position)?;
        self.size -= waiter.size;
        queue.size -= waiter.size;
        match queue.connections.get_mut(&waiter.connection) {
            Some((finish, count)) if *count > 1 => {
                *count -= 1;
                // A connection is charged only for the requests that run.
                *finish -= if is_served { 0 } else { waiter.cost };
            }
            _ => drop(queue.connections.remove(&waiter.connection)),
        }
        if queue.waiters.is_empty() {
            self.users.remove(user);
        }
        Some(waiter)
    }

    fn shed_beyond(&mut self, size_max: u64) {
        while self.size > size_max
            && let Some((user, queue)) = self.users.iter().max_by_key(|(_, queue)| queue.size)
            && let Some((&position, _)) = queue.waiters.last_key_value()
        {
            let user = user.clone();
            self.remove(&user, position, false);
        }
    }

    fn is_far_back(&self, user: &str, position: Position) -> bool {
        self.users.get(user).is_some_and(|queue| {
            let mut ahead = queue.waiters.range(..position);
            ahead.nth(HEAD_WAITERS - 1).is_some()
        })
    }
}

#[cfg(test)]
mod tests;
