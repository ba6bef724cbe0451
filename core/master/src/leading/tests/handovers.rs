//! Tests whose handovers and results the leader passes on.

use super::harness::*;
use super::stolen::secure;
use crate::leading::Config;
use crate::leading::handovers::Handovers;
use crate::registry::{Operation, SchedulerChange, Term};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use tepui_core::access::{Mode, Rights};
use tepui_core::message::handover::{Adoption, HandedJob, JobHandover};
use tepui_core::message::replicated::{Part, Transaction, Value};
use tepui_core::model::HostServices;
use tepui_core::wire;

const APPS: &str = HostServices::SCHEDULER;
const JOBS: &str = "cron/chronos";

fn store(harness: &mut Harness, scheduler: &str, key: String, value: Vec<u8>) {
    let records = harness.registry.schedulers();
    let term = records.get(scheduler).map_or(0, |own| own.term().number) + 1;
    let elect = SchedulerChange::Elect(Term {
        number: term,
        instance: 1,
        address: "instance".into(),
        framework_id: framework_id(&scheduler.replace('/', "-")),
    });
    let writes = vec![(key, Some(Value(value.into())))];
    let write = SchedulerChange::Write(Part {
        term,
        number: 1,
        bytes: wire::encode(&Transaction { writes }).into(),
        is_last: true,
    });
    for change in [elect, write] {
        let name = scheduler.into();
        let operation = Operation::ChangeScheduler { name, change };
        operation.apply(&mut harness.registry).unwrap();
    }
}

/// Stores a handover of 200 KiB. Later ones have lower keys.
fn publish(harness: &mut Harness, scheduler: &str, id: u64) {
    let handover = JobHandover {
        id,
        project: format!("/p{}", 99 - id),
        number: 1,
        scheduler: JOBS.into(),
        author: String::new(),
        rights: Rights::all(),
        is_complete: true,
        jobs: vec![HandedJob {
            definition: Value(vec![0; 200 << 10].into()),
            digest: None,
        }],
    };
    let key = format!("{}{}", JobHandover::KEY_PREFIX, handover.project);
    store(harness, scheduler, key, wire::encode(&handover));
}

fn adopt(harness: &mut Harness, scheduler: &str, id: u64) {
    let adoption = wire::encode(&Adoption { id, refusal: None });
    store(harness, scheduler, Adoption::key(id), adoption);
}

#[test]
fn only_the_app_scheduler_hands_over_and_only_the_named_scheduler_answers() {
    let mut harness = Harness::new(&Config::of_mesos());
    secure(&mut harness, Mode::Secure);
    publish(&mut harness, "service/team", 0);
    (1..=8).for_each(|id| publish(&mut harness, APPS, id));
    adopt(&mut harness, JOBS, 1);
    adopt(&mut harness, "cron/team", 2);

    let mut handovers = Handovers::default();
    assert!(handovers.follow(&harness.registry));
    let waiting = handovers.waiting_for(JOBS);
    let ids = Vec::from_iter(waiting.iter().map(|one| one.id));
    assert_eq!(ids, [2, 3, 4, 5, 6, 7], "the oldest, up to the size limit");
    assert_eq!(handovers.waiting_for("cron/team"), []);
    let id = 1;
    assert_eq!(
        handovers.results_for(APPS),
        [Adoption { id, refusal: None }]
    );
    assert_eq!(handovers.results_for("service/team"), []);
}
