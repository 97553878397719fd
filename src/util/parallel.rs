//! Runs futures with bounded concurrency.

use futures::future::BoxFuture;
use futures::{StreamExt, stream};

/// Runs up to `at_once` tasks concurrently, and returns the results in input order.
///
/// The tasks are boxed because the compiler cannot prove that a stream of borrowing closures is `Send`
/// (<https://github.com/rust-lang/rust/issues/102211>).
pub(crate) async fn join_limited<T: Send>(tasks: Vec<BoxFuture<'_, T>>, at_once: usize) -> Vec<T> {
    stream::iter(tasks).buffered(at_once.max(1)).collect().await
}
