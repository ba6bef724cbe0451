use super::placement::Census;
use super::{Service, Timer};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::invariant::{Cost, Invariant};
use tepui_core::model::TaskState;

/// The invariants of a service.
pub(super) const INVARIANTS: &[Invariant<Service>] = &[
    Invariant {
        id: "service.instances-are-the-wanted",
        why: "there are exactly as many instances as requested, each with at most one task",
        cost: Cost::Constant,
        holds: |service| {
            let have = service.instances.len();
            let wanted = service.wanted;
            let highest = service.instances.last_key_value();
            let fits = highest.is_none_or(|(number, _)| *number < wanted);
            if have == wanted as usize && fits {
                return Ok(());
            }
            Err(format!("{have} instances, {wanted} wanted"))
        },
    },
    Invariant {
        id: "service.task-id-never-reused",
        why: "every task has its own serial number, which is never used again",
        cost: Cost::Linear,
        holds: serials_are_unique,
    },
    Invariant {
        id: "service.no-instance-forgotten",
        why: "an instance without a task waits for an offer or for its backoff",
        cost: Cost::Linear,
        holds: nobody_is_forgotten,
    },
    Invariant {
        id: "service.running-counted",
        why: "the counters by which instances are spread equal a recount",
        cost: Cost::Linear,
        holds: counts_are_right,
    },
    Invariant {
        id: "service.unwanted-tasks-are-killed",
        why: "kills of unwanted tasks are repeated until the tasks end",
        cost: Cost::Linear,
        holds: |service| service.unwanted.check(),
    },
];

fn serials_are_unique(service: &Service) -> Result<(), String> {
    let mut tasks = Vec::new();
    for (number, instance) in &service.instances {
        if let Some(run) = &instance.run {
            tasks.push((run.serial, u64::from(*number)));
        }
    }
    for id in service.unwanted.ids() {
        if let Some((number, serial)) = service.config.task.parse(id) {
            tasks.push((serial, number));
        }
    }
    tasks.sort_unstable();
    tasks.dedup();
    let mut previous = None;
    for (serial, _) in tasks {
        if serial > service.serial {
            return Err(format!("serial {serial} was never given out"));
        }
        if previous.replace(serial) == Some(serial) {
            return Err(format!("serial {serial} was given out twice"));
        }
    }
    Ok(())
}

fn nobody_is_forgotten(service: &Service) -> Result<(), String> {
    for (number, instance) in &service.instances {
        let waits = service.waiting.contains(number);
        let delayed = service.timers.at(&Timer::Start(*number)).is_some();
        let ways = u32::from(instance.run.is_some()) + u32::from(waits) + u32::from(delayed);
        if ways != 1 {
            return Err(format!("instance {number} is in {ways} places"));
        }
    }
    let beyond = service.waiting.range(service.wanted..).next();
    match beyond {
        Some(number) => Err(format!("instance {number} waits but is not wanted")),
        None => Ok(()),
    }
}

fn counts_are_right(service: &Service) -> Result<(), String> {
    let mut census = Census::default();
    let mut running = 0;
    for run in service.instances.values().filter_map(|i| i.run.as_ref()) {
        census.add(&run.agent_id, &run.group);
        running += u32::from(run.state == TaskState::Running);
    }
    if running != service.running || census != service.census {
        return Err(format!(
            "{running} run, {} counted; {census:?} against {:?}",
            service.running, service.census
        ));
    }
    Ok(())
}
