//! Cgroups: what they limit, what they report, and that they end everything.
//!
//! The cases run on this host as it is, then without some of its hierarchies, and then under a
//! kernel that has only version 2. They need root, and are skipped without it.

mod cases;
mod enclosed;
mod hosts;
mod uml;
