//! Containers: their sandboxes, their processes, and the reliable end of all that belongs to them.
//!
//! - `launch` and `table` manage the containers of executors, `own` those of tasks whose executor
//!   is part of the agent, and [`nested`] those within others. `prepare` makes their sandboxes.
//! - `start` starts one container, whatever kind it is, and `end` waits for its end. [`within`]
//!   runs programs in it.
//! - `describe` collects what a container consists of: from [`isolation`] and `privileges` what all
//!   have in common, from `recipe` and `mounts` what its description asks for, from [`roots`] its
//!   image, and from [`networks`] its networks.
//! - [`claims`] refuses what this agent cannot do; [`disk`] deletes old sandboxes and images.
//!   [`oversubscription`] lends what containers do not use.
//! - In a secure cluster, `privacy` hides the files of others from a container, and executors are
//!   identified by a [`token`] or by `recognize`. [`ownership`] decides whom containers belong to.
//! - [`output`] rotates what containers write.
//! - [`run_dir`] and [`pid_file`] store what a restarted agent needs, and `recover` reads it.
//! - [`tree`] and [`sweeper`] end all processes of a container, [`watchdog`] those of an agent that
//!   is gone.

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
pub mod gpus;
pub mod host_paths;
pub mod isolation;
pub mod kind;
pub mod launch;
pub mod libmesos;
mod mounts;
pub mod name_servers;
pub mod nested;
pub mod networks;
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
