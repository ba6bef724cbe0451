//! The steps of `tepui volumes move` and `tepui volumes restore`.

use super::apps::path;
use super::observe::has_volume;
use super::orders::agent_id;
use super::rescuable::Input;
use super::{Context, SimulatedOperator};
use crate::operator::model::{Order, Overview, VolumeId, Workload};
use std::collections::VecDeque;
use std::time::Duration;
use tepui_services::Request;

/// After this time the command gives up, and leaves behind the spare volume that it created as the
/// target of the copy.
const TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    MakeSpare,
    AwaitSpare,
    Stop,
    AwaitStop,
    Attach,
    Start,
}

#[derive(Debug)]
pub(super) struct Copy {
    workload: Workload,
    source: VolumeId,
    host: String,
    agent_id: String,
    instances: u32,
    pub spare: Option<VolumeId>,
    stages: VecDeque<Stage>,
    ends_at: Duration,
}

impl Copy {
    pub fn begin(order: &Order, overview: &Overview, now: Duration) -> Option<Copy> {
        use Stage::{Attach, AwaitSpare, AwaitStop, MakeSpare, Start, Stop};
        let (source, host, stages) = match order {
            Order::Restore { volume, on } => (volume, on, vec![MakeSpare, AwaitSpare, Attach]),
            Order::MoveVolume {
                volume,
                to,
                interrupted_after,
            } => {
                let mut stages = vec![MakeSpare, AwaitSpare, Stop, AwaitStop, Attach, Start];
                stages.truncate(interrupted_after.map_or(usize::MAX, |steps| steps + 2));
                (volume, to, stages)
            }
            _ => return None,
        };
        let workload = overview.volume(source)?.workload;
        let target = overview.hosts.iter().find(|one| one.name == *host)?;
        Some(Copy {
            workload,
            source: source.clone(),
            host: host.clone(),
            agent_id: target.agent_id.clone()?,
            instances: overview.app(workload)?.instances,
            spare: None,
            stages: stages.into(),
            ends_at: now + TIMEOUT,
        })
    }
}

impl SimulatedOperator {
    /// Runs the next step of a move or a restore. The command continues only if this function puts
    /// `copy` back into `self.copy`.
    pub(super) fn continue_copy(&mut self, cx: &mut Context<'_>, mut copy: Copy, seen: &Overview) {
        if cx.now() >= copy.ends_at {
            return;
        }
        let Some(stage) = copy.stages.front() else {
            return;
        };
        let task = seen.volume(&copy.source).and_then(|one| one.task.clone());
        let is_done = match (stage, &copy.spare) {
            (Stage::MakeSpare, _) => {
                let request = Request::Spare(path(copy.workload), agent_id(&copy.agent_id));
                self.send(cx, None, Input::Request(request));
                true
            }
            // The scheduler has rejected the spare volume, or its response was lost.
            (_, None) => return,
            (Stage::AwaitSpare, Some(spare)) => {
                let is_listed = seen.volume(spare).is_some_and(|one| one.host.is_some());
                is_listed && has_volume(cx, &copy.host, spare) == Some(true)
            }
            (Stage::Stop, _) => {
                if let Some(task) = task {
                    self.give(cx, Order::KillAndScale(task), seen);
                }
                true
            }
            (Stage::AwaitStop, _) => task.is_none(),
            (Stage::Attach, Some(spare)) => {
                if has_volume(cx, &copy.host, spare) != Some(true) {
                    return;
                }
                let verdict = self.ledger.write(spare, &copy.host);
                super::enforce(cx, verdict);
                cx.probe("operator.volume-copied");
                let order = Order::TakeBack {
                    volume: spare.clone(),
                    replace: Some(copy.source.clone()),
                };
                self.give(cx, order, seen);
                true
            }
            (Stage::Start, _) => {
                let order = Order::Scale {
                    workload: copy.workload,
                    instances: copy.instances,
                };
                self.give(cx, order, seen);
                true
            }
        };
        if is_done {
            copy.stages.pop_front();
        }
        self.copy = Some(copy);
    }
}
