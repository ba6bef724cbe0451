//! Tests of the queue alone. [`World`] plays its host, the store, the master and the clock.

mod arrays;
mod faults;
mod gangs;
mod order;
mod random;
mod reference;
mod requests;
mod world;

use crate::*;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;
use tepui_core::model::{CommandInfo, TaskState};
use tepui_core::resources::Scalar;
use world::World;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// One task with `cpus`, and a time limit in seconds.
fn work(owner: &str, cpus: u32, limit: Option<u64>) -> Submission {
    let mut template = Template::default();
    template.spec.command = CommandInfo::shell("true");
    template.spec.time_limit = limit.map(seconds);
    template.needs.cpus = Scalar::from_units(cpus);
    template.needs.mem = Scalar::from_units(1);
    Submission::new("work", owner, template)
}

fn array(owner: &str, indices: &str) -> Submission {
    Submission {
        array: Some(indices.parse().unwrap()),
        ..work(owner, 1, None)
    }
}

fn gang(owner: &str, hosts: u32, limit: Option<u64>) -> Submission {
    Submission {
        hosts,
        ..work(owner, 1, limit)
    }
}

#[test]
fn the_schema_only_grows() {
    let mut tracer = tepui_schema::Tracer::default();
    tracer.trace::<SubmissionId>("queue/next");
    tracer.trace::<super::entry::Accepted>("queue/submission/");
    tracer.trace::<super::entry::Progress>("queue/progress/");
    tracer.trace::<super::entry::Member>("queue/member/");
    tracer.trace::<super::cluster::Task>("queue/task/");
    tracer.trace::<super::users::Usage>("queue/user/");
    tracer.trace::<tepui_core::time::Wall>("queue/skipped");
    let schema = tracer.schema(Some(tepui_core::wire::VERSION));
    schema.pin(env!("CARGO_MANIFEST_DIR"));
}
