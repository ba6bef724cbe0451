//! Tests what happens to tasks that terminate just before their agent is lost.

use super::harness::*;
use super::returning::{back, running};
use crate::leading::Config;
use core::time::Duration;
use tepui_core::model::TaskState;

#[test]
fn a_task_whose_end_waits_at_a_lost_agent_is_unreachable() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let mut task = running(&framework, &agent);
    task.unacknowledged = Some(update_id(8));
    task.latest_state = TaskState::Failed;
    back(&mut harness, 5, &agent, [task].into());
    harness.take();
    harness.wait(Duration::from_secs(90));
    assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
}
