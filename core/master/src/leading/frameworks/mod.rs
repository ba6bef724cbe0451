//! Frameworks: subscription, scheduler calls and removal.

mod absence;
mod calls;
mod changes;
mod framework;
mod owners;
mod records;
mod rights;
mod subscription;
mod teardown;
mod validation;
mod wants;

pub(super) use changes::Asker;
pub(super) use framework::{EndedFramework, Framework};
pub(super) use records::Frameworks;
