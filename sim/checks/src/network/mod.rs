//! Simulates the cluster network, published domains and a CA around the app scheduler.
//!
//! Other logics use the cheap model in [`tepui_sim_workloads::network`]. The logic `network` has a
//! full model instead, in which each host runs the agent's machines, and checks these invariants:
//!
//! | invariant | checked |
//! |---|---|
//! | `kills-wait-for-hosts` | at each kill: no host that keeps up still routes to the instance |
//! | `only-ready-instances-get-connections` | at each update of a host's view |
//! | `zones-are-separate` | at each update of a host's view, against `allowFrom` |
//! | `views-converge` | at each update, against the kernel at each confirmation, and at the end |
//! | `changes-are-announced` | when a poll times out, in runs without faults |
//! | `addresses-are-stable` | after each step of the leader |
//! | `domains-have-one-owner` | after each step of the leader |
//! | `orders-are-checked` | at each order: the domain is published, and has passed the self-check |
//! | `orders-are-needed` | at each order: the domain has no certificate, or that is due |
//! | `orders-back-off` | at each order or self-check after a failure, and each urgent renewal |
//! | `retry-after-is-respected` | at each request to the CA |
//! | `orders-complete` | when an order ends: only a failure that lasts keeps it from its secret |
//! | `order-failures-are-reported` | when an order fails, and while a self-check does |
//! | `orders-are-bounded` | all the time: their number and their duration |
//! | `orders-are-timely` | every second: orders, retries and renewals start by their deadline |
//! | `accounts-are-kept` | when ACME is enabled: the account and the settings are kept or stored |
//! | `a-new-leader-continues` | at random moments: a restored scheduler has the same state |
//!
//! `hosts/invariants.rs` lists those about a single host.
//!
//! After all faults are healed, every host must route each app to exactly its running instances,
//! and each automatic domain must get a certificate of the current CA.

mod acme;
pub(crate) mod ca;
mod checks;
mod hosts;
mod orders;
mod requests;
mod users;

pub(crate) use requests::{draw_acme, draw_routing, pick};
pub(crate) use users::NetworkUsers;

type Context<'a> = tepui_sim::replicated::Context<'a, tepui_apps::Services>;
