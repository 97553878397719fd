//! Changes the settings of a running node.

use std::collections::BTreeMap;

use super::outcome::{NodeResult, refusal_error, stale_error, unreachable_error};
use super::{Target, ValkeyExecutor, guard};
use crate::model::addresses::announcement::{BY_NAME, ENDPOINT_TYPE};
use crate::model::atomic_migration::allows_evictions;
use crate::util::mutex::lock;
use crate::valkey::commands;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Applies the settings atomically, and records the values that the node reports back. A rejection is
    /// recorded too, to avoid endless retries, but only if there is a single setting to attribute it to.
    pub(super) async fn configure(
        &self,
        target: &Target,
        settings: &BTreeMap<String, String>,
        only_empty: bool,
    ) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        guard::check_configure(&facts, only_empty).map_err(|why| stale_error(target, &why))?;
        if settings.get(ENDPOINT_TYPE).is_some_and(|kind| kind == BY_NAME) {
            guard::check_hostname_redirects(&facts).map_err(|why| stale_error(target, &why))?;
        }
        if allows_evictions(settings)
            && commands::is_importing_slots(node.as_ref()).await.map_err(|e| unreachable_error(target, &e))?
        {
            return Err(stale_error(target, "it must not evict keys during an atomic slot migration"));
        }
        if let Err(error) = commands::config_set(node.as_ref(), settings).await {
            if let (ValkeyError::Server(why), 1) = (&error, settings.len()) {
                self.record_applied(target, settings, |_| Some(Err(why.clone())));
            }
            return Err(refusal_error(target, &error));
        }
        let keys: Vec<&str> = settings.keys().map(String::as_str).collect();
        let reported_config =
            commands::config_get(node.as_ref(), &keys).await.map_err(|e| refusal_error(target, &e))?;
        self.record_applied(target, settings, |key| reported_config.get(key).cloned().map(Ok));
        Ok(())
    }

    /// Sets `cluster-ping-interval`, in milliseconds.
    pub(super) async fn set_ping_interval(&self, target: &Target, ms: u32) -> NodeResult {
        let node = self.connect_verified(target).await?;
        commands::set_ping_interval(node.as_ref(), ms).await.map_err(|error| refusal_error(target, &error))
    }

    /// Records each requested value together with the value that the node reported for it.
    pub(super) fn record_applied(
        &self,
        target: &Target,
        settings: &BTreeMap<String, String>,
        reported: impl Fn(&str) -> Option<Result<String, String>>,
    ) {
        let mut applied = lock(&self.applied);
        for (key, text) in settings {
            if let Some(reported) = reported(key) {
                applied.insert((target.node.clone(), key.clone()), (text.clone(), reported));
            }
        }
    }
}

#[cfg(test)]
mod tests;
