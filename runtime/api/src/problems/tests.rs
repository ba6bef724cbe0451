use super::{CONDITIONS, find};
use crate::model::{AgentState, AgentWait, Amounts, Task, TaskState, WaitReason};
use crate::sample::{self, NOW, Size};
use crate::time::{MINUTE, Moment};
use std::collections::BTreeSet;

fn texts(cluster: &crate::model::Cluster) -> Vec<String> {
    find(cluster, NOW)
        .into_iter()
        .map(|fault| fault.text)
        .collect()
}

#[test]
fn a_sound_cluster_has_no_faults() {
    for size in [Size::Empty, Size::One, Size::Well] {
        let mut cluster = sample::cluster(size);
        // Remove the sample's roles, because one of them has less than its guarantee, which is a
        // fault.
        cluster.set_roles([]);
        assert_eq!(texts(&cluster), Vec::<String>::new(), "{size:?}");
    }
}

#[test]
fn a_scheduler_without_tasks_that_never_finds_the_new_leader_is_reported() {
    let mut cluster = sample::cluster(Size::Empty);
    cluster.set_roles([]);
    cluster.expected_schedulers = vec!["cron/nightly".into()];
    cluster.about.elected_at = NOW;
    assert_eq!(texts(&cluster), [""; 0]);
    cluster.about.elected_at = Moment(NOW.0 - MINUTE);
    let text = texts(&cluster).concat();
    assert!(text.contains("nightly has not connected"), "{text}");
}

#[test]
fn faults_name_what_is_wrong() {
    let cluster = sample::cluster(Size::Small);
    let texts = texts(&cluster).join("\n");
    for expected in [
        "1 master unresponsive: if one more fails, no leader can be elected",
        "3 agents unreachable, with ",
        "The scheduler of spark is disconnected; unless it reconnects, its ",
        "Role db has less than its quota guarantees",
        "3 offers are not answered, the oldest by cassandra",
    ] {
        assert!(texts.contains(expected), "{expected} is not in\n{texts}");
    }
}

#[test]
fn an_application_that_keeps_failing_is_one_fault() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let mut task = cluster
        .tasks()
        .iter()
        .find(|task| *task.name == *"cart")
        .cloned()
        .unwrap();
    for number in 0..12 {
        task.id = format!("cart.9{number}").into();
        task.state = TaskState::Failed;
        task.changed_at = Moment(NOW.0 - number * MINUTE);
        cluster.put_task(task.clone());
        // Reporting the same task again must not count as another failure.
        cluster.put_task(task.clone());
    }
    let faults = find(&cluster, NOW);
    assert_eq!(faults.len(), 1, "{faults:?}");
    assert!(
        faults[0].text.starts_with("cart failed 11 times in 10 min"),
        "{}",
        faults[0].text
    );
    assert_eq!(
        faults[0].page,
        "/ui/tasks?q=state:bad%20since:10m%20app%3Dcart"
    );
    let later = find(&cluster, Moment(NOW.0 + 11 * MINUTE));
    assert!(
        later.iter().all(|fault| fault.id != "app_fails"),
        "{later:?}"
    );
}

#[test]
fn the_worst_comes_first_and_ids_differ() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.about.leader = None;
    let mut agent = cluster.agents().values().next().cloned().unwrap();
    agent.state = AgentState::Missing;
    cluster.put_agent(agent);
    let faults = find(&cluster, NOW);
    assert_eq!(
        (&*faults[0].id, &*faults[1].id),
        ("no_leader", "agents_away")
    );
    let ids: BTreeSet<&str> = CONDITIONS.iter().map(|condition| condition.id).collect();
    assert_eq!(ids.len(), CONDITIONS.len());
}

#[test]
fn draining_the_last_agent_is_a_fault() {
    let mut cluster = sample::cluster(Size::Well);
    let agents: Vec<_> = cluster.agents().values().cloned().collect();
    let holds = |cluster: &_| texts(cluster).concat().contains("No task can start");
    for mut agent in agents {
        assert!(!holds(&cluster));
        agent.state = AgentState::Drained;
        cluster.put_agent(agent);
    }
    assert!(holds(&cluster));
}

#[test]
fn an_agent_with_a_full_disk_is_a_fault() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let mut agent = cluster.agents().values().next().cloned().unwrap();
    agent.state = AgentState::DiskFull;
    let expected = format!(
        "1 agent without disk space for new tasks: {}",
        agent.hostname
    );
    cluster.put_agent(agent);
    assert_eq!(texts(&cluster), [expected]);
}

#[test]
fn a_job_that_has_succeeded_since_its_failures_is_no_fault() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let mut task = cluster.tasks().iter().next().cloned().unwrap();
    (task.name, task.labels) = ("ChronosTask:export-1".into(), [].into());
    for number in 0..4 {
        assert_eq!(
            texts(&cluster).concat().contains("export-1 failed 3 times"),
            number == 3
        );
        task.id = format!("ct:1:{number}:export-1:").into();
        task.state = if number < 3 {
            TaskState::Failed
        } else {
            TaskState::Finished
        };
        task.changed_at = Moment(NOW.0 - MINUTE + number);
        cluster.put_task(task.clone());
    }
    assert_eq!(texts(&cluster), Vec::<String>::new());
}

#[test]
fn a_crash_loop_that_has_ended_does_not_return_with_one_more_failure() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let mut task = cluster.tasks().iter().next().cloned().unwrap();
    (task.name, task.labels) = ("mended".into(), [].into());
    let mut is_reported_after = |state, minutes_ago: u64, number: u64| {
        task.id = format!("mended.{number}").into();
        (task.state, task.changed_at) = (state, Moment(NOW.0 - minutes_ago * MINUTE + number));
        cluster.put_task(task.clone());
        texts(&cluster).concat().contains("mended failed")
    };
    let crashes = [0, 1, 2].map(|number| is_reported_after(TaskState::Failed, 8, number));
    assert_eq!(crashes, [false, false, true]);
    assert!(!is_reported_after(TaskState::Running, 7, 3));
    assert!(!is_reported_after(TaskState::Failed, 1, 3));
}

#[test]
fn the_tasks_of_a_silent_agent_are_unknown_and_the_wait_is_named() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let is_running = |task: &&Task| task.state == TaskState::Running;
    let task = cluster.tasks().iter().find(is_running).cloned().unwrap();
    let mut agent = cluster.agent(&task.agent_id).cloned().unwrap();
    let live = cluster.tasks().tally_of_agent(&agent.id);
    let before = cluster.task_counts();
    agent.state = AgentState::Disconnected;
    cluster.put_agent(agent);
    cluster.agent_wait = Some(AgentWait {
        reason: WaitReason::MassFailure,
        until: Moment(NOW.0 + 9 * MINUTE),
    });
    let counts = cluster.task_counts();
    assert_eq!(counts[&TaskState::Unknown], live.live());
    let running = before[&TaskState::Running] - live.of(TaskState::Running);
    assert_eq!(counts[&TaskState::Running], running);
    let row = crate::view::task(&cluster, &task.framework_id, &task.id)
        .unwrap()
        .row;
    assert!(row.state == TaskState::Unknown && row.is_live());
    let texts = texts(&cluster);
    assert!(
        texts[0].starts_with("1 agent disconnected, with "),
        "{texts:?}"
    );
    let until = format!("until {} UTC", Moment(NOW.0 + 9 * MINUTE).near(NOW));
    assert!(texts[1].starts_with("More than half") && texts[1].contains(&until));
}

#[test]
fn agents_that_are_lost_use_no_capacity() {
    for state in [
        AgentState::Missing,
        AgentState::Unreachable,
        AgentState::Gone,
    ] {
        let mut cluster = sample::cluster(Size::Well);
        let mut agent = cluster.agents().values().next().cloned().unwrap();
        cluster.remove_agent(&agent.id);
        let without = *cluster.totals();
        agent.state = state;
        agent.free = Amounts::ZERO;
        cluster.put_agent(agent.clone());
        assert_eq!(*cluster.totals(), without);
        assert_eq!(cluster.used_on(&agent), Amounts::ZERO);
    }
}

#[test]
fn one_host_key_at_two_addresses_is_a_fault() {
    let mut cluster = sample::cluster(Size::Well);
    cluster.set_roles([]);
    let agents: Vec<_> = cluster.agents().values().take(3).cloned().collect();
    let addresses = ["10.9.0.1:5051", "10.9.0.1:5052", "10.9.0.2:5051"];
    for (mut agent, address) in agents.into_iter().zip(addresses) {
        assert_eq!(texts(&cluster), Vec::<String>::new());
        agent.host_id = Some(7);
        agent.address = address.into();
        cluster.put_agent(agent);
    }
    let text = &texts(&cluster)[0];
    assert!(
        text.starts_with("The agents at 10.9.0.1:5051 and 10.9.0.2:5051"),
        "{text}"
    );
}
