//! Runs a scheduler instance without masters or agents, so that tests can call the scheduler's API.

use crate::instance::{Command, Hosted, Instance, Leader};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tepui_core::scheduler::replicated::Step;
use tepui_core::time::{Now, Time, Wall};

/// Runs `logic` in a tokio task as a leader without masters. Writes and calls are dropped, and
/// there are no offers. Any due tick is handled before each command.
#[must_use]
pub fn alone<L: Hosted>(address: &str, logic: L) -> Instance<L> {
    alone_with_version(address, logic, None)
}

/// Like [`alone`], with this [`Status::oldest_version`](super::Status::oldest_version).
#[must_use]
pub fn alone_with_version<L: Hosted>(
    address: &str,
    mut logic: L,
    oldest_version: Option<u16>,
) -> Instance<L> {
    let (instance, mut owner) = Instance::<L>::new(address.to_owned());
    owner.update(|status| {
        status.leader = Leader::This { term: 1 };
        status.oldest_version = oldest_version;
    });
    let started = Instant::now();
    tepui_spawn::spawn(async move {
        while let Some(command) = owner.next().await {
            let wall = SystemTime::now().duration_since(UNIX_EPOCH);
            let now = Now {
                mono: Time::from_nanos(started.elapsed().as_nanos() as u64),
                wall: Wall(wall.unwrap_or_default().as_millis() as i64),
            };
            let mut step = Step::default();
            if logic.deadline().is_some_and(|due| due <= now.mono) {
                logic.on_tick(now, &mut step);
            }
            match command {
                Command::Ask { request, answer } => {
                    drop(answer.send(Ok(logic.on_request(now, request, &mut step))));
                }
                Command::Prepare { prepare, answer } => {
                    let result = match prepare(&logic, now) {
                        Ok(request) => logic.on_request(now, request, &mut step),
                        Err(refusal) => refusal,
                    };
                    drop(answer.send(Ok(result)));
                }
                Command::Read(read) => read(Some((&logic, now)))(),
                Command::Abdicate { answer } => {
                    owner.update(|status| status.leader = Leader::Unknown);
                    let _ = answer.send(Ok(()));
                }
            }
            for output in step.outputs {
                owner.publish(output);
            }
        }
    });
    instance
}
