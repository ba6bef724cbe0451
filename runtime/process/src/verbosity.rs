//! How much is logged, which operators may change while the process runs.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::{Registry, reload};

type Changeable = (LevelFilter, reload::Handle<LevelFilter, Registry>);

/// The usual log level, and the handle through which the level is changed while the process runs.
static CHANGEABLE: OnceLock<Changeable> = OnceLock::new();

/// Registers the log filter that [`Verbosity`] adjusts, and the level that applies normally. Only
/// the first call has an effect, because a process has only one log.
pub fn set_filter(usual: LevelFilter, handle: reload::Handle<LevelFilter, Registry>) {
    let _ = CHANGEABLE.set((usual, handle));
}

/// The verbosity level, as in Mesos, by which logging is raised above its usual level. At level 0,
/// only the process's flags determine what is logged.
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

    /// Sets the logging level to `level`, and resets it to 0 after `duration`.
    pub fn set(&self, level: u32, duration: Duration) {
        let change = self.changes.fetch_add(1, Ordering::Relaxed) + 1;
        self.change_to(level);
        let later = self.clone();
        tepui_spawn::spawn(async move {
            tokio::time::sleep(duration).await;
            // Reset the log level only if it was not changed again meanwhile. A later change has
            // its own timer.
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
