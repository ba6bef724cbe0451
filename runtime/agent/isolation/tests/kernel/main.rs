//! Tests cgroups and networks against the real kernel.

mod cgroup;
mod network;
