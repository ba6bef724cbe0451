//! The greedy team's submissions. From their first seconds on, one of them always waits.

use crate::site::generator::pick;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::model::{CommandInfo, FrameworkInfo};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{Answer, Config, Done, Intent, Jobs};
use tepui_queue::{self as queue, Indices, Submission, SubmissionId, Template};
use tepui_sim::replicated::{Context, Users};

/// The greedy team's apps with volumes have started by then.
const BEGINS: Duration = Duration::from_secs(35);
const PAUSE: Duration = Duration::from_secs(2);

/// Each run draws its own settings.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {}

#[derive(Debug)]
pub(crate) struct GreedyQueue {
    /// The submissions that are not accepted yet, the next one last.
    planned: Vec<Submission>,
    /// Those that are not cancelled yet.
    accepted: Vec<SubmissionId>,
    is_asking: bool,
}

fn submission(name: &str, millicpus: i64, seconds: u64) -> Submission {
    let mut template = Template::default();
    template.spec.command = CommandInfo::shell(&format!("sleep {seconds}"));
    template.spec.time_limit = Some(Duration::from_secs(2 * seconds));
    template.needs.cpus = Scalar::from_milli(millicpus).expect("it is small");
    template.needs.mem = Scalar::from_units(16);
    let mut submission = Submission::new(name, "greedy", template);
    submission.key = Some(name.into());
    submission
}

fn array(millicpus: i64, seconds: u64) -> Submission {
    Submission {
        array: Some(Indices::range(1, 10_000)),
        ..submission("array", millicpus, seconds)
    }
}

impl Users for GreedyQueue {
    type Logic = Jobs;
    type Settings = Settings;

    fn new(_: &Settings, mut rng: Rng) -> GreedyQueue {
        let gang = |name, millicpus, seconds| Submission {
            hosts: 3,
            ..submission(name, millicpus, seconds)
        };
        let planned = match rng.below(4) {
            // The second gang holds all that the first one leaves free, for hours.
            0 | 1 => vec![gang("second", 4_100, 3_600), gang("first", 4_000, 9_000)],
            // Its members take whatever becomes free.
            2 => vec![array(pick(&mut rng, &[500, 1_000]), 9_000)],
            _ => vec![array(3_000, pick(&mut rng, &[20, 9_000]))],
        };
        GreedyQueue {
            planned,
            accepted: Vec::new(),
            is_asking: false,
        }
    }

    fn config(&self) -> Config {
        Config::default()
    }

    /// The queue makes claims only if it knows its role.
    fn config_for(&self, info: &FrameworkInfo) -> Config {
        Config {
            framework: Some(info.clone()),
            ..self.config()
        }
    }

    fn on_wake(&mut self, cx: &mut Context<'_, Jobs>, _: u64) {
        cx.wake_after(PAUSE, 0);
        if self.is_asking || cx.now() < BEGINS {
            return;
        }
        // A repeated submission returns the id that its cancellation needs.
        let request = match (self.planned.last(), self.accepted.last()) {
            (Some(next), _) => queue::Request::Submit(Arc::new(next.clone())),
            (None, Some(id)) if cx.is_healed() => queue::Request::Cancel(*id),
            (None, _) => return,
        };
        self.is_asking = true;
        cx.request(Intent::Queue(request).into());
    }

    fn on_answer(&mut self, _: &mut Context<'_, Jobs>, _: u64, result: Result<Answer, Failure>) {
        self.is_asking = false;
        match result {
            Ok(Ok(Done::Queue(queue::Done::Submitted { id, .. }))) => {
                self.planned.pop();
                self.accepted.push(id);
            }
            Ok(_) => drop(self.accepted.pop()),
            Err(_) => {}
        }
    }

    fn missing(&self, cx: &Context<'_, Jobs>) -> Option<String> {
        let left = self.planned.len() + self.accepted.len() + cx.processes().len();
        (left > 0).then(|| format!("{left} submissions and tasks are not cancelled"))
    }
}
