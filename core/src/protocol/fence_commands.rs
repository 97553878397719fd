//! The commands that arm a [fence](crate::model::fence). A `CONFIG SET` is queued behind a blocking command, and runs
//! unless the connection is closed first. Valkey discards the queued commands in that case (measured on Valkey 8.0.1,
//! 8.1.1 and 9.1.2).

use super::guard_commands::{Pipeline, pipeline, switch_key_in, wait};
use crate::model::Slots;
use crate::model::fence::{Fence, LAST_WAIT_MS, TRIPS_AFTER_MS, WriteCondition};
use crate::model::writes::{MAX_LAG, MIN_REPLICAS};

/// Returns the command that disarms a fence by killing its connection. If there is no fence yet, the command names
/// an unused client ID. Each renewal arms a new connection and kills the old one, so a rising `CLIENT KILL` count
/// shows that the fence is being renewed. Naming an unused ID raises that count too.
pub fn disarm(client: Option<u64>) -> Pipeline {
    pipeline(&format!("CLIENT KILL ID {}", client.unwrap_or(i64::MAX.unsigned_abs())))
}

/// Returns the commands that trip the fence unless their connection is closed in time.
pub fn arm(fence: &Fence) -> Pipeline {
    let key = fence.replicated_slot.and_then(|slot| switch_key_in(&Slots::from_iter([slot])));
    let key = key.as_deref();
    let mut commands = if key.is_some() { pipeline("READONLY") } else { Pipeline::new() };
    commands.extend(wait(TRIPS_AFTER_MS - LAST_WAIT_MS, key));
    commands.extend(wait(LAST_WAIT_MS, key));
    commands.extend(set_write_condition(fence.tripped));
    if let Some(ms) = fence.expires_after_ms {
        commands.extend(wait(ms, key));
        commands.extend(reset(fence));
    }
    commands
}

/// Returns the command that resets the fence, by restoring the `min-replicas-*` settings that apply while
/// it is not tripped.
pub fn reset(fence: &Fence) -> Pipeline {
    set_write_condition(fence.untripped)
}

fn set_write_condition(condition: WriteCondition) -> Pipeline {
    pipeline(&format!("CONFIG SET {MIN_REPLICAS} {} {MAX_LAG} {}", condition.replicas, condition.lag_s))
}
