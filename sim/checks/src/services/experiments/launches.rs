//! Experiments on what tasks receive at launch, and how the containers of a pod exit.

use super::super::bench::{Bench, Checked, SECOND, put, require};
use super::super::pods;
use super::Experiment;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Affected, App, HealthCheck, HealthProtocol, Intent, Task};
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_core::ids::TaskId;
use tepui_core::model::{TaskInfo, TaskState, TaskStatus};
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{CheckPort, DefaultUser, Fetch, Limit, Probe, TaskSpec};

pub(super) const ALL: &[Experiment] = &[
    tasks_get_their_definition,
    agents_get_the_checks_and_limits,
    only_accepted_roles_are_used,
    containers_get_their_own_parts,
    pods_serve_with_all_containers,
    a_failed_container_ends_its_instance,
    only_unchecked_containers_may_finish,
];

/// A pod with the containers `main` and `side`.
pub(super) fn pod(bench: &mut Bench, instances: u32) -> App {
    let mut app = bench.app("/web", instances);
    pods::convert(&mut app);
    pods::arrange(&mut app);
    app
}

fn variables(info: &TaskInfo) -> BTreeMap<&str, &str> {
    let all = info.command.iter().flat_map(|command| &command.environment);
    all.map(|(name, value)| (name.as_str(), value.as_str()))
        .collect()
}

fn require_variables(info: &TaskInfo, expected: &[(&str, &str)]) -> Checked {
    let given = variables(info);
    for (name, value) in expected {
        require(
            given.get(name) == Some(value),
            &format!("{name} is {value} in {given:?}"),
        )?;
    }
    Ok(())
}

fn tasks_get_their_definition(bench: &mut Bench) -> Checked {
    let prefix = bench.pick(&["", "MY_"]);
    bench.configure(|config| {
        config.env_prefix = prefix.into();
        config.user = DefaultUser::Named("default".into());
    })?;
    let mut app = bench.app("/shop/web", 1);
    (app.mem, app.disk) = (Scalar::from_units(96), Scalar::from_units(7));
    app.user = bench.pick(&[None, Some("web".into())]);
    app.ports.push(app.ports[0].clone());
    (app.ports[1].service_port, app.require_ports) = (10_050, bench.toss());
    app.env.insert("MESOS_HOSTNAME".into(), "own".into());
    app.labels.insert("team".into(), "blue".into());
    app.labels
        .insert(format!("{SECRET_VERSION_LABEL}password"), "1".into());
    bench.deploy(&app)?;
    let task = &bench.launches[0].task;
    let info = &bench.launches[0].infos[0];
    let is_fixed = task.host_ports[1] == 10_050;
    require(
        is_fixed || !app.require_ports,
        "requirePorts makes service ports host ports",
    )?;
    require_variables(
        info,
        &[
            (&format!("{prefix}HOST"), &task.agent.hostname),
            (&format!("{prefix}PORT0"), &task.host_ports[0].to_string()),
            (
                &format!("{prefix}PORT_10050"),
                &task.host_ports[1].to_string(),
            ),
            ("MESOS_TASK_ID", task.id.as_str()),
            ("MESOS_HOSTNAME", "own"),
            ("MARATHON_APP_ID", "/shop/web"),
            ("MARATHON_APP_VERSION", &task.definition.version.to_string()),
            ("MARATHON_APP_RESOURCE_CPUS", "1.0"),
            ("MARATHON_APP_RESOURCE_MEM", "96.0"),
            ("MARATHON_APP_RESOURCE_DISK", "7.0"),
            ("MARATHON_APP_LABEL_TEAM", "blue"),
        ],
    )?;
    let amounts = ["cpus", "mem", "disk"].map(|name| info.resources.scalar(name));
    require(
        amounts == [app.cpus, app.mem, app.disk],
        "a task gets its resources",
    )?;
    let command = info.command.as_ref().ok_or("a task has a command")?;
    let user = app.user.as_deref().or(Some("default"));
    require(
        command.value == "serve" && command.user.as_deref() == user,
        "it runs as its user",
    )?;
    let keys: Vec<&str> = info.labels.iter().map(|label| &*label.key).collect();
    require(
        keys == ["team"],
        "a task has its labels, but cannot request a previous secret",
    )
}

/// The task specifications that the permission check receives for the app.
fn outlines(bench: &Bench, app: &App) -> Checked<Vec<TaskSpec>> {
    let affected = bench
        .services
        .affected(&Intent::of(put(&[app]), false), bench.clock());
    let mut all = Vec::new();
    for one in affected.map_err(|why| format!("the app is refused: {why:?}"))? {
        if let Affected::App { outlines, .. } = one {
            all.extend(outlines);
        }
    }
    Ok(all)
}

fn agents_get_the_checks_and_limits(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    app.ports.push(app.ports[0].clone());
    let port = CheckPort::Index(1);
    let path = String::from("/health");
    let http = |https| Probe::Http {
        https,
        port,
        path: path.clone(),
    };
    let (protocol, probe) = bench.pick(&[
        (HealthProtocol::MesosHttp, http(false)),
        (HealthProtocol::MesosHttps, http(true)),
        (HealthProtocol::MesosTcp, Probe::Tcp(port)),
        (HealthProtocol::Command, Probe::Command("true".into())),
    ]);
    let check = HealthCheck {
        protocol,
        path: Some("health".into()),
        command: Some("true".into()),
        port_index: Some(1),
        delay: bench.seconds(1, 9),
        timeout: bench.seconds(10, 19),
        interval: bench.seconds(20, 29),
        grace_period: bench.seconds(30, 39),
        max_consecutive_failures: bench.number(0, 5),
        ..HealthCheck::default()
    };
    app.health_checks = vec![HealthCheck::default(), check.clone()];
    app.check = Some(HealthCheck {
        protocol: HealthProtocol::MesosTcp,
        ..check.clone()
    });
    (app.tty, app.limits.mem, app.linux.shm_mib) = (true, Some(Limit::Unlimited), Some(8));
    app.fetch = vec![Fetch::of_uri("http://files/app.tgz")];
    let spec = outlines(bench, &app)?
        .pop()
        .ok_or("a guard sees the outline of new tasks")?;
    let expected = tepui_workload::HealthCheck {
        probe,
        delay: check.delay,
        grace_period: check.grace_period,
        interval: check.interval,
        timeout: check.timeout,
        consecutive_failures: check.max_consecutive_failures,
        ipv6: false,
    };
    require(
        spec.health_check == Some(expected),
        "the agent gets its health check",
    )?;
    let given = (
        spec.tty,
        spec.limits,
        &spec.linux,
        &spec.fetch,
        spec.check.is_some(),
    );
    require(
        given == (true, app.limits, &app.linux, &app.fetch, true),
        "it gets all settings",
    )?;
    let pod = pod(bench, 1);
    require(
        outlines(bench, &pod)?.len() == 2,
        "a guard sees each container",
    )
}

fn only_accepted_roles_are_used(bench: &mut Bench) -> Checked {
    let own = vec![bench.config.role.clone()];
    let mut app = bench.app("/web", 1);
    if bench.toss() {
        bench.configure(|config| config.accepted_roles = own)?;
    } else {
        app.accepted_roles = own;
    }
    bench.put(&app)?;
    bench.stays(6 * SECOND, "unreserved resources are left", |b| {
        b.launched(&app) == 0
    })?;
    app.accepted_roles = vec![bench.pick(&[Role::any(), Role::new("other").expect("valid")])];
    bench.deploy(&app)
}

fn containers(task: &Task) -> [TaskId; 2] {
    let ids: Vec<TaskId> = task.members().map(|(_, id)| id).collect();
    ids.try_into().expect("the pod has two containers")
}

fn containers_get_their_own_parts(bench: &mut Bench) -> Checked {
    bench.configure(|config| config.user = DefaultUser::InsteadOfRoot("guest".into()))?;
    let mut app = pod(bench, 1);
    app.env.extend([
        ("SHARED".into(), "pod".into()),
        ("OWN".into(), "pod".into()),
    ]);
    let side = &mut app.pod.as_mut().expect("it is a pod").containers[1];
    side.env.insert("OWN".into(), "side".into());
    (side.user, side.kill_grace) = (Some("side".into()), Some(7 * SECOND));
    side.amounts.mem = Scalar::from_units(48);
    bench.deploy(&app)?;
    let task = Arc::clone(&bench.launches[0].task);
    let infos = bench.launches[0].infos.clone();
    let port = task.host_ports[0].to_string();
    let parts = [("main", "pod", "guest", 128), ("side", "side", "side", 48)];
    for (info, (name, own, user, mem)) in infos.iter().zip(parts) {
        let id = ("MARATHON_CONTAINER_ID", name);
        require_variables(
            info,
            &[id, ("ENDPOINT_WWW", &port), ("OWN", own), ("SHARED", "pod")],
        )?;
        let given = info
            .command
            .as_ref()
            .and_then(|command| command.user.as_deref());
        require(given == Some(user), "a container runs as its user")?;
        require(
            info.resources.scalar("mem") == Scalar::from_units(mem),
            "it has its memory",
        )?;
    }
    require(
        infos[1].kill_grace == Some(7 * SECOND),
        "it has its grace period",
    )?;
    let needed = Scalar::from_units(128 + 48 + 32);
    require(
        task.definition.app.mem == needed,
        "a pod needs its containers and its executor",
    )?;
    bench.kill(&task.id)?;
    bench.after(bench.config.drain, "each container is signalled", |b| {
        containers(&task).iter().all(|id| b.signalled(id) == 1)
    })
}

fn report_health(bench: &mut Bench, id: &TaskId, is_healthy: bool) -> Checked {
    let status = bench.status(id, TaskState::Running);
    bench.report(TaskStatus {
        healthy: Some(is_healthy),
        ..status
    })
}

fn pods_serve_with_all_containers(bench: &mut Bench) -> Checked {
    let mut app = pod(bench, 1);
    pods::check_side(&mut app);
    bench.program(&app).starts_after = SECOND;
    bench.put(&app)?;
    let task = bench.any_task(&app)?;
    let [main, side] = containers(&task);
    bench.process(&main).program.starts_after = 5 * SECOND;
    bench.wait(2 * SECOND)?;
    report_health(bench, &side, true)?;
    let rule = "an instance is ready when all containers run";
    bench.at_despite_failover(5 * SECOND, rule, |b| b.serving(&app) == 1)?;
    bench.report(bench.status(&main, TaskState::Starting))?;
    require(bench.serving(&app) == 1, "an old status changes nothing")?;
    report_health(bench, &side, false)?;
    require(
        bench.serving(&app) == 0,
        "it needs the checks of all containers",
    )?;
    bench.lose_host(bench.host_of(&task), TaskState::Unreachable)?;
    bench.at_once("an unreachable instance is replaced", |b| {
        b.launched(&app) == 2
    })
}

fn a_failed_container_ends_its_instance(bench: &mut Bench) -> Checked {
    let mut app = pod(bench, 1);
    app.backoff.first = bench.seconds(2, 4);
    bench.program(&app).stops_after = bench.seconds(0, 9) + SECOND / 2;
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let id = bench.pick(&containers(&task));
    let (state, delay) = bench.pick(&[
        (TaskState::Failed, app.backoff.first),
        (TaskState::Unknown, Duration::ZERO),
    ]);
    bench.exit(&id, state)?;
    require(
        !bench.keeps(&task.id),
        "an instance ends with a container that fails",
    )?;
    bench.after(delay, "it is replaced after its backoff", |b| {
        b.launched(&app) == 2
    })?;
    bench.within(15 * SECOND, "its other containers end", |b| {
        b.cluster.processes.len() == 2
    })?;
    let failure = bench.view(&app).last_failure.map(|failure| failure.state);
    require(
        state != TaskState::Failed || failure == Some(state),
        "the failure is shown",
    )
}

fn only_unchecked_containers_may_finish(bench: &mut Bench) -> Checked {
    let mut app = pod(bench, 1);
    let is_checked = bench.toss();
    if is_checked {
        pods::check_side(&mut app);
    }
    bench.put(&app)?;
    let task = bench.any_task(&app)?;
    let [main, side] = containers(&task);
    if is_checked {
        report_health(bench, &side, true)?;
    }
    bench.exit(&side, TaskState::Finished)?;
    if !is_checked {
        bench.maybe_fail_over()?;
        bench.stays(5 * SECOND, "the others continue", |b| {
            b.shows(&task.id, Task::is_ready)
        })?;
        bench.exit(&main, TaskState::Finished)?;
    }
    require(
        !bench.keeps(&task.id),
        "an instance ends with its checked or its last container",
    )?;
    bench.after(app.backoff.first, "it is replaced after its backoff", |b| {
        b.launched(&app) == 2
    })
}
