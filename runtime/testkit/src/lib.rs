//! Faults on real processes: starts masters, agents and schedulers, and kills, pauses, cuts off and
//! damages them, and checks that they keep their guarantees.
//!
//! It drives the binary from outside, through its flags, its ports and its files, and shares no
//! code with it.
//!
//! - [`support`]: what a test needs: the binary, a directory, a cluster, a framework, and skips.
//! - [`cluster`]: a cluster for measurements and long runs, which reports failures as errors.
//! - [`node`]: the processes of both kinds of clusters.
//! - [`hosts`]: identities for the nodes of a secure cluster.
//! - [`network`]: a namespace for each node, so that packets can be dropped silently.
//! - [`ports`]: ports that stay free until a process listens.
//! - [`disk`]: older copies, damage, full disks.
//! - [`ledger`]: what a scheduler did and received, and what is wrong with its tasks.
//! - [`writes`]: writes to the registry, and whether every acknowledged one survives.
//! - [`left`]: what processes use, and what is left behind.
//! - [`contain`]: makes sure that no process outlives a program.
//! - [`docker`]: a Docker Engine that can be killed.
//! - [`systemd`]: a host with a real systemd.
//! - [`framework`]: a small framework in JSON.
//! - [`registry`]: a registry for container images, and images for it.
//! - [`http`], [`client`], [`identity`]: HTTP requests to nodes, wherever they run.
//! - [`soak`]: random faults of all kinds for a given time, from one seed.
//! - [`containers`]: many containers of all kinds, and random kills of all that belongs to them.
//!
//! # Example
//!
//! The leader is cut off from all other nodes, and the other masters elect a new one:
//!
//! ```no_run
//! use std::time::Duration;
//! use tepui_testkit::cluster::{Cluster, Plan};
//!
//! # async fn example(binary: std::path::PathBuf, directory: std::path::PathBuf) {
//! let timeout = Duration::from_secs(60);
//! let mut cluster = Cluster::start_apart(Plan {
//!     binary, // env!("CARGO_BIN_EXE_tepui") in tests of the runtime
//!     directory, // work directories, and a log for each node
//!     masters: 3,
//!     agents: 1,
//!     resources: String::from("cpus:4;mem:1024;disk:1024"),
//!     master_flags: Vec::new(),
//!     agent_flags: Vec::new(),
//!     secure: None,
//! })
//! .unwrap();
//! let (old, _) = cluster.wait_for_leader(timeout).await.unwrap();
//! let around = cluster.around(old);
//! cluster.network().unwrap().cut(&around).unwrap();
//! let (new, _) = cluster.wait_for_leader_but(&[old], timeout).await.unwrap();
//! cluster.wait_for_agents(new, timeout).await.unwrap();
//! # }
//! ```

pub mod containers;
pub mod disk;
pub mod docker;
pub mod left;
pub mod random;
pub mod registry;
pub mod soak;
pub mod support;
pub mod systemd;
pub mod writes;

pub use tepui_harness::{
    client, cluster, contain, framework, hosts, http, identity, ledger, network, node, ports,
};
