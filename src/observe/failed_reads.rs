//! Handles failed API reads. They do not abort the pass, but are reported and block the steps that
//! depend on them.

use crate::error::Error;
use crate::model::FailedRead;
use crate::state::context::Ctx;

/// Counts a failed read of an object, and describes it for the status.
pub(super) fn failed_read(ctx: &Ctx, object: &str, error: kube::Error) -> FailedRead {
    let message = match &error {
        kube::Error::Api(status) => format!("{object} cannot be read: {}", status.message),
        other => format!("{object} cannot be read: {other}"),
    };
    ctx.metrics.count_error(Error::from(error).reason());
    FailedRead { message, is_essential: false }
}
