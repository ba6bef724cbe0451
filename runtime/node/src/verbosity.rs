//! How much is logged, which operators may change while the process runs.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::{Registry, reload};

type Changeable = (LevelFilter, reload::Handle<LevelFilter, Registry>);

/// How much is logged, to be changed while the process runs.
static CHANGEABLE: OnceLock<Changeable> = OnceLock::new();

/// Sets the filter that [`Verbosity`] changes, and its usual level. Only the first call counts, as
/// a process has one log.
pub fn set_filter(usual: LevelFilter, handle: reload::Handle<LevelFilter, Registry>) {
    let _ = CHANGEABLE.set((usual, handle));
}

/// How much more than usual is logged, in Mesos' levels. At level 0, the flags of the process
/// decide.
#[derive(Clone, Debug, Default)]
pub struct Verbosity {
    level: Arc<AtomicU32>,
    changes: Arc<AtomicU64>,
}

impl Verbosity {
    /// The current level.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    /// Raises the level for `duration`.
    pub fn set(&self, level: u32, duration: Duration) {
        let change = self.changes.fetch_add(1, Ordering::Relaxed) + 1;
        self.change_to(level);
        let later = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(duration).await;
            // Do nothing if the level was changed again meanwhile: that change ends at its own
            // time.
            if later.changes.load(Ordering::Relaxed) == change {
                later.change_to(0);
            }
        });
    }

    fn change_to(&self, level: u32) {
        self.level.store(level, Ordering::Relaxed);
        let Some((usual, handle)) = CHANGEABLE.get() else {
            return;
        };
        let filter = match level {
            0 => *usual,
            1 | 2 => (*usual).max(LevelFilter::DEBUG),
            _ => LevelFilter::TRACE,
        };
        // This never fails: the layer lives as long as the process.
        let _ = handle.modify(|current| *current = filter);
    }
}
