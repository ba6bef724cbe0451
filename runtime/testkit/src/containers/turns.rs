//! Performs the test's planned kills. A process of a single container is killed after a delay. A
//! shared process (the watchdog, the agent or the engine) is killed after a number of launches.

use super::plan::Victim;
use super::trial::{Event, Trial};
use super::{Due, Run, strike};
use serde_json::json;
use std::io;
use std::time::{Duration, Instant};

/// The watchdog is killed once in this many launches. The next two constants give the same interval
/// for the agent and for Docker Engine.
const WATCHDOG_EVERY: usize = 90;
const AGENT_EVERY: usize = 130;
const ENGINE_EVERY: usize = 270;

/// The maximum time that the agent stays down after it is killed, in ms.
const AWAY_MAX: u64 = 500;

impl Run<'_> {
    pub(super) fn later(&mut self, after: Duration, what: Due) {
        let number = self.random.next();
        self.due.insert((Instant::now() + after, number), what);
    }

    /// Performs the actions that are due.
    pub(super) fn act(&mut self) -> io::Result<()> {
        while let Some(first) = self.due.first_entry()
            && first.key().0 <= Instant::now()
        {
            match first.remove() {
                Due::Agent => {
                    self.scene.restart_agent()?;
                    self.is_agent_away = false;
                }
                Due::Strike(id, victim) => self.strike(&id, victim)?,
            }
        }
        if !self.is_agent_away && self.scene.has_agent_failed()? {
            return Err(io::Error::other("the agent exited unexpectedly"));
        }
        Ok(())
    }

    fn strike(&mut self, id: &str, victim: Victim) -> io::Result<()> {
        let Some(trial) = self
            .trials
            .get_mut(id)
            .filter(|trial| trial.end().is_none())
        else {
            return Ok(());
        };
        let hit = match (victim, &trial.container) {
            (Victim::Task, _) => {
                let kill = json!({
                    "task_id": { "value": id },
                    "agent_id": { "value": trial.agent },
                    "kill_policy": { "grace_period": { "nanoseconds": 100_000_000 } },
                });
                self.frameworks[trial.framework].call("KILL", kill)?;
                true
            }
            (_, Some(container)) => strike::kill_part(container, victim)?,
            (_, None) => false,
        };
        if hit {
            trial.events.insert(Event::Killed(victim));
            let name = format!("{victim:?}").to_lowercase();
            *self.outcome.kills.entry(name).or_default() += 1;
        }
        Ok(())
    }

    /// Kills the watchdog, the agent or Docker Engine if its turn has come. Each of them is killed
    /// at its own fixed interval, which is counted in task launches.
    pub(super) fn kill_by_turns(&mut self) -> io::Result<()> {
        let launched = self.trials.len();
        let due = |turns: usize, every: usize| launched / every > turns;
        if due(self.turns[0], WATCHDOG_EVERY) {
            self.turns[0] += 1;
            let killed = self.scene.kill_watchdog()?;
            *self
                .outcome
                .kills
                .entry(String::from("watchdog"))
                .or_default() += usize::from(killed);
        }
        if due(self.turns[1], AGENT_EVERY) && !self.is_agent_away {
            self.turns[1] += 1;
            self.scene.kill_agent()?;
            self.is_agent_away = true;
            self.may_be_stale = [true; 2];
            *self.outcome.kills.entry(String::from("agent")).or_default() += 1;
            let has_run = |trial: &Trial| match trial.container {
                Some(_) => Event::AgentKilled,
                None => Event::AgentKilledBefore,
            };
            self.all_suffer(has_run);
            let away = Duration::from_millis(self.random.below(AWAY_MAX));
            self.later(away, Due::Agent);
        }
        if due(self.turns[2], ENGINE_EVERY) {
            self.turns[2] += 1;
            let killed = self.scene.kill_engine();
            *self
                .outcome
                .kills
                .entry(String::from("engine"))
                .or_default() += usize::from(killed);
            self.all_suffer(|_| Event::EngineKilled);
            self.may_lack_engine |= killed;
        }
        Ok(())
    }

    fn all_suffer(&mut self, event: impl Fn(&Trial) -> Event) {
        let live = self
            .trials
            .values_mut()
            .filter(|trial| trial.end().is_none());
        for trial in live {
            let event = event(trial);
            trial.events.insert(event);
        }
    }
}
