//! The invariants of the agent's state machine. They must hold after every input that it handles.

use super::executor_run::ExecutorState;
use super::live_tasks::LiveTasks;
use super::node::{AgentNode, Stage, Timer};
use super::updates::PENDING_MAX;
use crate::invariant::{Cost, Invariant};
use alloc::format;
use alloc::string::{String, ToString};

/// The invariants that the agent's state must always satisfy.
pub const INVARIANTS: &[Invariant<AgentNode>] = &[
    Invariant {
        id: "agent.updates-only-to-a-leader",
        why: "Status updates are sent only while the agent is registered with a leader.",
        cost: Cost::Constant,
        holds: |agent| {
            let idle = agent.registration.registered().is_none();
            if idle && !agent.flights.is_empty() {
                return Err(format!("{} updates in flight", agent.flights.len()));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.reports-only-when-recovered",
        why: "After a restart, the agent registers only after it has determined which tasks \
              survived.",
        cost: Cost::Constant,
        holds: |agent| {
            let early = matches!(agent.stage, Stage::Starting | Stage::Recovering);
            if early && agent.timers.at(&Timer::Registration).is_some() {
                return Err(String::from("looks for a master before it has recovered"));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.only-the-head-in-flight",
        why: "Only the oldest unacknowledged update of a task is in flight, so updates arrive in \
              order, and an acknowledged update is never sent again.",
        cost: Cost::Linear,
        holds: |agent| {
            for ((framework_id, task_id), (update_id, _)) in &agent.flights {
                let task = agent.checkpoint.task(framework_id, task_id);
                let head = task.and_then(|task| task.updates.head()?.update_id);
                if head != Some(*update_id) {
                    return Err(format!(
                        "{framework_id}/{task_id}: {update_id} is not the head"
                    ));
                }
            }
            if agent.registration.registered().is_some() {
                for (framework_id, task_id, task) in agent.checkpoint.tasks() {
                    let key = (framework_id.clone(), task_id.clone());
                    let timer = Timer::Update(key.0.clone(), key.1.clone());
                    if task.updates.head().is_some()
                        && (!agent.flights.contains_key(&key) || agent.timers.at(&timer).is_none())
                    {
                        return Err(format!(
                            "{framework_id}/{task_id}: the oldest unacknowledged update is not in \
                             flight"
                        ));
                    }
                }
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.terminal-is-final",
        why: "A task has at most one terminal update, and it is the last one.",
        cost: Cost::Linear,
        holds: |agent| {
            for (framework_id, task_id, task) in agent.checkpoint.tasks() {
                let updates = &task.updates;
                let terminal = updates.pending().filter(|s| s.state.is_terminal()).count();
                let last = updates.pending().next_back().map(|s| s.state);
                let latest = updates.latest();
                let wrong = terminal > usize::from(latest.is_terminal())
                    || last.is_some_and(|last| last != latest)
                    || updates.pending().count() > PENDING_MAX + 1;
                if wrong {
                    return Err(format!("{framework_id}/{task_id}: {updates:?}"));
                }
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.live-task-has-its-executor",
        why: "Every task that has not ended has an executor, which runs exactly once.",
        cost: Cost::Linear,
        holds: |agent| {
            if matches!(agent.stage, Stage::Starting | Stage::Ended) {
                return Ok(());
            }
            for (framework_id, task_id, task) in agent.checkpoint.tasks() {
                let launched = task.launched.as_ref();
                let executor =
                    launched.and_then(|l| agent.checkpoint.executor(framework_id, &l.executor_id));
                if task.is_live() && executor.is_none() {
                    return Err(format!("nothing runs {framework_id}/{task_id}"));
                }
            }
            for (framework_id, executor_id, executor) in agent.checkpoint.executors() {
                let run = agent.runs.get(&executor.container_id);
                let ours = run.is_some_and(|run| {
                    run.framework_id == *framework_id && run.executor_id == *executor_id
                });
                if !ours {
                    return Err(format!("{framework_id}/{executor_id} has no run"));
                }
            }
            let records = agent.checkpoint.executors().count();
            if records != agent.runs.len() {
                return Err(format!("{} runs of {records} executors", agent.runs.len()));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.live-tasks-are-indexed",
        why: "The index of live tasks by executor agrees with the records of the tasks.",
        cost: Cost::Linear,
        holds: |agent| match &agent.live_tasks {
            Some(index) if *index != LiveTasks::build(&agent.checkpoint) => {
                Err(format!("{index:?}"))
            }
            _ => Ok(()),
        },
    },
    Invariant {
        id: "agent.executor-connections-are-mutual",
        why: "Every executor has at most one connection, and every connection belongs to one \
              executor.",
        cost: Cost::Linear,
        holds: |agent| {
            for (peer, container_id) in &agent.executor_peers {
                let run = agent.runs.get(container_id);
                if run.and_then(|run| run.peer) != Some(*peer) {
                    return Err(format!("{peer:?} is not {container_id}'s"));
                }
            }
            let connected = agent.runs.values().filter(|run| run.peer.is_some()).count();
            if connected != agent.executor_peers.len() {
                return Err(format!("{connected} executors are marked as connected"));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.ends-are-timed",
        why: "The registration and the shutdown of every executor have a timeout.",
        cost: Cost::Linear,
        holds: |agent| {
            for (container_id, run) in &agent.runs {
                let timer = Timer::Executor(container_id.clone());
                let timed = matches!(
                    run.state,
                    ExecutorState::Registering | ExecutorState::Terminating
                );
                if timed && agent.timers.at(&timer).is_none() {
                    return Err(format!("{container_id} has no timeout"));
                }
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.torn-down-has-no-tasks",
        why: "After a framework is torn down, the agent keeps only its executors that are still \
              shutting down.",
        cost: Cost::Linear,
        holds: |agent| {
            for (framework_id, framework) in &agent.checkpoint.frameworks {
                if framework.torn_down && !framework.tasks.is_empty() {
                    return Err(format!("{framework_id} still has tasks"));
                }
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.used-within-total",
        why: "Running tasks and executors use no more than the agent's total. Revocable resources \
              are not counted: they are an estimate, which changes.",
        cost: Cost::Linear,
        holds: |agent| {
            if matches!(agent.stage, Stage::Starting | Stage::Ended) {
                return Ok(());
            }
            let used = agent
                .used()
                .map_err(|error| error.to_string())?
                .filter(|item| !item.kind.revocable);
            if !agent.total.contains_single(&used) {
                return Err(format!("{used} of {}", agent.total));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.operations-keep-quantities",
        why: "An agent's resources equal those in its flags with the stored reservations and \
              volumes applied. These never change the total amounts.",
        cost: Cost::Linear,
        holds: |agent| {
            if matches!(agent.stage, Stage::Starting | Stage::Ended) {
                return Ok(());
            }
            let base = agent.info.resources.unallocated();
            let remade = base
                .with_stored_changes(&agent.checkpoint.kept)
                .map_err(|error| error.to_string())?;
            if remade != agent.total || remade.quantities() != base.quantities() {
                return Err(format!("{} of {base}, remembered as {remade}", agent.total));
            }
            Ok(())
        },
    },
    Invariant {
        id: "agent.outcomes-are-told",
        why: "While the agent is registered, every operation's outcome is sent, and repeated \
              until it is acknowledged.",
        cost: Cost::Linear,
        holds: |agent| {
            let registered = agent.registration.registered().is_some();
            if !registered && !agent.operation_flights.is_empty() {
                return Err(String::from(
                    "outcomes are in flight although the agent is not registered",
                ));
            }
            for uuid in agent.checkpoint.operations.keys() {
                let timed = agent.timers.at(&Timer::Operation(*uuid)).is_some();
                if registered && !(timed && agent.operation_flights.contains_key(uuid)) {
                    return Err(format!("the outcome of {uuid} is not in flight"));
                }
            }
            Ok(())
        },
    },
];
