//! The frameworks: how schedulers subscribe, what they call, and how frameworks end.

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
