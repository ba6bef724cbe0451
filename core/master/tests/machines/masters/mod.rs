//! Several masters that are elected, killed, cut off and restarted, with agents and schedulers that
//! follow a script.

mod allocation;
mod cluster;
mod handover;
mod leadership;
mod procedures;
mod registry;
mod replicated;
mod script;
