//! Drains, rebalances and removals of hosts, with scripted agents and a scripted app scheduler.

mod bench;
mod drains;
mod mounts;
mod others;
