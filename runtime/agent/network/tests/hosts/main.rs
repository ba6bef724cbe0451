//! Hosts and containers as network namespaces, with the real programs and CNI plugins.
//!
//! The tests need root. They change only the namespaces that they create.

mod bed;
mod faults;
mod measure;
mod namespace;
mod qemu;
mod traffic;
