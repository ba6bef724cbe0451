//! Simulates the scheduler requests of `tepui drain --start-first`: repeats the request to move
//! tasks until no movable task is left on the agents.

use super::{AppUsers, Context, Due, refusal};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::scheduler::replicated::Failure;
use tepui_services::{Answer, PathId, Request, Services};
use tepui_sim::replicated::{Evacuation, Intervention};
use tepui_sim::units::show_duration;

/// The same interval as in `tepui drain`. The request must be repeated, because the scheduler
/// treats a move as a lease that expires.
const REPEAT_EVERY: Duration = Duration::from_millis(250);
const MOVES_AT_ONCE: usize = 500;

#[derive(Debug)]
struct Open {
    evacuation: Evacuation,
    /// The tasks in the current batch of moves that have not terminated.
    leaving: Vec<TaskId>,
    /// The ids of the most recent requests that this evacuation sent to the scheduler.
    sent: Vec<u64>,
    /// Why the scheduler rejected one of the requests in `sent`.
    refused: Option<String>,
}

impl Open {
    /// Updates `leaving`, the list of tasks that must still move off the evacuated agents. Returns
    /// whether any such task remains.
    fn update(&mut self, leader: &Services) -> bool {
        self.leaving.retain(|id| leader.task(id).is_some());
        if !self.leaving.is_empty() {
            return true;
        }
        // Collect the tasks that are still on the evacuated agents. On later calls, this finds
        // tasks that were launched just before the agents were deactivated.
        for view in leader.apps(&PathId::root()) {
            let app = &view.definition.app;
            if app.is_resident() || app.every_agent {
                continue;
            }
            for task in view.tasks.values() {
                if self.evacuation.agents.contains(&task.agent.id) {
                    self.leaving.push(task.id.clone());
                }
            }
        }
        !self.leaving.is_empty()
    }

    fn request(&mut self, cx: &mut Context<'_>, term: u64) {
        self.sent.clear();
        for tasks in self.leaving.chunks(MOVES_AT_ONCE) {
            let moves = tasks.iter().map(|id| (id.clone(), None)).collect();
            self.sent.push(cx.request_in(term, Request::Move(moves)));
        }
    }

    /// What `tepui drain` would report that it is waiting for.
    fn why(&self, cx: &Context<'_>) -> String {
        let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
            return "The scheduler has no leader.".into();
        };
        let Some(app) = self.leaving.first().and_then(PathId::of_task) else {
            return "No move was requested yet.".into();
        };
        match leader.why(now, &app) {
            Some(why) => format!("{app}: {why}"),
            None => format!("{app}: its replacement is not ready yet."),
        }
    }
}

/// The evacuations that have not ended, by their id.
#[derive(Debug, Default)]
pub(super) struct Moves(BTreeMap<u64, Open>);

impl Moves {
    pub fn on_answer(&mut self, id: u64, result: &Result<Answer, Failure>) {
        // Ignore a request that reached no leader, because it is repeated anyway.
        let Ok(Err(error)) = result else {
            return;
        };
        for open in self.0.values_mut() {
            if open.sent.contains(&id) {
                open.refused = Some(refusal(error));
            }
        }
    }

    pub fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let open = self.0.values().next()?;
        let name = &open.evacuation.name;
        Some(format!("{name} is not done. {}", open.why(cx)))
    }
}

impl AppUsers {
    pub(super) fn begin_moves(&mut self, cx: &mut Context<'_>, evacuation: &Evacuation) {
        let open = Open {
            evacuation: evacuation.clone(),
            leaving: Vec::new(),
            sent: Vec::new(),
            refused: None,
        };
        self.moves.0.insert(evacuation.id, open);
        self.continue_moves(cx, evacuation.id);
    }

    pub(super) fn continue_moves(&mut self, cx: &mut Context<'_>, id: u64) {
        let open = self.moves.0.get_mut(&id).expect("only its wake ends it");
        let took = cx.now() - open.evacuation.since;
        if let Some(why) = &open.refused {
            let found = format!("refused: {why}");
            return self.end_moves(cx, id, Err(found));
        }
        if let Some((leader, term)) = cx.leader().zip(cx.term()) {
            if !open.update(leader) {
                let found = format!("the moves are done after {}", show_duration(took));
                return self.end_moves(cx, id, Ok(found));
            }
            open.request(cx, term);
        }
        if took >= open.evacuation.timeout {
            let timeout = show_duration(open.evacuation.timeout);
            let found = format!("timed out after {timeout}. {}", open.why(cx));
            return self.end_moves(cx, id, Err(found));
        }
        self.plan(cx, REPEAT_EVERY, Due::Moves(id));
    }

    fn end_moves(&mut self, cx: &mut Context<'_>, id: u64, result: Result<String, String>) {
        let open = self.moves.0.remove(&id).expect("it ends once");
        let is_complete = result.is_ok();
        let (Ok(found) | Err(found)) = result;
        (self.changes).record(cx, open.evacuation.name, found, !is_complete);
        cx.intervene(Intervention::MovesEnded { id, is_complete });
    }
}
