//! Containers of Docker Engine for Tepui's agents: tasks whose container has `type: DOCKER`.
//!
//! [`Engine`] uses the engine's API at its socket. Nothing here depends on the engine's health for
//! longer than a time limit, and containers survive the agent's restarts.
//!
//! ```no_run
//! # async fn example(
//! #     task: &tepui_docker::Task<'_>,
//! # ) -> Result<(), Box<dyn std::error::Error>> {
//! use std::path::Path;
//! use std::time::Duration;
//! use tepui_docker::{Container, Engine, Logins, Rules, Sandbox};
//!
//! let engine = Engine::connect(Path::new("/var/run/docker.sock"), "agent-1");
//! println!("{:?}", engine.info().await?);
//! let container = Container::new(task, &Rules::default())?;
//! engine.pull(&container, &Logins::default()).done().await?;
//! let sandbox = Sandbox {
//!     directory: task.sandbox.to_owned(),
//!     record: "/var/lib/tepui/meta/docker/container-1".into(),
//!     rotated: None,
//! };
//! let running = engine.start(container, sandbox).await?;
//! running.stop(Duration::from_secs(5)).await?;
//! println!("{}", running.wait().await.message);
//! running.remove().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A restarted agent calls [`remove_pins`] and [`Engine::recover`], then [`Engine::resume`] for
//! each container of its records, and [`Engine::remove_orphans`] from time to time.
//!
//! The client library logs requests, and so the environment of tasks, at the level `debug` of its
//! target `bollard`.

mod container;
mod directories;
mod end;
mod engine;
mod error;
mod exec;
mod health;
mod info;
mod init;
mod login;
mod output;
mod pins;
mod podman;
mod process;
mod pull;
mod recovery;
mod running;
mod seed;
mod start;
mod statistics;
mod streams;
mod visit;
mod witness;
mod written;

pub use container::{Container, InvalidTask, Resources, Rules, SANDBOX, Task};
pub use end::End;
pub use engine::{Engine, Timeouts};
pub use error::Error;
pub use exec::{Executed, Program};
pub use health::Health;
pub use info::Info;
pub use init::{INIT_VARIABLE, is_process_1};
pub use login::{LoginError, Logins};
pub use output::{EndOfOutput, Sandbox};
pub use pins::remove_pins;
pub use pull::{LayerProgress, Progress, Pull, Step};
pub use recovery::ListedContainer;
pub use running::{Port, Running};
pub use streams::Streams;
pub use visit::{TerminalSize, Visit};
