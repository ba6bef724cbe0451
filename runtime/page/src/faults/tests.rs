use super::{CONDITIONS, find};
use crate::model::{AgentState, TaskState};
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
        // One role of the sample lacks what it is sure of.
        cluster.set_roles([]);
        assert_eq!(texts(&cluster), Vec::<String>::new(), "{size:?}");
    }
}

#[test]
fn faults_name_what_is_wrong() {
    let cluster = sample::cluster(Size::Small);
    let texts = texts(&cluster).join("\n");
    for expected in [
        "1 master silent: if one more fails, no master can lead",
        "3 agents unreachable, with ",
        "The scheduler of spark is away; if it stays away, its ",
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
        // Reported again: the same failure.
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
