//! Tests which launches may mount a named volume, and who the leader reports as its users.

use super::harness::*;
use super::stolen::secure;
use crate::Subscriber;
use crate::leading::{Config, Input};
use crate::registry::{Operation, SchedulerChange, Term};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::{Launch, Mode, Rights, Verb};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::agent::{Reregistration, TaskReport, ToAgent, ToMaster};
use tepui_core::message::replicated::{Part, Transaction, Value};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    HostServices, MountReport, NamedVolume, Reason, TaskInfo, TaskState, VolumeDirectory, VolumeRef,
};
use tepui_core::resources::{Disk, Reservation, ReservationType, Resources, Volume};
use tepui_core::wire;

const NAME: &str = "/shop/data";
const APPS: &str = "apps";

/// The agent's volume, reserved by the framework `owner`.
fn volume(owner: &str) -> Resources {
    let disk = resources("disk:100");
    let mut item = disk.iter().next().unwrap().clone();
    item.kind.reservations.push(Reservation {
        kind: ReservationType::Dynamic,
        role: role("apps"),
        principal: None,
        labels: vec![(NamedVolume::OWNER_LABEL.into(), owner.into())],
    });
    let volume = Some(Volume::new("v1", "named-volume"));
    let source = None;
    item.kind.disk = Some(Disk { volume, source });
    Resources::new([item]).unwrap()
}

/// An agent with a volume at connection 1, and a framework at connection 2.
struct Bench {
    harness: Harness,
    agent: AgentId,
    framework: FrameworkId,
    revision: u64,
}

impl Bench {
    fn new() -> Bench {
        let mut harness = Harness::new(&Config::of_mesos());
        let agent = harness.register(1);
        let framework = harness.subscribe(2, framework_info(None));
        let mut bench = Bench {
            harness,
            agent,
            framework,
            revision: 0,
        };
        bench.returns(bench.report(Vec::new()));
        bench.harness.agent(1, ToMaster::Pong);
        bench.publish(HostServices::SCHEDULER, |_| ());
        bench
    }

    fn report(&self, tasks: Vec<TaskReport>) -> Reregistration {
        Reregistration {
            kept: volume(APPS),
            ..reregistration(self.agent.as_str(), 1, tasks)
        }
    }

    fn running(&self, name: &str) -> Vec<TaskReport> {
        let framework = self.framework.as_str();
        vec![report(
            framework,
            &self.task(name),
            TaskState::Running,
            None,
        )]
    }

    fn returns(&mut self, report: Reregistration) {
        let message = ToMaster::Reregister(Arc::new(report));
        self.harness.agent(1, message);
    }

    /// Stores a directory whose only row is open and current, except for `change`.
    fn publish(&mut self, scheduler: &str, change: fn(&mut NamedVolume)) {
        let mut row = NamedVolume {
            name: NAME.into(),
            agent_id: self.agent.clone(),
            role: role("apps"),
            persistence_id: "v1".into(),
            is_open: true,
            is_unsized: false,
        };
        change(&mut row);
        self.revision += 1;
        let directory = VolumeDirectory {
            revision: self.revision,
            volumes: vec![row],
            ..VolumeDirectory::default()
        };
        let entry = Value(wire::encode(&directory).into());
        let writes = vec![(VolumeDirectory::KEY.into(), Some(entry))];
        let records = self.harness.registry.schedulers();
        let term = records.get(scheduler).map_or(0, |own| own.term().number) + 1;
        let elect = SchedulerChange::Elect(Term {
            number: term,
            instance: 1,
            address: "instance".into(),
            framework_id: framework_id(APPS),
        });
        let write = SchedulerChange::Write(Part {
            term,
            number: 1,
            bytes: wire::encode(&Transaction { writes }).into(),
            is_last: true,
        });
        for change in [elect, write] {
            let name = scheduler.into();
            let operation = Operation::ChangeScheduler { name, change };
            operation.apply(&mut self.harness.registry).unwrap();
        }
        self.follow();
    }

    fn close(&mut self) {
        self.publish(HostServices::SCHEDULER, |row| row.is_open = false);
    }

    fn follow(&mut self) {
        // The harness applies operations without the batches that count the registry's versions.
        self.harness.leading.volumes_read_at = None;
        self.harness.leading.follow_volumes(&self.harness.registry);
    }

    fn fail_over(mut self) -> Bench {
        self.harness = self.harness.fail_over();
        self.follow();
        self
    }

    fn task(&self, name: &str) -> TaskInfo {
        let mount = VolumeRef {
            name: NAME.into(),
            role: role("apps"),
            persistence_id: "v1".into(),
            read_only: false,
        };
        TaskInfo {
            mounts: vec![mount],
            ..task(name, &self.agent)
        }
    }

    /// Launches a task that mounts the volume. Returns the state and the reason of its refusal.
    fn launch(&mut self, name: &str) -> Option<(TaskState, Reason)> {
        self.harness.take();
        self.harness.call(2, Call::Revive { roles: Vec::new() });
        let offers = self.harness.offers();
        let task = self.task(name);
        self.harness.accept(2, &offers.last().unwrap().id, &[task]);
        let refusal = told(&self.harness.take()).pop()?;
        Some((refusal.state, refusal.reason.unwrap()))
    }

    fn mounts(&self) -> MountReport {
        let leading = &self.harness.leading;
        leading.mount_report(leading.published_volumes().unwrap())
    }

    fn is_released(&self) -> bool {
        self.mounts().is_released(NAME, self.revision)
    }
}

const TRY_AGAIN: Option<(TaskState, Reason)> = Some((TaskState::Dropped, Reason::ResourcesUnknown));

#[test]
fn only_the_current_reference_of_an_open_volume_is_launched() {
    let changes: [fn(&mut NamedVolume); 5] = [
        |row| row.is_open = false,
        |row| row.agent_id = agent_id("other"),
        |row| row.persistence_id = "v2".into(),
        |row| row.role = role("other"),
        |row| row.name = "/shop/other".into(),
    ];
    for change in changes {
        let mut bench = Bench::new();
        bench.publish(HostServices::SCHEDULER, change);
        assert_eq!(bench.launch("a"), TRY_AGAIN);
        bench.publish(HostServices::SCHEDULER, |_| ());
        assert_eq!(bench.launch("b"), None);
    }
}

#[test]
fn the_agent_must_have_the_app_schedulers_volume() {
    for case in 0..2 {
        let mut bench = Bench::new();
        let mut report = bench.report(Vec::new());
        match case {
            0 => report.kept = Resources::EMPTY,
            _ => report.kept = volume(bench.framework.as_str()),
        }
        bench.returns(report);
        assert_eq!(bench.launch("a"), TRY_AGAIN, "{case}");
    }
}

#[test]
fn a_closed_volume_is_released_when_its_last_task_has_ended() {
    let mut bench = Bench::new();
    assert_eq!(bench.launch("a"), None);
    let before = bench.mounts();
    bench.close();
    assert_eq!(before.users(NAME, bench.revision), None);
    let mounts = bench.mounts();
    let users = mounts.users(NAME, bench.revision).unwrap();
    assert_eq!(
        (users.is_complete, users.count, users.writers),
        (true, 1, 1)
    );
    assert_eq!(users.tasks[0].task_id, task_id("a"));

    let ended = status("a", &bench.agent, TaskState::Finished, Some(1));
    bench.harness.update(1, &bench.framework, ended);
    assert!(bench.is_released());
}

#[test]
fn a_new_leader_keeps_the_fence_and_waits_for_a_confirmed_report() {
    let mut bench = Bench::new();
    assert_eq!(bench.launch("a"), None);
    bench.close();
    let mut bench = bench.fail_over();
    assert!(!bench.is_released(), "the agent has not returned");
    bench.returns(bench.report(Vec::new()));
    assert!(
        !bench.is_released(),
        "the report may be older than the launch"
    );
    bench.returns(bench.report(bench.running("a")));
    bench.harness.agent(1, ToMaster::Pong);
    assert_eq!(bench.mounts().volumes[0].count, 1);

    let info = framework_info(Some(bench.framework.as_str()));
    bench.harness.subscribe(2, info);
    assert_eq!(bench.launch("b"), TRY_AGAIN);
    let ended = status("a", &bench.agent, TaskState::Finished, Some(1));
    bench.harness.update(1, &bench.framework, ended);
    assert!(bench.is_released());
}

#[test]
fn an_unreachable_agent_releases_its_volume_only_when_it_is_gone() {
    let mut bench = Bench::new();
    bench.close();
    assert!(bench.is_released());
    bench.harness.disconnect(1);
    bench.harness.wait(Duration::from_secs(600));
    assert!(!bench.is_released());
    bench.harness.mark_gone(&bench.agent).unwrap();
    assert!(bench.is_released());
}

#[test]
fn tasks_of_a_removed_framework_count_until_the_agent_has_stopped_them() {
    let mut bench = Bench::new();
    assert_eq!(bench.launch("a"), None);
    bench.close();
    bench.harness.call(2, Call::Teardown);
    assert!(!bench.is_released());
    bench.harness.take();
    bench.harness.wait(Config::of_mesos().agent_ping_timeout);
    let again = to_agent(1, ToAgent::Ping { registered: false });
    assert!(bench.harness.take().contains(&again));

    bench.returns(bench.report(bench.running("a")));
    assert!(!bench.is_released(), "the agent has missed the teardown");
    bench.returns(Reregistration {
        is_tearing_down: true,
        ..bench.report(Vec::new())
    });
    assert!(!bench.is_released());
    bench.returns(bench.report(Vec::new()));
    bench.harness.agent(1, ToMaster::Pong);
    assert!(bench.is_released());
}

fn team(apps: &str) -> Rights {
    Rights {
        may: vec![Verb::Run],
        roles: vec!["web".into()],
        apps: vec![apps.into()],
        ..Rights::default()
    }
}

#[test]
fn a_teams_framework_mounts_and_sees_only_the_volumes_of_its_groups() {
    let refused = Some((TaskState::Error, Reason::TaskUnauthorized));
    for (apps, expected) in [("/shop/%", None), ("/bank/%", refused), (NAME, refused)] {
        let mut bench = Bench::new();
        bench.harness.leading.launch_reader = Some(|_, _, _| Ok(Launch::default()));
        let subscriber = Arc::new(Subscriber {
            principal: "team".into(),
            rights: Arc::new(team(apps)),
            scheduler: None,
        });
        let framework = Arc::new(framework_info(None));
        let suppressed_roles = Vec::new();
        let subscribe = Call::Subscribe {
            framework,
            suppressed_roles,
        };
        bench.harness.call(2, Call::Teardown);
        let message = tepui_core::message::scheduler::ToMaster {
            id: tepui_core::message::scheduler::CallId(0),
            framework_id: None,
            call: subscribe,
        };
        let input = Input::call(peer(2), Some(subscriber), message);
        bench.harness.handle(input);
        assert_eq!(bench.launch("a"), expected, "{apps}");
        let published = bench.harness.leading.published_volumes().unwrap();
        let is_visible = published.visible_to(&team(apps)).contains(NAME);
        assert_eq!(is_visible, expected.is_none(), "{apps}");
    }
}

#[test]
fn in_a_secure_cluster_no_other_scheduler_publishes_names() {
    let mut bench = Bench::new();
    bench.harness = Harness::new(&Config::of_mesos());
    bench.publish("service/team", |_| ());
    assert!(bench.harness.leading.published_volumes().is_some());
    secure(&mut bench.harness, Mode::Secure);
    bench.follow();
    assert!(bench.harness.leading.published_volumes().is_none());
}
