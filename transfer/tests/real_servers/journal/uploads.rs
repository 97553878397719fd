//! Tests that a late upload is repeated, and that segments reach the storage in order.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::confirmations::is_confirmed;
use crate::support::bucket::{Bucket, Fault, Request};
use crate::support::journal::JournalPod;
use crate::support::{Cluster, assert_equal, contents, fill_shard, restore, valkey, when_ready};

/// A bucket that logs the uploads of segments once it is armed.
struct WatchedBucket {
    bucket: Bucket,
    is_armed: Arc<AtomicBool>,
    uploads: Arc<Mutex<Vec<Request>>>,
}

impl WatchedBucket {
    /// `fault_for` is called with the index of each logged upload.
    fn start(fault_for: impl Fn(usize) -> Option<Fault> + Send + Sync + 'static) -> Self {
        let (is_armed, uploads) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let (armed, log) = (Arc::clone(&is_armed), Arc::clone(&uploads));
        let bucket = Bucket::start(move |request| {
            if !request.is("PUT", ".seg") || !armed.load(SeqCst) {
                return None;
            }
            let mut log = log.lock().unwrap();
            log.push(request.clone());
            let index = log.len() - 1;
            drop(log);
            fault_for(index)
        });
        Self { bucket, is_armed, uploads }
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn unanswered_upload_is_repeated_before_any_later_one() {
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    // The second case is a bucket with a retention lock, which refuses to overwrite the first upload.
    for repeat_fault in [None, Some(Fault::error(403, "RetentionPolicyNotMet"))] {
        let faults = [Some(Fault::NoResponse), repeat_fault];
        let WatchedBucket { bucket, is_armed, uploads } =
            WatchedBucket::start(move |index| faults.get(index)?.clone());
        source.wait_for_forks();
        let _pod = JournalPod::with_base_backup(&source, bucket.archive());
        is_armed.store(true, SeqCst);
        // This fills more than two segments. A request only times out after two minutes.
        fill_shard(&source, 0, (7, 8 << 20));
        assert!(is_confirmed(&source.primaries[0], "50000"));
        let uploads = uploads.lock().unwrap().clone();
        let identity =
            |request: &Request| (request.url.clone(), request.headers["x-amz-checksum-sha256"].clone());
        assert_eq!(identity(&uploads[0]), identity(&uploads[1]));
        assert_ne!(uploads[0].port, uploads[1].port);
        assert!(uploads[1..].is_sorted_by_key(|upload| upload.url.clone()));
        restore(&target.task(), &bucket.archive()).unwrap();
        assert_equal(&target, &contents(&source));
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn slow_storage_gets_few_repeats() {
    let [source] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let WatchedBucket { bucket, is_armed, uploads } = WatchedBucket::start(|_| {
        std::thread::sleep(Duration::from_millis(2300));
        None
    });
    let _pod = JournalPod::with_base_backup(&source, bucket.archive());
    is_armed.store(true, SeqCst);
    assert!((0..2).all(|_| is_confirmed(&source.primaries[0], "50000")));
    let uploads = uploads.lock().unwrap();
    assert!(uploads.chunk_by(|a, b| a.url == b.url).all(|attempts| attempts.len() <= 2));
}
