//! Tests the format in which the scheduler stores jobs.

use super::*;
use crate::api::status::{State, UsedIds};
use crate::scheduler::leftovers::Unwanted;
use crate::scheduler::releases::JobOwner;
use tepui_core::message::handover::Adoption;
use tepui_core::wire;
use tepui_schema::Tracer;

#[test]
fn the_schema_only_grows() {
    let mut tracer = Tracer::default();
    tracer.trace::<Job>("job/");
    tracer.trace::<State>("state/");
    tracer.trace::<Record>("result/");
    tracer.trace::<Unwanted>("unwanted/");
    tracer.trace::<UsedIds>("deleted/");
    tracer.trace::<(u64, DefaultSize)>("settings");
    tracer.trace::<tepui_workload::Conventions>("earlier-conventions");
    tracer.trace::<tepui_workload::RequestResult<Done>>("request:");
    tracer.trace::<JobOwner>("owner/");
    tracer.trace::<Adoption>("adoption/");
    let schema = tracer.schema(Some(wire::VERSION));
    schema.pin(env!("CARGO_MANIFEST_DIR"));
}

/// The build of commit bfba5ef4 wrote these entries. Each line has a key and a hexadecimal value.
#[test]
fn open_runs_of_the_first_builds_continue() {
    let mut bench = Bench::new();
    for line in include_str!("early.txt").lines() {
        let (key, hex) = line.split_once(' ').unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let value = (0..hex.len()).step_by(2).map(byte).collect();
        bench.entries.insert(key.into(), value);
    }
    bench.move_clock(Time::ZERO + seconds(2));
    bench.jobs = restore(&bench.config, bench.now, &bench.entries);
    bench.subscribe("F");
    assert_eq!(bench.jobs.jobs().count(), 4);
    assert!(bench.status("queued").runs()[0].is_queued());
    for (job, is_counted, results) in [("plain", false, 2), ("spread", true, 1)] {
        let run = bench.status(job).runs()[0].clone();
        assert!(run.reached_agent && run.framework_id.is_none());
        assert_eq!(run.counted_agent.is_some(), is_counted);
        bench.update(&run.current().unwrap().task_id, TaskState::Finished);
        assert_eq!(bench.results(job), vec![(Outcome::Succeeded, 1); results]);
    }
    assert_eq!(bench.status("after").runs().len(), 1);
    bench.fail_over(0);
}
