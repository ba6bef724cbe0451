//! Tests the commands that wait for a condition, for changes, or for new output.

use crate::world::{Change, Fake, Place};
use std::collections::VecDeque;
use tepui_api::model::{AgentState, Cluster, TaskState};
use tepui_api::sample::Size;

fn first_agent(cluster: &Cluster) -> tepui_api::model::Agent {
    let mut agents = cluster
        .agents()
        .values()
        .filter(|agent| agent.state == AgentState::InUse);
    agents.next().expect("an agent is in use").clone()
}

#[test]
fn a_list_can_wait_until_something_holds() {
    let mut place = Place::new(Size::One);
    let end: Change = |cluster| {
        let mut task = cluster
            .tasks()
            .iter()
            .next()
            .expect("the only task")
            .clone();
        task.state = TaskState::Finished;
        cluster.put_task(task);
    };
    let nothing: Change = |_| {};
    place.fake.changes = VecDeque::from([nothing, end, nothing]);
    let ran = place.run(&["tasks", "--until", "state:finished"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(ran.out.contains("finished"), "{}", ran.out);
    assert_eq!(
        place.fake.changes.len(),
        1,
        "it stops as soon as the condition holds"
    );
}

#[test]
fn a_wait_survives_the_leader() {
    let mut place = Place::new(Size::One);
    let nothing: Change = |_| {};
    place.fake.changes = VecDeque::from([nothing; 3]);
    let lose: Change = |cluster| {
        let agent = first_agent(cluster);
        cluster.remove_agent(&agent.id);
    };
    place.fake.changes.push_back(lose);
    place.fake.silent_after = Some((3, 2));
    let ran = place.run(&["agents", "--until", "count=0", "--timeout", "1m"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(ran.errors.contains("trying again"), "{}", ran.errors);
}

#[test]
fn a_watch_writes_only_changes_into_a_pipe() {
    let mut place = Place::new(Size::Small);
    let rename: Change = |cluster| {
        let mut agent = first_agent(cluster);
        agent.state = AgentState::Deactivated;
        cluster.put_agent(agent);
    };
    place.fake.changes = VecDeque::from([rename]);
    let ran = place.run(&["agents", "-w", "--json", "--timeout", "30s"]);
    assert_eq!(ran.code, 124);
    let lines: Vec<&str> = ran.out.lines().collect();
    assert_eq!(lines.len(), 24 + 1);
    assert!(lines[24].contains("deactivated"), "{}", lines[24]);
}

/// Applies the next change. A drain polls, and does not read the event stream.
fn change_next(fake: &mut Fake, _: usize) {
    let change = fake
        .changes
        .pop_front()
        .expect("the last change ends the wait");
    change(&mut fake.cluster);
}

#[test]
fn drain_waits_until_all_tasks_are_gone() {
    let mut place = Place::new(Size::One);
    let begin: Change = |cluster| {
        let mut agent = first_agent(cluster);
        agent.state = AgentState::Draining;
        cluster.put_agent(agent);
    };
    let end: Change = |cluster| {
        let mut agent = cluster
            .agents()
            .values()
            .next()
            .expect("the only agent")
            .clone();
        agent.state = AgentState::Drained;
        cluster.put_agent(agent);
    };
    place.fake.changes = VecDeque::from([begin, end]);
    place.fake.on_sleep = Some(change_next);
    let ran = place.run(&["drain", "agent-0001", "--wait", "--yes"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert!(ran.out.ends_with("is drained\n"), "{}", ran.out);
}

#[test]
fn a_drain_that_was_ended_by_another_operator_fails() {
    let mut place = Place::new(Size::One);
    let begin: Change = |cluster| {
        let mut agent = first_agent(cluster);
        agent.state = AgentState::Draining;
        cluster.put_agent(agent);
    };
    let reactivate: Change = |cluster| {
        let mut agent = cluster
            .agents()
            .values()
            .next()
            .expect("the only agent")
            .clone();
        agent.state = AgentState::InUse;
        cluster.put_agent(agent);
    };
    place.fake.changes = VecDeque::from([begin, reactivate]);
    place.fake.on_sleep = Some(change_next);
    let ran = place.run(&["drain", "agent-0001", "--wait", "--yes"]);
    assert_eq!(ran.code, 1, "{}", ran.errors);
}

#[test]
fn logs_follow_until_the_task_ends() {
    let mut place = Place::new(Size::One);
    place.fake.on_sleep = Some(|fake, times| match times {
        2 => fake.output.push_str("one more\nhalf"),
        4 => fake.output.push_str(" a line\n"),
        6 => {
            let mut task = fake
                .cluster
                .tasks()
                .iter()
                .next()
                .expect("the only task")
                .clone();
            task.state = TaskState::Finished;
            fake.cluster.put_task(task);
        }
        _ => {}
    });
    let task = place
        .fake
        .cluster
        .tasks()
        .iter()
        .next()
        .expect("the only task")
        .id
        .to_string();
    let ran = place.run(&["logs", "-f", "-n", "1", &task]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert_eq!(ran.out, "\x1b[31mred\x1b[0m alert\none more\nhalf a line\n");
}

#[test]
fn logs_keep_up_with_a_busy_task() {
    let mut place = Place::new(Size::One);
    place.fake.on_sleep = Some(|fake, times| {
        let tasks = fake.cluster.tasks();
        let mut task = tasks.iter().next().expect("the only task").clone();
        match times {
            1 => fake.output.push_str(&"a busy task\n".repeat(100_000)),
            2 => {
                fake.output.push_str(&"more at its end\n".repeat(10_000));
                fake.output.push_str("the last\n");
                task.state = TaskState::Finished;
                fake.cluster.put_task(task);
            }
            _ => {}
        }
    });
    let task = place.fake.cluster.tasks().iter().next();
    let task = task.expect("the only task").id.to_string();
    let ran = place.run(&["logs", "-f", "-n", "1", &task]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert_eq!(ran.out.lines().count(), 1 + 100_000 + 10_000 + 1);
    assert!(ran.out.ends_with("the last\n"));
    assert!(place.fake.sleeps < 10, "{} pauses", place.fake.sleeps);
}

#[test]
fn the_end_of_a_very_long_line_is_shown() {
    let mut place = Place::new(Size::Small);
    let line = "12%\r".repeat(500_000) + "100%";
    for end in ["", "\n"] {
        place.fake.output = format!("first\n{line}{end}");
        let ran = place.run(&["logs", "cart.206"]);
        assert_eq!((ran.code, &*ran.errors), (0, ""));
        assert!(ran.out.ends_with("100%\n"), "{:?}", ran.out.get(..80));
        assert!(ran.out.len() < 100_000, "{} bytes", ran.out.len());
    }
}

#[test]
fn events_are_followed_without_gaps_or_repetitions() {
    let mut place = Place::new(Size::Empty);
    // Give all events the same timestamp, which can also happen in a real cluster.
    fn happen(cluster: &mut Cluster, ids: &[&str]) {
        for id in ids {
            cluster.happened(tepui_api::model::Event {
                id: (*id).into(),
                at: tepui_api::sample::NOW,
                kind: tepui_api::model::EventKind::Master,
                text: format!("event {id}").into(),
                agent_id: None,
                framework_id: None,
                task_id: None,
                by: None,
                claim: None,
            });
        }
    }
    happen(&mut place.fake.cluster, &["2:9", "2:10"]);
    let more: Change = |cluster| happen(cluster, &["2:11"]);
    let nothing: Change = |_| {};
    let last: Change = |cluster| happen(cluster, &["2:12"]);
    place.fake.changes = VecDeque::from([more, nothing, last]);
    let mut out = Until("event 2:12", Vec::new());
    assert_eq!(place.run_into(&["events", "-f"], &mut out).0, 141);
    let text = String::from_utf8(out.1).expect("commands write UTF-8");
    let ids: Vec<&str> = text
        .lines()
        .filter_map(|line| line.rsplit(' ').next())
        .collect();
    assert_eq!(ids, ["2:9", "2:10", "2:11", "2:12"]);
}

#[test]
fn events_of_today_can_end_in_the_future() {
    // The current time in the sample cluster is 14:07, so 23:30 is in the future.
    let mut place = Place::new(Size::Small);
    let count = |ran: crate::world::Ran| ran.out.lines().count();
    let all = count(place.run(&["events", "--since", "11:00"]));
    assert!(all > 0);
    let until = ["events", "--since", "11:00", "--before", "23:30"];
    assert_eq!(count(place.run(&until)), all);
    let ran = place.run(&["events", "no-such-event"]);
    assert_eq!(ran.errors, "No events match: no-such-event\n");
}

/// A pipe whose reader closes it after a given string.
struct Until(&'static str, Vec<u8>);

impl std::io::Write for Until {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if String::from_utf8_lossy(&self.1).contains(self.0) {
            return Err(std::io::ErrorKind::BrokenPipe.into());
        }
        self.1.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.write(&[]).map(|_| ())
    }
}
