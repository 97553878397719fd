//! Slot statistics: on which nodes `spec.balance` enables them, and what can prevent that.

use std::time::Duration;

use crate::model::balance::Measure;
use crate::model::known_faults::statistics_crash_fixed_in;
use crate::model::setting_values::is_same_value;
use crate::model::valkey_config::SLOT_STATISTICS;
use crate::model::{Advice, Desired, NodeReport, Version};
use crate::view::ClusterView;

/// The first version that reports main thread time without the busy-waiting caused by `io-threads`.
const ACTIVE_TIME_SINCE: Version = Version::new(9, 1, 0);

/// How long slot migrations wait for the first measurements (three samples).
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether `spec.balance` enables statistics on this node. A value in `spec.config` takes precedence.
pub(crate) fn wants_statistics(desired: &Desired, node: &NodeReport) -> bool {
    desired.balance.is_some_and(|settings| settings.by.needs_statistics())
        && !desired.config.contains_key(SLOT_STATISTICS)
        && statistics_crash_fixed_in(node.version).is_none()
}

/// Returns why the load cannot be measured, and how to fix it.
pub(crate) fn why_not_measurable(v: &ClusterView<'_>) -> Option<Advice> {
    let desired = &v.snapshot.desired;
    let measure = desired.balance.map(|settings| settings.by).filter(|measure| measure.needs_statistics())?;
    let versions = || v.responding().map(|(_, node)| node.version);
    match desired.config.get(SLOT_STATISTICS) {
        Some(value) if !is_same_value(SLOT_STATISTICS, "yes", value) => {
            let next = "remove that setting, or set spec.balance.by to Memory";
            return Some(Advice::new(format!("spec.config disables {SLOT_STATISTICS}"), next));
        }
        Some(_) => {}
        None => {
            if let Some((version, fixed_in)) =
                versions().filter_map(|running| Some((running, statistics_crash_fixed_in(running)?))).min()
            {
                return Some(Advice::new(
                    format!("Slot statistics would crash Valkey {version} after a failover"),
                    format!("set spec.image to {fixed_in} or newer, or spec.balance.by to Memory"),
                ));
            }
        }
    }
    let counts_busy_waiting = measure == Measure::Cpu
        && desired.has_io_threads()
        && versions().any(|running| running < ACTIVE_TIME_SINCE);
    counts_busy_waiting.then(|| {
        let problem = format!(
            "With io-threads, only Valkey {ACTIVE_TIME_SINCE} and newer report how busy the main thread is"
        );
        Advice::new(problem, "set spec.balance.by to Traffic")
    })
}

/// Whether to keep waiting for the first slot load measurements.
pub(crate) fn awaits_first_measurements(v: &ClusterView<'_>) -> bool {
    let load = &v.snapshot.valkey.load;
    load.latest.is_none()
        && v.snapshot.now.duration_since(load.since) < MEASUREMENT_TIMEOUT
        && why_not_measurable(v).is_none()
        && v.responding().any(|(_, node)| node.keys > 0)
}
