//! Containers: their sandboxes, their processes, and their cleanup.
//!
//! - `launch` and `table` manage the containers of executors. `own` manages those of tasks whose
//!   executor is built into the agent, and [`nested`] manages nested containers. `prepare` creates
//!   their sandboxes.
//! - `start` starts a container of any kind, and `end` waits for it to exit. [`within`] runs
//!   additional programs in a container.
//! - `describe` builds a container's spec. [`isolation`] and `privileges` add the common settings,
//!   `recipe`, `mounts` and `named_mounts` what the task requests, [`roots`] the image, and
//!   [`networks`] the networks. `gang` provides the program for jobs on several hosts.
//! - [`claims`] rejects features that this agent lacks. [`disk`] deletes old sandboxes and images.
//!   [`oversubscription`] offers unused resources as revocable.
//! - In a secure cluster, `privacy` hides other tasks' files from a container, and executors are
//!   identified by a [`token`] or by `recognize`. [`ownership`] determines who owns a container.
//! - [`output`] rotates stdout and stderr.
//! - [`run_dir`], [`pid_file`] and `tombstone` store what a restarted agent needs. `recover` finds
//!   its containers.
//! - [`tree`] and [`sweeper`] kill all processes of a container. [`watchdog`] kills the containers
//!   of an agent that has died.

pub mod claims;
pub(crate) mod cluster_secrets;
pub mod common;
pub mod describe;
pub mod devices;
mod directory;
pub mod disk;
pub mod docker;
mod end;
pub mod environment;
pub mod fetcher;
mod gang;
pub mod gpus;
pub mod host_paths;
pub mod isolation;
pub mod kind;
pub mod launch;
pub mod libmesos;
mod locate;
pub mod metadata;
mod mounts;
pub mod name_servers;
mod named_mounts;
pub mod nested;
pub mod networks;
mod options;
pub mod output;
pub mod oversubscription;
pub mod own;
pub mod ownership;
pub mod pid_file;
pub(crate) mod plain_directory;
mod prepare;
mod pressure;
mod privacy;
mod privileges;
pub mod proc_fs;
pub mod reaper;
mod recipe;
mod recognize;
mod record;
pub mod recover;
pub mod registry;
pub mod roots;
pub mod run_dir;
pub mod sandbox;
mod sealed;
pub mod secrets;
pub mod session;
pub mod settings;
pub mod share;
mod start;
pub mod statistics;
pub mod stop;
pub mod sweeper;
mod table;
mod terminals;
pub mod token;
pub(crate) mod tombstone;
pub mod tree;
pub mod update;
pub mod usage;
pub mod user;
pub mod version_1;
pub mod volumes;
pub mod watchdog;
pub mod within;

pub use end::Ended;
pub use launch::Containers;
pub use reaper::Reaper;
