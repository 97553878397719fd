//! Runs futures with bounded concurrency.

use futures::future::BoxFuture;
use futures::{StreamExt, stream};

/// Runs up to `limit` tasks concurrently, and returns the results in input order.
///
/// The tasks are boxed because the compiler cannot prove that a stream of borrowing closures is `Send`
/// (<https://github.com/rust-lang/rust/issues/102211>).
pub(crate) async fn join_limited<T: Send>(tasks: Vec<BoxFuture<'_, T>>, limit: usize) -> Vec<T> {
    stream::iter(tasks).buffered(limit.max(1)).collect().await
}
