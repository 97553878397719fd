//! A cache for one kind of object that reports the change made by each watch event.
//!
//! kube's own reflector also keeps such a store, but loses changes that matter here. Its shared streams never
//! report deletions, and filtering its events by `metadata.generation` drops deletions too. Objects that
//! disappear while a watch is interrupted are removed without an event.
//!
//! This cache diffs the old and new state, even after a relist. It fills one store from several watches
//! (one per namespace), and relisting one namespace leaves the others untouched.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store, store};
use kube::runtime::watcher::{self, Event};
use kube::{Resource, ResourceExt};

/// A change to one object.
#[derive(Clone, Debug)]
pub enum ObjectChange<K> {
    /// The object is new or has changed.
    Set {
        /// Previous state; `None` for a new object.
        old: Option<Arc<K>>,
        /// Current state.
        new: Arc<K>,
    },
    /// The object was deleted. Contains its last state.
    Gone(Arc<K>),
}

/// The namespace that a watch covers, or `None` for all namespaces.
pub type Scope = Option<String>;

/// A scope and its event stream from `kube::runtime::watcher`.
pub type Watch<K> = (Scope, BoxStream<'static, watcher::Result<Event<K>>>);

/// Namespace (empty for a cluster-scoped object) and name.
type ObjectKey = (String, String);

/// Fills one store from the watches of one or more scopes.
pub struct Cache<K: Resource<DynamicType = ()> + Clone + 'static> {
    writer: Writer<K>,
    reader: Store<K>,
    scopes: Vec<ScopeState<K>>,
    /// Buffers objects until every scope has completed its initial list; `None` from then on.
    initial_objects: Option<BTreeMap<ObjectKey, K>>,
}

struct ScopeState<K> {
    namespace: Scope,
    /// Whether the initial list has completed.
    has_initial_list: bool,
    list_in_progress: BTreeMap<ObjectKey, K>,
}

impl<K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static> Cache<K> {
    /// Creates an empty cache for these scopes.
    pub fn new(scopes: impl IntoIterator<Item = Scope>) -> Self {
        let (reader, writer) = store();
        let state =
            |namespace| ScopeState { namespace, has_initial_list: false, list_in_progress: BTreeMap::new() };
        Self {
            writer,
            reader,
            scopes: scopes.into_iter().map(state).collect(),
            initial_objects: Some(BTreeMap::new()),
        }
    }

    /// Returns the store. It is ready once every scope is listed.
    pub fn reader(&self) -> Store<K> {
        self.reader.clone()
    }

    /// Consumes the watches forever and reports each change. Expects one watch per scope, in the same
    /// order.
    pub async fn follow(mut self, watches: Vec<Watch<K>>, mut on_change: impl FnMut(ObjectChange<K>)) {
        let indexed_watches = watches
            .into_iter()
            .enumerate()
            .map(|(scope_index, (_, watch))| watch.map(move |event| (scope_index, event)).boxed());
        let mut events: SelectAll<_> = indexed_watches.collect();
        let mut last_error = String::new();
        while let Some((scope_index, event)) = events.next().await {
            match event {
                Ok(event) => {
                    last_error.clear();
                    self.take(scope_index, event).into_iter().for_each(&mut on_change);
                }
                Err(error) => {
                    let (message, kind) = (error.to_string(), K::kind(&()));
                    // An unreachable API server causes an error every few seconds. Only warn once until
                    // the next event arrives.
                    if last_error == message {
                        tracing::debug!(%kind, error = message, "watch failed again");
                    } else {
                        tracing::warn!(%kind, error = message, "watch failed, retrying; cached data may be stale");
                        last_error = message;
                    }
                }
            }
        }
    }

    /// Applies an event from the scope with this index, and returns the resulting changes.
    fn take(&mut self, scope_index: usize, event: Event<K>) -> Vec<ObjectChange<K>> {
        let Some(scope) = self.scopes.get_mut(scope_index) else { return Vec::new() };
        match event {
            Event::Init => scope.list_in_progress.clear(),
            Event::InitApply(object) => {
                scope.list_in_progress.insert(key_of(&object), object);
            }
            Event::InitDone => {
                scope.has_initial_list = true;
                let listing = std::mem::take(&mut scope.list_in_progress);
                let namespace = scope.namespace.clone();
                return self.finish_list(namespace.as_deref(), listing);
            }
            Event::Apply(object) => match &mut self.initial_objects {
                Some(initial_objects) => drop(initial_objects.insert(key_of(&object), object)),
                None => return self.upsert_object(object),
            },
            Event::Delete(object) => match &mut self.initial_objects {
                Some(initial_objects) => drop(initial_objects.remove(&key_of(&object))),
                None => return self.remove_object(object),
            },
        }
        Vec::new()
    }

    fn finish_list(
        &mut self,
        namespace: Option<&str>,
        listing: BTreeMap<ObjectKey, K>,
    ) -> Vec<ObjectChange<K>> {
        let Some(initial_objects) = &mut self.initial_objects else {
            return self.apply_relist(namespace, listing);
        };
        // Replace anything buffered from an earlier list of this scope.
        initial_objects.retain(|key, _| namespace.is_some_and(|n| n != key.0));
        initial_objects.extend(listing);
        if !self.scopes.iter().all(|scope| scope.has_initial_list) {
            return Vec::new();
        }
        self.writer.apply_watcher_event(&Event::Init);
        for object in self.initial_objects.take().unwrap_or_default().into_values() {
            self.writer.apply_watcher_event(&Event::InitApply(object));
        }
        self.writer.apply_watcher_event(&Event::InitDone);
        self.reader.state().into_iter().map(|new| ObjectChange::Set { old: None, new }).collect()
    }

    fn apply_relist(
        &mut self,
        namespace: Option<&str>,
        listing: BTreeMap<ObjectKey, K>,
    ) -> Vec<ObjectChange<K>> {
        let missing = self.reader.state_filter(|object| {
            let (object_namespace, name) = key_of(object);
            namespace.is_none_or(|n| n == object_namespace)
                && !listing.contains_key(&(object_namespace, name))
        });
        let mut changes = Vec::new();
        for object in missing {
            changes.extend(self.remove_object(K::clone(&object)));
        }
        for object in listing.into_values() {
            changes.extend(self.upsert_object(object));
        }
        changes
    }

    fn upsert_object(&mut self, object: K) -> Vec<ObjectChange<K>> {
        let object_ref = ObjectRef::from_obj(&object);
        let mut old = self.reader.get(&object_ref);
        if old.as_ref().is_some_and(|old| {
            old.uid() == object.uid() && old.resource_version() == object.resource_version()
        }) {
            return Vec::new();
        }
        let mut changes = Vec::new();
        // The object was recreated under the same name, and the watch missed the deletion.
        if let Some(replaced) = old.take_if(|old| old.uid() != object.uid()) {
            changes.push(ObjectChange::Gone(replaced));
        }
        self.writer.apply_watcher_event(&Event::Apply(object));
        changes.extend(self.reader.get(&object_ref).map(|new| ObjectChange::Set { old, new }));
        changes
    }

    fn remove_object(&mut self, object: K) -> Vec<ObjectChange<K>> {
        let was_cached = self.reader.get(&ObjectRef::from_obj(&object)).is_some();
        let last = Arc::new(object.clone());
        self.writer.apply_watcher_event(&Event::Delete(object));
        if was_cached { vec![ObjectChange::Gone(last)] } else { Vec::new() }
    }
}

fn key_of<K: Resource>(object: &K) -> ObjectKey {
    (object.namespace().unwrap_or_default(), object.name_any())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::api::ObjectMeta;

    use super::*;

    fn object(namespace: &str, name: &str, uid: &str, version: u32) -> ConfigMap {
        ConfigMap {
            metadata: ObjectMeta {
                namespace: Some(namespace.into()),
                name: Some(name.into()),
                uid: Some(uid.into()),
                resource_version: Some(version.to_string()),
                ..ObjectMeta::default()
            },
            ..ConfigMap::default()
        }
    }

    fn describe_changes(changes: Vec<ObjectChange<ConfigMap>>) -> Vec<String> {
        let uid = |o: &ConfigMap| format!("{}:{}", o.name_any(), o.uid().unwrap());
        let describe = |change| match change {
            ObjectChange::Set { old: None, new } => format!("new {}", uid(&new)),
            ObjectChange::Set { old: Some(old), new } => {
                format!(
                    "{} {}->{}",
                    uid(&new),
                    old.resource_version().unwrap(),
                    new.resource_version().unwrap()
                )
            }
            ObjectChange::Gone(last) => format!("gone {}", uid(&last)),
        };
        let mut lines: Vec<_> = changes.into_iter().map(describe).collect();
        lines.sort();
        lines
    }

    fn list(cache: &mut Cache<ConfigMap>, scope_index: usize, objects: &[ConfigMap]) -> Vec<String> {
        cache.take(scope_index, Event::Init);
        for object in objects {
            cache.take(scope_index, Event::InitApply(object.clone()));
        }
        describe_changes(cache.take(scope_index, Event::InitDone))
    }

    #[test]
    fn relist_reports_missed_deletions() {
        let mut cache = Cache::new([None]);
        let first = [object("n", "a", "1", 1), object("n", "b", "2", 2), object("n", "c", "3", 3)];
        assert_eq!(list(&mut cache, 0, &first), ["new a:1", "new b:2", "new c:3"]);
        let second = [object("n", "a", "1", 1), object("n", "b", "2", 8), object("n", "c", "9", 9)];
        assert_eq!(
            list(&mut cache, 0, &second),
            ["b:2 2->8", "gone c:3", "new c:9"],
            "an unchanged object should not be reported"
        );
        assert_eq!(list(&mut cache, 0, &second[..1]), ["gone b:2", "gone c:9"]);
        assert_eq!(cache.reader().len(), 1);
    }

    #[test]
    fn relist_keeps_other_namespaces() {
        let mut cache = Cache::new([Some("n".into()), Some("m".into())]);
        assert!(
            list(&mut cache, 0, &[object("n", "a", "1", 1)]).is_empty(),
            "nothing should be reported until both namespaces are listed"
        );
        assert!(cache.take(0, Event::Apply(object("n", "late", "2", 2))).is_empty());
        assert!(cache.take(0, Event::Delete(object("n", "a", "1", 3))).is_empty());
        assert_eq!(list(&mut cache, 1, &[object("m", "x", "4", 4)]), ["new late:2", "new x:4"]);
        assert_eq!(list(&mut cache, 0, &[]), ["gone late:2"]);
        assert_eq!(cache.reader().len(), 1);
    }

    #[test]
    fn ignores_duplicate_events() {
        let mut cache = Cache::new([None]);
        list(&mut cache, 0, &[object("n", "a", "1", 1)]);
        assert_eq!(describe_changes(cache.take(0, Event::Apply(object("n", "a", "1", 2)))), ["a:1 1->2"]);
        assert!(
            cache.take(0, Event::Apply(object("n", "a", "1", 2))).is_empty(),
            "a duplicate update should be ignored"
        );
        assert_eq!(describe_changes(cache.take(0, Event::Delete(object("n", "a", "1", 3)))), ["gone a:1"]);
        assert!(
            cache.take(0, Event::Delete(object("n", "a", "1", 3))).is_empty(),
            "a duplicate deletion should be ignored"
        );
    }

    #[tokio::test]
    async fn store_waits_for_all_scopes() {
        let mut cache = Cache::<ConfigMap>::new([Some("n".into()), Some("m".into())]);
        let reader = cache.reader();
        list(&mut cache, 1, &[]);
        let short_wait = std::time::Duration::from_millis(10);
        assert!(tokio::time::timeout(short_wait, reader.wait_until_ready()).await.is_err());
        list(&mut cache, 0, &[]);
        assert!(tokio::time::timeout(short_wait, reader.wait_until_ready()).await.is_ok());
    }
}
