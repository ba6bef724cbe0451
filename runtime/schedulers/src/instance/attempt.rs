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
    /// A call to the scheduler may have changed its state, so the request is not safe to retry.
    Changed,
}

tokio::task_local! {
    static TRACE: Cell<Trace>;
}

/// Records what a call from the current handler did, so that [`traced`] can return it. Has no
/// effect outside of `traced`.
pub(crate) fn record(trace: Trace) {
    let _ = TRACE.try_with(|known| known.set(known.get().max(trace)));
}

/// Runs a request handler. Returns its result, and a trace of what its calls to the scheduler
/// instance did.
pub(crate) async fn traced<T>(handler: impl Future<Output = T>) -> (T, Trace) {
    let run = async { (handler.await, TRACE.with(Cell::get)) };
    TRACE.scope(Cell::new(Trace::Nothing), run).await
}
