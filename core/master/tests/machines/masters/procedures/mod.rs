//! Drains, rebalances and removals of hosts, with scripted agents and a scripted app scheduler.

mod bench;
mod drains;
mod handovers;
mod mounts;
mod others;
