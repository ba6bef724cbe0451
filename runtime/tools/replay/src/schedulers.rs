//! How the schedulers of apps and jobs are replayed, and how their states are described.

use crate::copy::Part;
use crate::nodes::{Query, Replayed};
use crate::observe::{self, Observed};
use tepui_apps::{Output, PathId, Request, Services};
use tepui_core::message::replicated::ToInstance;
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::scheduler::replicated::{Effect, Input, Replicated, ReplicatedNode};
use tepui_core::time::Now;
use tepui_core::words::counted;
use tepui_jobs::Jobs;
use tepui_queue::MemberState;
use tepui_snapshot::Recorded;

fn is_routine<R>(input: &Input<R>) -> bool {
    match input {
        Input::FromMaster { message, .. } => match message {
            ToScheduler::Replicated(message) => matches!(**message, ToInstance::Pong { .. }),
            message => matches!(message, ToScheduler::Alive { .. }),
        },
        input => matches!(input, Input::Tick | Input::Barrier { .. }),
    }
}

fn standing<L: Replicated>(node: &ReplicatedNode<L>) -> Vec<String> {
    vec![match (
        node.term().filter(|_| node.logic().is_some()),
        node.leader(),
    ) {
        (Some(term), _) => format!("leads in term {term}"),
        (None, Some(leader)) => format!("stands by for {leader}"),
        (None, None) => String::from("has no leader"),
    }]
}

fn part<L: Replicated + Clone>(
    node: &ReplicatedNode<L>,
    recorded: fn(Box<L>) -> Recorded,
) -> Option<Part> {
    let state = recorded(Box::new(node.logic()?.clone()));
    Some(Part::Scheduler(
        node.framework_id()?.clone(),
        node.term()?,
        state,
    ))
}

impl Replayed for ReplicatedNode<Services> {
    type Marker = ();

    fn part(&self) -> Option<Part> {
        part(self, Recorded::Apps)
    }

    fn is_routine(input: &Input<Request>) -> bool {
        is_routine(input)
    }

    fn observe(&self, at: i64, effects: &[Self::Effect], into: &mut Observed) {
        for effect in effects {
            if let Effect::Output(Output::Event(_, event)) = effect {
                into.add(at, observe::of_services(self.logic(), event));
            }
        }
        if let Some(services) = self.logic() {
            into.count_serving(at, services);
        }
    }

    fn describe(&self, now: Now, query: &Query) -> Vec<String> {
        let mut lines = standing(self);
        let Some(services) = self.logic() else {
            return lines;
        };
        for view in services.apps(&PathId::root()) {
            let app = &view.definition.app;
            let running = view.counts.running;
            lines.push(format!(
                "app {}: {running} of {} run",
                app.id, app.instances
            ));
            lines.extend(
                services
                    .why(now, &app.id)
                    .map(|why| format!("  why: {why}")),
            );
            for task in view
                .tasks
                .values()
                .filter(|task| query.lists(task.id.as_str()))
            {
                let id = &task.id;
                let host = &task.agent.hostname;
                lines.push(format!("  task {id} on {host}: {}", task.reported));
            }
        }
        lines
    }
}

impl Replayed for ReplicatedNode<Jobs> {
    type Marker = ();

    fn part(&self) -> Option<Part> {
        part(self, Recorded::Jobs)
    }

    fn is_routine(input: &Self::Input) -> bool {
        is_routine(input)
    }

    fn observe(&self, at: i64, effects: &[Self::Effect], into: &mut Observed) {
        for effect in effects {
            if let Effect::Output(output) = effect {
                into.add(at, observe::of_jobs(output));
            }
        }
    }

    fn describe(&self, _: Now, _: &Query) -> Vec<String> {
        let mut lines = standing(self);
        let Some(jobs) = self.logic() else {
            return lines;
        };
        for status in jobs.jobs() {
            let name = &status.job().name;
            let runs = counted(&status.runs().len(), "open run");
            lines.push(format!("job {name}: {runs}"));
            let reasons = jobs.why_waiting(name.as_str()).into_iter();
            lines.extend(reasons.map(|why| format!("  why: {why}")));
        }
        for summary in jobs.queue().summaries() {
            let id = summary.id;
            let counts = summary.counts;
            if counts.state() == MemberState::Succeeded {
                continue;
            }
            lines.push(format!(
                "submission {id} ({}): {} waiting, {} running, {} succeeded, {} failed, {} \
                 cancelled",
                summary.submission.name,
                counts.waiting,
                counts.running,
                counts.succeeded,
                counts.failed,
                counts.cancelled
            ));
            let why = jobs.why_submission_waits(id);
            lines.extend(why.map(|why| format!("  why: {why}")));
        }
        lines
    }
}
