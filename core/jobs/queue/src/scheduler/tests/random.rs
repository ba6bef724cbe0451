//! Random requests, task ends and changes of leader.

use super::*;
use alloc::collections::BTreeMap;
use proptest::prelude::*;
use tepui_core::model::Reason;

#[derive(Clone, Debug)]
enum Action {
    Submit(Arc<Submission>),
    End(usize, TaskState),
    Preempt(usize),
    Cancel(SubmissionId),
    Retry(SubmissionId),
    ObeyKills,
    FailOver,
    Wait(u64),
}

prop_compose! {
    fn submission()(
        owner in prop::sample::select(vec!["ann", "bob"]),
        // Nothing has 4 CPUs.
        cpus in 1..=4_u32,
        limit in prop::option::of(1..100_u64),
        members in 1..5_u32,
        running_max in prop::option::of(1..3_u32),
        hosts in 1..=3_u32,
        retries in 0..2_u32,
    ) -> Arc<Submission> {
        let array = Some(Indices::range(1, members));
        Arc::new(Submission { array, running_max, hosts, retries, ..work(owner, cpus, limit) })
    }
}

fn action() -> impl Strategy<Value = Action> {
    use TaskState::{Dropped, Failed, Finished, Unreachable};
    let state = prop::sample::select(vec![Finished, Finished, Failed, Dropped, Unreachable]);
    prop_oneof![
        3 => submission().prop_map(Action::Submit),
        6 => (0..9_usize, state).prop_map(|(task, state)| Action::End(task, state)),
        1 => (0..9_usize).prop_map(Action::Preempt),
        1 => (1..10_u64).prop_map(Action::Cancel),
        1 => (1..10_u64).prop_map(Action::Retry),
        2 => Just(Action::ObeyKills),
        1 => Just(Action::FailOver),
        2 => (0..30_u64).prop_map(Action::Wait),
    ]
}

/// What the outputs say about each member.
#[derive(Default)]
struct Ledger {
    failures: BTreeMap<(SubmissionId, u32), u32>,
    results: BTreeMap<(SubmissionId, u32), MemberState>,
}

impl Ledger {
    fn read(&mut self, world: &mut World) {
        for output in core::mem::take(&mut world.outputs) {
            match output {
                Output::Launched { id, index, .. } => {
                    assert_eq!(self.results.get(&(id, index)), None, "{id}.{index}");
                }
                Output::Ended {
                    id,
                    index,
                    how,
                    state,
                    ..
                } => {
                    let failures = self.failures.entry((id, index)).or_default();
                    if how.uses_retry() {
                        *failures += 1;
                    }
                    let retries = world.queue.summary(id).unwrap().submission.retries;
                    assert!(state != MemberState::Failed || *failures > retries);
                    if state != MemberState::Waiting {
                        assert_eq!(self.results.insert((id, index), state), None);
                    }
                }
                Output::Submitted { .. } | Output::Finished { .. } => {}
            }
        }
    }

    fn retry(&mut self, id: SubmissionId) {
        self.results
            .retain(|(own, _), state| *own != id || *state == MemberState::Succeeded);
    }
}

fn perform(action: Action, world: &mut World, ledger: &mut Ledger) {
    let pick = |number: usize| world.tasks.keys().cycle().nth(number).cloned();
    match action {
        Action::Submit(submission) => drop(world.request(Request::Submit(submission))),
        Action::End(number, state) => {
            if let Some(task_id) = pick(number) {
                world.end(&task_id, state);
            }
        }
        Action::Preempt(number) => {
            if let Some(task_id) = pick(number) {
                let reason = Some(Reason::ContainerPreempted);
                world.report(&task_id, TaskState::Killed, reason);
            }
        }
        Action::Cancel(id) => drop(world.request(Request::Cancel(id))),
        Action::Retry(id) => {
            if world.request(Request::Retry(id)).is_ok() {
                ledger.retry(id);
            }
        }
        Action::ObeyKills => world.obey_kills(),
        Action::FailOver => world.fail_over(),
        Action::Wait(count) => world.wait(seconds(count)),
    }
    ledger.read(world);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_member_that_can_fit_gets_one_result(actions in prop::collection::vec(action(), 0..80)) {
        let mut world = World::new(&[3, 2, 2]);
        let mut ledger = Ledger::default();
        for action in actions {
            perform(action, &mut world, &mut ledger);
        }
        world.wait(seconds(10));
        while let Some(id) = world.running().first() {
            world.finish(*id);
            world.wait(seconds(10));
            ledger.read(&mut world);
        }
        for summary in world.queue.summaries() {
            let submission = &summary.submission;
            let cpus_max = if submission.hosts == 1 { 3 } else { 2 };
            let can_fit = submission.template.needs.cpus <= Scalar::from_units(cpus_max);
            prop_assert!(summary.counts.is_finished() || (summary.never_fits && !can_fit));
            for member in world.queue.members(summary.id, 0) {
                let result = ledger.results.get(&(summary.id, member.index)).copied();
                let has_no_end =
                    matches!(member.state, MemberState::Waiting | MemberState::Cancelled);
                prop_assert!(result == Some(member.state) || (result.is_none() && has_no_end));
                let in_state = world.queue.indices(summary.id, member.state);
                prop_assert!(in_state.contains(member.index));
            }
        }
    }
}
