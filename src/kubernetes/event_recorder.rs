//! Publishes Kubernetes events, one per object and distinct message. Duplicates increment the event's
//! count.
//!
//! kube's recorder deduplicates by object and reason only, so a second lost shard would just increment
//! the first shard's event.
//!
//! Events are written from a bounded queue, so they never block reconciliation.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex};

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::{Event, EventSeries};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use crate::model::event::EventNote;
use crate::resources::labels::OPERATOR;
use crate::util::mutex::lock;

/// Maximum length of an event's message (`note`) in bytes (`NoteLengthLimit` in Kubernetes'
/// `pkg/apis/core/validation/events.go`).
pub const MAX_NOTE_BYTES: usize = 1024;
/// How long after an event's last write a duplicate still increments its count.
const DEDUP_WINDOW: SignedDuration = SignedDuration::from_mins(6);
/// Maximum number of distinct events per object and reason within that window. Further messages only
/// increment the last event's count. The limit is needed because changing a large cluster produces one
/// message per member.
const MAX_DISTINCT_EVENTS: usize = 50;

/// Maximum number of events written concurrently. Each is written in its own lane; see `Recorder::lanes`.
const LANES: u64 = 8;
/// Queue length at which new `Normal` events are dropped. Warnings are dropped at twice this length. For scale,
/// creating a small cluster produces about ten events.
pub const MAX_QUEUED: usize = 2000;

/// Publishes events.
pub struct Recorder {
    client: Client,
    instance: String,
    recent: Arc<Mutex<RecentEvents>>,
    /// A lane is a single-permit semaphore, so it writes one event at a time. An event always hashes to the
    /// same lane, so it is created before its count is updated.
    lanes: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
    queue: TaskTracker,
}

impl Recorder {
    /// Creates a recorder. `instance` identifies this operator replica.
    pub fn new(client: Client, instance: String) -> Self {
        Self { client, instance, recent: Arc::default(), lanes: Mutex::default(), queue: TaskTracker::new() }
    }

    /// Waits until no event is queued.
    pub async fn flush(&self) {
        self.queue.close();
        self.queue.wait().await;
    }

    /// Queues an event about an object, with an optional related object. The event is dropped if the
    /// queue is full or the API server rejects it.
    pub fn publish(&self, note: &EventNote, regarding: &ObjectReference, related: Option<&ObjectReference>) {
        if self.queue.len() >= if note.warning { 2 * MAX_QUEUED } else { MAX_QUEUED } {
            tracing::debug!(reason = note.reason, "event queue is full, dropped an event");
            return;
        }
        let text = note.note.get(..note.note.floor_char_boundary(MAX_NOTE_BYTES)).unwrap_or_default();
        let event = Event {
            action: Some("Reconcile".to_owned()),
            reason: Some(note.reason.clone()),
            note: Some(text.to_owned()),
            type_: Some(if note.warning { "Warning" } else { "Normal" }.to_owned()),
            regarding: Some(regarding.clone()),
            related: related.cloned(),
            reporting_controller: Some(OPERATOR.to_owned()),
            reporting_instance: Some(self.instance.clone()),
            metadata: ObjectMeta { namespace: regarding.namespace.clone(), ..ObjectMeta::default() },
            ..Event::default()
        };
        let event = lock(&self.recent).deduplicate(event, Timestamp::now());
        let namespace = regarding.namespace.as_deref().unwrap_or("default");
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let (lane, recent) = (self.lane_of(&event), Arc::clone(&self.recent));
        self.queue.spawn(async move {
            let _permit = lane.acquire().await;
            // Box the request future, so that queued events do not each reserve memory for it.
            if let Err(error) = Box::pin(write_event(&api, &event)).await {
                tracing::debug!(%error, reason = event.reason, "failed to write an event");
                lock(&recent).forget(&event.name_any());
            }
        });
    }

    fn lane_of(&self, event: &Event) -> Arc<Semaphore> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&event.metadata.name);
        Arc::clone(lock(&self.lanes).entry(hash % LANES).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }
}

/// Creates the event, or updates its count.
async fn write_event(api: &Api<Event>, event: &Event) -> kube::Result<Event> {
    if let Some(series) = &event.series {
        let series_patch = json!({ "series": series });
        match api.patch(&event.name_any(), &PatchParams::default(), &Patch::Merge(&series_patch)).await {
            // The event has been deleted or was never created.
            Err(kube::Error::Api(s)) if s.is_not_found() => {}
            result => return result,
        }
    }
    api.create(&PostParams::default(), &Event { series: None, ..event.clone() }).await
}

/// Recent events, keyed by object UID and reason.
#[derive(Default)]
struct RecentEvents {
    events: BTreeMap<(String, String), Vec<Event>>,
    /// The name suffix of the newest event, in Unix nanoseconds.
    last: i128,
}

impl RecentEvents {
    /// Returns the event to write: either a new event, or an earlier duplicate with an incremented
    /// count.
    fn deduplicate(&mut self, event: Event, now: Timestamp) -> Event {
        self.events.retain(|_, same_reason| {
            same_reason.retain(|e| last_write_time(e).is_some_and(|at| at + DEDUP_WINDOW > now));
            !same_reason.is_empty()
        });
        let uid = event.regarding.as_ref().and_then(|r| r.uid.clone()).unwrap_or_default();
        let same_reason = self.events.entry((uid, event.reason.clone().unwrap_or_default())).or_default();
        let is_duplicate =
            |e: &Event| e.note == event.note && e.type_ == event.type_ && e.related == event.related;
        // Count this event towards its duplicate or, once the limit is reached, towards the newest event.
        let at = same_reason.iter().position(is_duplicate).or_else(|| {
            same_reason.len().checked_sub(1).filter(|_| same_reason.len() >= MAX_DISTINCT_EVENTS)
        });
        if let Some(earlier) = at.and_then(|at| same_reason.get_mut(at)) {
            let count = earlier.series.as_ref().map_or(1, |s| s.count) + 1;
            earlier.series = Some(EventSeries { count, last_observed_time: MicroTime(now) });
            return earlier.clone();
        }
        // Events with the same timestamp still need unique names.
        self.last = now.as_nanosecond().max(self.last + 1);
        let object_name = event.regarding.as_ref().and_then(|r| r.name.as_deref()).unwrap_or(OPERATOR);
        let name = Some(format!("{object_name}.{:x}", self.last));
        let metadata = ObjectMeta { name, ..event.metadata.clone() };
        let event = Event { metadata, event_time: Some(MicroTime(now)), ..event };
        same_reason.push(event.clone());
        event
    }

    /// Removes an event that could not be written, so that it is created again the next time.
    fn forget(&mut self, name: &str) {
        for same_reason in self.events.values_mut() {
            same_reason.retain(|e| e.metadata.name.as_deref() != Some(name));
        }
    }
}

/// Returns the time of the last write.
fn last_write_time(event: &Event) -> Option<Timestamp> {
    let last = event.series.as_ref().map(|s| s.last_observed_time.0);
    last.or_else(|| event.event_time.as_ref().map(|t| t.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(uid: &str, note: &str) -> Event {
        let regarding = ObjectReference {
            uid: Some(uid.to_owned()),
            name: Some("c".to_owned()),
            ..ObjectReference::default()
        };
        Event {
            regarding: Some(regarding),
            reason: Some("ShardLost".to_owned()),
            note: Some(note.to_owned()),
            ..Event::default()
        }
    }

    fn count(event: &Event) -> i32 {
        event.series.as_ref().map_or(1, |s| s.count)
    }

    #[test]
    fn deduplicates_events_by_message() {
        let (mut recent, now) = (RecentEvents::default(), Timestamp::UNIX_EPOCH);
        let first = recent.deduplicate(event("u", "shard 0"), now);
        let second = recent.deduplicate(event("u", "shard 1"), now);
        assert_ne!(first.metadata.name, second.metadata.name, "simultaneous events should have unique names");
        assert_eq!((count(&first), count(&second)), (1, 1));
        let duplicate = recent.deduplicate(event("u", "shard 0"), now + SignedDuration::from_mins(5));
        assert_eq!((&duplicate.metadata.name, count(&duplicate)), (&first.metadata.name, 2));
        let other = recent.deduplicate(event("v", "shard 0"), now);
        assert_eq!(count(&other), 1, "another object should get its own event");
        let late = recent.deduplicate(event("u", "shard 1"), now + SignedDuration::from_mins(7));
        assert_eq!(count(&late), 1, "a late duplicate should be a new event");
        recent.forget(&late.name_any());
        assert_eq!(count(&recent.deduplicate(event("u", "shard 1"), now + SignedDuration::from_mins(7))), 1);
    }

    #[test]
    fn caps_distinct_events_per_reason() {
        let (mut recent, now) = (RecentEvents::default(), Timestamp::UNIX_EPOCH);
        let all: Vec<Event> = (0..3 * MAX_DISTINCT_EVENTS)
            .map(|n| recent.deduplicate(event("u", &format!("shard {n}")), now))
            .collect();
        assert_eq!(all.iter().filter(|e| e.series.is_none()).count(), MAX_DISTINCT_EVENTS);
        assert_eq!(all.last().map(count), i32::try_from(2 * MAX_DISTINCT_EVENTS + 1).ok());
    }
}
