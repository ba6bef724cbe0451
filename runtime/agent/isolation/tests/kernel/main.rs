//! Cgroups and networks, with the real kernel.

mod cgroup;
mod network;
