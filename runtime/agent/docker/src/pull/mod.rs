//! Pulls images.

mod progress;

pub use tepui_images::{LayerProgress, Progress, Step};

use crate::container::Container;
use crate::engine::Engine;
use crate::error::Error;
use crate::login::Logins;
use bollard::auth::DockerCredentials;
use bollard::query_parameters::CreateImageOptions;
use futures_util::StreamExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const ACTION: &str = "pull an image";

/// A pull in progress. Dropping it cancels the download, unless another pull needs the same image.
#[derive(Debug)]
pub struct Pull {
    progress: watch::Receiver<Progress>,
    pulling: JoinHandle<Result<(), Error>>,
}

impl Drop for Pull {
    fn drop(&mut self) {
        self.pulling.abort();
    }
}

impl Pull {
    /// A receiver for the current progress and all later updates.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Waits until the image is on this host.
    ///
    /// # Errors
    /// When the engine or the registry refuses, or when there is no progress for too long.
    pub async fn done(mut self) -> Result<(), Error> {
        let pulled = (&mut self.pulling).await;
        pulled.unwrap_or_else(|stopped| Err(Error::unavailable(ACTION, stopped.to_string())))
    }
}

impl Engine {
    /// Starts to pull a container's image, unless it is on this host already and the task does not
    /// force a pull.
    #[must_use]
    pub fn pull(&self, container: &Container, logins: &Logins) -> Pull {
        let (report, progress) = watch::channel(Progress::default());
        let engine = self.clone();
        let image = container.image.clone();
        let logins = logins.clone();
        let force = container.force_pull;
        let pulling = tepui_spawn::spawn(async move {
            if !force && engine.has_image(&image).await? {
                return Ok(());
            }
            let Some(login) = logins.of_task(&image) else {
                return engine.pull_as_agent(&image, &logins, &report).await;
            };
            match engine.pull_image(&image, Some(login), &report).await {
                // Retry with the agent's login: the task's login may have expired while the agent's
                // is still valid.
                Err(first @ Error::Refused { .. }) => {
                    let second = engine.pull_as_agent(&image, &logins, &report).await;
                    second.map_err(|_| first)
                }
                pulled => pulled,
            }
        });
        Pull { progress, pulling }
    }

    async fn pull_as_agent(
        &self,
        image: &str,
        logins: &Logins,
        report: &watch::Sender<Progress>,
    ) -> Result<(), Error> {
        let (login, problem) = logins.of_agent(image).await;
        let mut pulled = self.pull_image(image, login, report).await;
        if let Some(problem) = problem {
            tracing::warn!("--docker_config, for {image}: {problem}");
            if let Err(Error::Refused { reason, .. }) = &mut pulled {
                *reason = format!("{reason} (--docker_config: {problem})");
            }
        }
        pulled
    }

    async fn has_image(&self, image: &str) -> Result<bool, Error> {
        match self.inspect_image(image).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_missing() => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn pull_image(
        &self,
        image: &str,
        login: Option<DockerCredentials>,
        report: &watch::Sender<Progress>,
    ) -> Result<(), Error> {
        let _turn = self.pulls().acquire().await;
        let client = self.client(ACTION).await?;
        let options = CreateImageOptions {
            from_image: Some(image.to_owned()),
            ..CreateImageOptions::default()
        };
        let mut steps = client.create_image(Some(options), None, login);
        let limit = self.timeouts().pull;
        let mut ids = progress::LayerIds::default();
        // The engine closes the response when the pull is complete.
        loop {
            let step = timeout(limit, steps.next()).await;
            let step = step.map_err(|_| Error::Timeout {
                action: ACTION,
                limit,
            })?;
            let Some(step) = step else { break };
            let step = step.map_err(|error| Error::new(ACTION, &error))?;
            report.send_modify(|progress| ids.update(progress, &step));
        }
        // Check that the image is really present. The end of the response does not prove that the
        // pull succeeded, because Docker Engine also closes the response when it shuts down.
        match self.has_image(image).await? {
            true => Ok(()),
            false => Err(Error::unavailable(ACTION, "Docker Engine broke off")),
        }
    }
}
