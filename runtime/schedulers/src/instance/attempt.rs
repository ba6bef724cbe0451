//! Finds out whether a request that failed on this instance may be handled again.
//!
//! The leadership can end between the moment at which a request is routed and the moment at which
//! the loop receives it. The handle records what its calls did, so handlers need not report that.

use std::cell::Cell;

/// What the calls of one handler did. The highest one counts.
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
