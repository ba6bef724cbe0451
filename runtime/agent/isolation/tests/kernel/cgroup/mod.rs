//! Tests that cgroups apply limits, report usage, and kill all processes.
//!
//! The cases run on the unmodified host, then with some of its hierarchies unmounted, and then
//! under a kernel that has only cgroup v2. They need root, and are skipped without it.

mod cases;
mod enclosed;
mod hosts;
mod uml;
