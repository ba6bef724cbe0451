//! Starts containers, and takes over those that an earlier agent started.

use crate::container::{Container, LABEL_AGENT, name_of};
use crate::engine::Engine;
use crate::error::Error;
use crate::output::{Output, Pieces, Sandbox, attach};
use crate::pins::Pins;
use crate::running::Running;
use crate::witness::event;
use bollard::models::{ContainerCreateBody, ContainerStateStatusEnum};
use bollard::query_parameters::CreateContainerOptions;
use std::fs;
use tokio::net::UnixStream;
use tokio::sync::oneshot;

const ACTION: &str = "start a container";

/// How many times the agent requests a started container's state before it gives up.
const INSPECTIONS_MAX: usize = 3;

impl Engine {
    /// Starts a container whose image is already on this host. All its output is written to the
    /// sandbox.
    ///
    /// If a previous agent has started this container, it is adopted as by [`Engine::resume`].
    ///
    /// If the caller stops waiting, or the start fails, the container is removed.
    ///
    /// # Errors
    /// If the engine rejects the request, or an operation on the host fails.
    pub async fn start(&self, container: Container, sandbox: Sandbox) -> Result<Running, Error> {
        let (send, started) = oneshot::channel();
        let engine = self.clone();
        // Run in a separate task: a request that is abandoned halfway could still succeed, and leak
        // a container.
        tepui_spawn::spawn(async move {
            let result = engine.try_start(container, sandbox).await;
            if let Err(Ok(unwanted)) = send.send(result)
                && let Err(error) = unwanted.remove().await
            {
                tracing::warn!("a Docker container is left over: {error}");
            }
        });
        started
            .await
            .unwrap_or_else(|_| Err(Error::unavailable(ACTION, "the agent is stopping")))
    }

    async fn try_start(
        &self,
        mut container: Container,
        sandbox: Sandbox,
    ) -> Result<Running, Error> {
        if !container.default_variables.is_empty() {
            self.prefer_variables_of_image(&mut container).await;
        }
        if !container.is_init_chosen {
            self.choose_init(&mut container.body).await;
        }
        let pins = Pins::beside(&sandbox.record);
        let started = async {
            let name = container.name.clone();
            let body = self.pin(container, pins.clone()).await?;
            self.start_pinned(name, body, sandbox).await
        };
        let started = started.await;
        // If the removal panics, the next agent process removes the remaining pins.
        let _ = tepui_spawn::spawn_blocking(move || pins.remove()).await;
        started
    }

    /// Removes the container's default variables for which its image has a value.
    async fn prefer_variables_of_image(&self, container: &mut Container) {
        let name = &container.image;
        let found = self.inspect_image(name);
        // If the image is missing, creating the container fails with a better message.
        let config = found.await.ok().and_then(|found| found.config);
        let of_image = config.and_then(|config| config.env).unwrap_or_default();
        let variables = container.body.env.get_or_insert_default();
        for name in &container.default_variables {
            let has_name = |variable: &String| variable.split('=').next() == Some(name);
            // The first entry is the default. A later one comes from the parameter `env`.
            if of_image.iter().any(has_name)
                && let Some(index) = variables.iter().position(has_name)
            {
                variables.remove(index);
            }
        }
    }

    /// Pins the container's host mounts, and returns the creation request with the pinned paths,
    /// which no task can change.
    async fn pin(&self, container: Container, pins: Pins) -> Result<ContainerCreateBody, Error> {
        let Container {
            mut body, sources, ..
        } = container;
        if sources.is_empty() {
            return Ok(body);
        }
        let engine = UnixStream::connect(self.socket()).await.ok();
        let pid = engine.and_then(|engine| engine.peer_cred().ok()?.pid());
        blocking(move || {
            // Ignore a pid of 0, which the kernel reports if the engine runs in another PID
            // namespace.
            let paths = pins.make(sources.values(), pid.filter(|pid| *pid > 0))?;
            let host = body.host_config.get_or_insert_default();
            let mounts = host.mounts.get_or_insert_default();
            for (index, path) in sources.keys().zip(paths) {
                mounts[*index].source = Some(path.display().to_string());
            }
            Ok(body)
        })
        .await
    }

    async fn start_pinned(
        &self,
        name: String,
        mut body: ContainerCreateBody,
        sandbox: Sandbox,
    ) -> Result<Running, Error> {
        let labels = body.labels.get_or_insert_default();
        labels.insert(LABEL_AGENT.to_owned(), self.owner().to_owned());
        let created = match self.create(&name, body.clone()).await {
            // A container with this name and this agent's label already exists. It was left by an
            // agent process that died while starting it.
            Err(error) if error.is_conflict() && self.is_own(&name).await => {
                let state = self.inspect(&name).await?.state.unwrap_or_default();
                // The container's program has already started, and must not run twice.
                if state.status != Some(ContainerStateStatusEnum::CREATED) {
                    let output = Output::open(sandbox, true).await?;
                    return self.observe(&name, output, None).await;
                }
                // An engine that was killed while starting the container still reports "created",
                // although the program may have run. The engine loses its events when it restarts,
                // so a "create" event proves that it was not restarted and that the state is
                // accurate.
                let is_certain = event(self, &name, "create").await?.is_some();
                self.remove_named(&name).await?;
                if !is_certain {
                    return Err(Error::unavailable(
                        ACTION,
                        "Docker Engine was restarted meanwhile, and the program may have run",
                    ));
                }
                self.create(&name, body).await
            }
            created => created,
        };
        // Return before any cleanup: if the name is taken, the existing container is not ours.
        created?;
        let record = sandbox.record.clone();
        let started = self.run(&name, sandbox).await;
        if started.is_err() {
            if let Err(error) = self.remove_named(&name).await {
                tracing::warn!("Docker container {name} is left over: {error}");
                // Keep the record: it shows the next agent that the program may have run.
                return started;
            }
            // Delete the record of this start. Ignore errors, because the record exists only if the
            // start got as far as opening the container's output.
            let _ = blocking(move || Ok(fs::remove_file(record))).await;
        }
        started
    }

    /// Whether this agent created the container with this name.
    async fn is_own(&self, name: &str) -> bool {
        let own = self.recover().await.unwrap_or_default();
        let mut names = own.iter().map(|found| name_of(&found.container_id));
        names.any(|own| own.is_ok_and(|own| own == name))
    }

    pub(crate) async fn create(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
    ) -> Result<(), Error> {
        self.adapt_log_driver(&mut body).await;
        let options = CreateContainerOptions {
            name: Some(name.to_owned()),
            ..CreateContainerOptions::default()
        };
        let limit = self.timeouts().start;
        let created = self.call_within(limit, "create a container", async |client| {
            client.create_container(Some(options), body).await
        });
        // After a failure, clear the cached log drivers: the engine may have been replaced by one
        // with other drivers.
        let created = created
            .await
            .inspect_err(|_| *self.log_drivers().lock() = None);
        for warning in created?.warnings {
            // This warning is the same for all containers, and `Engine::info` already reports it.
            tracing::debug!("Docker container {name}: {warning}");
        }
        Ok(())
    }

    async fn run(&self, name: &str, sandbox: Sandbox) -> Result<Running, Error> {
        let output = Output::open(sandbox, false).await?;
        let pieces = attach(self, name).await?;
        let limit = self.timeouts().start;
        let started = self.call_within(limit, ACTION, async |client| {
            client.start_container(name, None).await
        });
        started.await?;
        self.observe(name, output, pieces).await
    }

    /// Inspects a container that has been started, and from then on tracks its output and its exit.
    async fn observe(
        &self,
        name: &str,
        output: Output,
        pieces: Option<Pieces>,
    ) -> Result<Running, Error> {
        let mut attempt = 1;
        let state = loop {
            match self.inspect(name).await {
                Err(error) if attempt < INSPECTIONS_MAX && !error.is_missing() => {
                    tracing::warn!("Docker container {name}: {error}");
                    attempt += 1;
                }
                result => break result?,
            }
        };
        Ok(Running::follow(
            self.clone(),
            name.to_owned(),
            state,
            output,
            pieces,
        ))
    }

    /// Takes over a container that [`Engine::recover`] has found, whether it still runs or not. Its
    /// output continues where the previous agent has left off.
    ///
    /// # Errors
    /// When the engine has no such container or does not respond. The container stays as it is.
    pub async fn resume(&self, container_id: &str, sandbox: Sandbox) -> Result<Running, Error> {
        let name = name_of(container_id).map_err(|reason| Error::Host {
            action: "resume a container",
            reason,
        })?;
        let output = Output::open(sandbox, true).await?;
        self.observe(&name, output, None).await
    }
}

/// Runs `work` on a thread that may wait for the disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tepui_spawn::spawn_blocking(work)
        .await
        .unwrap_or_else(|panic| {
            Err(Error::Host {
                action: ACTION,
                reason: panic.to_string(),
            })
        })
}
