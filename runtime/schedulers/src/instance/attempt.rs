//! Tracks whether a request that failed on this instance is safe to retry.
//!
//! The instance can lose leadership after a request was routed to it, but before the scheduler's
//! loop receives the request. The instance handle records whether each call may have changed
//! something, so that handlers do not have to.

use std::cell::Cell;

/// The effect of a handler's calls to the scheduler. If it made several calls, the greatest value
/// in this enum's order applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trace {
    Nothing,
    /// A call failed, and changed nothing.
    Refused,
    /// A call may have changed something.
    Changed,
}

tokio::task_local! {
    static TRACE: Cell<Trace>;
}

/// Records a call. Outside of [`traced`] this does nothing.
pub(crate) fn record(trace: Trace) {
    let _ = TRACE.try_with(|known| known.set(known.get().max(trace)));
}

/// Runs a handler. Returns its result, and what its calls did.
pub(crate) async fn traced<T>(handler: impl Future<Output = T>) -> (T, Trace) {
    let run = async { (handler.await, TRACE.with(Cell::get)) };
    TRACE.scope(Cell::new(Trace::Nothing), run).await
}
