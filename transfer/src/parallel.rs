//! Runs a transfer's streams in parallel.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{Scope, ScopedJoinHandle};

use crate::error::{Error, Result};

/// A cancellation flag shared between threads.
#[derive(Debug, Default)]
pub(crate) struct Stop(AtomicBool);

impl Stop {
    pub(crate) fn request(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns an error once the stop is requested.
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_requested() { Err(Error::Refused("stopped".to_owned())) } else { Ok(()) }
    }
}

/// Applies `work` to all items on up to `threads` threads, and returns the results in order. The first
/// error cancels the remaining work and is returned.
pub(crate) fn map_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I, IntoIter: ExactSizeIterator + Send>,
    threads: usize,
    work: impl Fn(I, &Stop) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    map_parallel_cancellable(items, threads, &Stop::default(), work)
}

/// Like [`map_parallel`], but the caller can cancel it through `stop`. The results may then be
/// incomplete.
pub(crate) fn map_parallel_cancellable<I: Send, T: Send>(
    items: impl IntoIterator<Item = I, IntoIter: ExactSizeIterator + Send>,
    threads: usize,
    stop: &Stop,
    work: impl Fn(I, &Stop) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let items = items.into_iter();
    let threads = threads.min(items.len());
    let (items, failure) = (Mutex::new(items.enumerate()), OnceLock::new());
    let next = || locked(&items).next().filter(|_| !stop.is_requested());
    let run = |(index, item)| match work(item, stop) {
        Ok(result) => Some((index, result)),
        Err(error) => {
            failure.get_or_init(|| error);
            stop.request();
            None
        }
    };
    let mut results: Vec<(usize, T)> = std::thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| std::iter::from_fn(next).filter_map(run).collect::<Vec<_>>());
        (0..threads).map(spawn).collect::<Vec<_>>().into_iter().flat_map(join_thread).collect()
    });
    results.sort_by_key(|(index, _)| *index);
    failure.into_inner().map_or_else(|| Ok(results.into_iter().map(|(_, result)| result).collect()), Err)
}

/// Like `items.map(work)`, but works ahead on further threads, as far as the items' total `cost` fits into `budget`.
pub(crate) fn map_ahead<'scope, I: Send + 'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    items: impl Iterator<Item = I>,
    (budget, cost): (u64, impl Fn(&I) -> u64),
    work: impl Fn(I) -> T + Copy + Send + 'scope,
) -> impl Iterator<Item = T> {
    let (mut items, mut running, mut spent) = (items.peekable(), VecDeque::new(), 0_u64);
    std::iter::from_fn(move || {
        while let Some(item) =
            items.next_if(|item| running.is_empty() || spent.saturating_add(cost(item)) <= budget)
        {
            let item_cost = cost(&item);
            spent += item_cost;
            running.push_back((item_cost, scope.spawn(move || work(item))));
        }
        let (item_cost, thread) = running.pop_front()?;
        spent -= item_cost;
        Some(join_thread(thread))
    })
}

/// Joins a thread and propagates its panic.
pub(crate) fn join_thread<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Locks a mutex and ignores poisoning, because a panic in any thread ends the transfer anyway.
pub(crate) fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
