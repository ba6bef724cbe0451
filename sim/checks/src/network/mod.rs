//! Simulates the cluster network, published domains and a CA around the app scheduler.
//!
//! Other logics use the cheap model in [`tepui_sim_workloads::network`]. The logic `network` has a
//! full model instead, in which each host keeps its own view, and checks these invariants:
//!
//! | invariant | checked |
//! |---|---|
//! | `kills-wait-for-hosts` | at each kill: no host that keeps up still routes to the instance |
//! | `only-ready-instances-get-connections` | at each update of a host's view |
//! | `zones-are-separate` | at each update of a host's view, against `allowFrom` |
//! | `views-converge` | at each update of a host's view, and at the end |
//! | `changes-are-announced` | when a poll times out, in runs without faults |
//! | `addresses-are-stable` | after each step of the leader |
//! | `domains-have-one-owner` | after each step of the leader |
//! | `orders-back-off` | at each order that reaches the CA |
//! | `a-new-leader-continues` | at random moments: a restored scheduler has the same state |
//!
//! After all faults are healed, every host must route each app to exactly its running instances,
//! and each automatic domain must get a certificate.

mod ca;
mod checks;
mod hosts;
mod requests;
mod users;

pub(crate) use requests::{draw_acme, draw_routing};
pub(crate) use users::NetworkUsers;

type Context<'a> = tepui_sim::replicated::Context<'a, tepui_services::Services>;
