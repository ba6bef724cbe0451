//! Shares one pull between all callers that request the same image.

use super::{Job, Progress};
use crate::error::Error;
use crate::image::Image;
use crate::store::Caller;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// Identifies the pulls that can be shared: the image reference, the caller, the name of its pull
/// secret, [`PullOptions::refresh`](super::PullOptions::refresh), and whether there are copies.
type Key = (String, Caller, Option<String>, bool, bool);
type Outcome = Option<Result<Image, Error>>;

/// An image that is being pulled.
///
/// Clones, and further calls of [`Images::pull`](crate::Images::pull) for the same image, wait for
/// the same pull. It is cancelled when the last of them is dropped. The next pull of the image
/// resumes its downloads.
#[derive(Clone, Debug)]
pub struct Pull {
    running: Arc<Running>,
}

#[derive(Debug)]
struct Running {
    progress: watch::Receiver<Progress>,
    outcome: watch::Receiver<Outcome>,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pull {
    /// Waits for the image.
    ///
    /// # Errors
    /// See [`Error`]. Temporary failures have already been retried.
    pub async fn image(&self) -> Result<Image, Error> {
        let mut outcome = self.running.outcome.clone();
        let outcome = outcome.wait_for(Option::is_some).await;
        let ended = || Error::storage("pull the image")("the pull ended unexpectedly");
        outcome
            .ok()
            .and_then(|outcome| outcome.clone())
            .unwrap_or_else(|| Err(ended()))
    }

    /// The pull's progress. The channel closes when the pull ends.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.running.progress.clone()
    }
}

/// The pulls that are under way.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    running: Mutex<BTreeMap<Key, Weak<Running>>>,
}

impl Pulls {
    /// Joins a running pull with the same key, or starts one.
    pub(crate) fn join(&self, job: Job) -> Pull {
        let key = (
            job.reference.to_string(),
            job.exact_caller.clone(),
            job.options.login.clone(),
            job.options.refresh,
            job.options.copies.is_some(),
        );
        let mut pulls = self.running.lock();
        let alive = |running: &Weak<Running>| {
            let running = running.upgrade()?;
            // Join only a pull that is still running. The result of a finished pull may be
            // outdated.
            let under_way = running.outcome.borrow().is_none();
            under_way.then_some(running)
        };
        if let Some(running) = pulls.get(&key).and_then(alive) {
            return Pull { running };
        }
        pulls.retain(|_, running| running.strong_count() > 0);
        let (reporter, progress) = watch::channel(Progress::default());
        let (sender, outcome) = watch::channel(None);
        let task = tepui_spawn::spawn(async move {
            let outcome = job.run(reporter).await;
            sender.send_replace(Some(outcome));
        });
        let running = Arc::new(Running {
            progress,
            outcome,
            task: task.abort_handle(),
        });
        pulls.insert(key, Arc::downgrade(&running));
        Pull { running }
    }

    /// The running pulls: image name and progress.
    pub(crate) fn list(&self) -> Vec<(String, Progress)> {
        let pulls = self.running.lock();
        let alive = pulls
            .iter()
            .filter_map(|(key, running)| Some((key, running.upgrade()?)))
            .filter(|(_, running)| running.outcome.borrow().is_none());
        alive
            .map(|(key, running)| (key.0.clone(), running.progress.borrow().clone()))
            .collect()
    }
}
