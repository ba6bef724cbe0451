//! Tests the agent's v1 executor API.

use super::start;
use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::fake_master::{executor_task, framework_id, task};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::sync::Arc;
use tepui_core::ids::{ExecutorId, OperationUuid, TaskId};
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::model::{Reason, ResourceOperation, TaskInfo, TaskState};
use tepui_core::resources::{Disk, Reservation, ReservationType, Resources, Role, Volume};
use tepui_mesos::{protobuf, v1};
use tepui_testkit::http::Response;

const PATH: &str = "/api/v1/executor";

fn subscribe(unacknowledged: &[Value]) -> String {
    json!({
        "type": "SUBSCRIBE",
        "framework_id": { "value": "f1" },
        "executor_id": { "value": "e1" },
        "subscribe": { "unacknowledged_tasks": null, "unacknowledged_updates": unacknowledged },
    })
    .to_string()
}

fn status(task: &str, state: &str, uuid: &str) -> Value {
    json!({
        "task_id": { "value": task },
        "state": state,
        "source": "SOURCE_EXECUTOR",
        "executor_id": { "value": "e1" },
        "uuid": uuid,
        "timestamp": 1.5,
        "labels": { "labels": [{ "key": "k", "value": "v" }] },
    })
}

fn update(status: &Value) -> String {
    json!({
        "type": "UPDATE",
        "framework_id": { "value": "f1" },
        "executor_id": { "value": "e1" },
        "update": { "status": status },
    })
    .to_string()
}

fn post(cluster: &Cluster, path: &str, body: &str) -> Response {
    cluster.agents[0].api.send("POST", path, &[], body)
}

/// Subscribes as the executor. Retries until the agent is listening and has registered the
/// executor.
fn listen(cluster: &Cluster, unacknowledged: &[Value]) -> Exchange {
    let api = &cluster.agents[0].api;
    let body = subscribe(unacknowledged);
    let stream = until("the agent takes the subscription", || {
        let answer = Exchange::answered(api.begin("POST", PATH, &[], &body).ok()?);
        assert!([200, 400].contains(&answer.status), "{answer:?}");
        (answer.status == 200).then_some(answer)
    });
    assert_eq!(stream.header("content-type"), Some("application/json"));
    stream
}

fn next(stream: &mut Exchange) -> Value {
    stream.event().expect("the stream goes on")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_is_told_and_tells() {
    let (mut cluster, mut master, mut connection) = start().await;
    connection
        .run(vec![executor_task("t1", "e1", "sleep 1000")])
        .await;

    let mut stream = listen(&cluster, &[]);
    let subscribed = next(&mut stream);
    assert_eq!(subscribed["type"], "SUBSCRIBED");
    let told = &subscribed["subscribed"];
    assert_eq!(told["executor_info"]["executor_id"]["value"], "e1");
    assert_eq!(told["framework_info"]["id"]["value"], "f1");
    assert_eq!(told["agent_info"]["id"]["value"], "agent-1");
    assert!(told["container_id"]["value"].is_string());
    let launch = next(&mut stream);
    assert_eq!(launch["launch"]["task"]["task_id"]["value"], "t1");
    // The test subscribes on behalf of the executor, possibly before the executor's own process has
    // started.
    until("the process has started", || {
        let listed = post(&cluster, "/api/v1", r#"{"type":"GET_CONTAINERS"}"#);
        listed.text().contains("executor_pid").then_some(())
    });

    let running = status("t1", "TASK_RUNNING", "AAAAAAAAQACAAAAAAAAAAQ==");
    assert_eq!(post(&cluster, PATH, &update(&running)).status, 202);
    let acknowledged = next(&mut stream);
    assert_eq!(
        acknowledged["acknowledged"]["uuid"],
        "AAAAAAAAQACAAAAAAAAAAQ=="
    );
    let seen = connection.until("t1", TaskState::Running).await;
    let more: v1::TaskStatus = protobuf::decode(&seen.verbatim).unwrap();
    assert_eq!(more.labels.unwrap().labels.len(), 1);
    let container = more.container_status.unwrap();
    assert!(container.executor_pid.is_some(), "{container:?}");

    messages_pass(&cluster, &mut connection, &mut stream).await;

    // After the agent's restart the executor sends its unacknowledged updates again.
    cluster.agents[0].start();
    let finished = status("t1", "TASK_FINISHED", "AAAAAAAAQACAAAAAAAAAAg==");
    let mut stream = listen(&cluster, &[json!({ "status": finished })]);
    assert_eq!(next(&mut stream)["type"], "SUBSCRIBED");
    assert_eq!(next(&mut stream)["type"], "ACKNOWLEDGED");
    let mut connection = master.registered().await;
    connection.until("t1", TaskState::Finished).await;

    connection
        .say(ToAgent::ShutdownExecutor {
            framework_id: framework_id(),
            executor_id: ExecutorId::new("e1").unwrap(),
        })
        .await;
    assert_eq!(next(&mut stream)["type"], "SHUTDOWN");
}

async fn messages_pass(
    cluster: &Cluster,
    connection: &mut crate::support::fake_master::Connection,
    stream: &mut Exchange,
) {
    let call = json!({
        "type": "MESSAGE",
        "framework_id": { "value": "f1" },
        "executor_id": { "value": "e1" },
        "message": { "data": "cGluZw==" },
    });
    assert_eq!(post(cluster, PATH, &call.to_string()).status, 202);
    loop {
        if let ToMaster::ExecutorMessage { data, .. } = connection.receive().await {
            assert_eq!(&*data, b"ping");
            break;
        }
    }
    connection
        .say(ToAgent::FrameworkMessage {
            framework_id: framework_id(),
            executor_id: ExecutorId::new("e1").unwrap(),
            data: Arc::from(*b"pong"),
        })
        .await;
    assert_eq!(next(stream)["message"]["data"], "cG9uZw==");
    connection
        .say(ToAgent::Kill {
            framework_id: framework_id(),
            task_id: TaskId::new("t1").unwrap(),
            grace: None,
        })
        .await;
    assert_eq!(next(stream)["kill"]["task_id"]["value"], "t1");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_make_no_sense_change_nothing() {
    let (cluster, _master, mut connection) = start().await;
    let unknown = post(&cluster, PATH, &subscribe(&[]));
    assert_eq!(
        (unknown.status, unknown.text().as_str()),
        (400, "Framework cannot be found")
    );
    connection
        .run(vec![executor_task("t1", "e1", "sleep 1000")])
        .await;
    let running = status("t1", "TASK_RUNNING", "AAAAAAAAQACAAAAAAAAAAQ==");
    let early = until("the executor is known", || {
        let answer = post(&cluster, PATH, &update(&running));
        (answer.status != 400).then_some(answer)
    });
    assert_eq!(
        (early.status, early.text().as_str()),
        (403, "Executor is not subscribed")
    );
    let mut stream = listen(&cluster, &[]);
    next(&mut stream);
    next(&mut stream);
    let staging = status("t1", "TASK_STAGING", "AAAAAAAAQACAAAAAAAAAAQ==");
    let short = status("t1", "TASK_RUNNING", "AAAA");
    for (body, text) in [
        ("{".to_owned(), "Failed to parse body into JSON"),
        ("{}".to_owned(), ""),
        (update(&staging), "TASK_STAGING"),
        (update(&short), "Not a valid UUID"),
        (
            subscribe(&[]).replace("e1", "../e1"),
            "Executor cannot be found",
        ),
    ] {
        let answer = post(&cluster, PATH, &body);
        assert_eq!(answer.status, 400, "{body}");
        assert!(answer.text().contains(text), "{body}: {}", answer.text());
    }
    assert_eq!(post(&cluster, PATH, &update(&running)).status, 202);
    connection.until("t1", TaskState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_fetched_before_a_task_starts() {
    let (cluster, _master, mut connection) = start().await;
    let source = cluster.path("script.sh");
    fs::write(&source, "echo fetched").unwrap();
    let mut info = (*task("t1", "cat some/where/run.sh; ./some/where/run.sh")).clone();
    let uri = v1::command_info::Uri {
        value: Some(source.display().to_string()),
        executable: Some(true),
        output_file: Some("some/where/run.sh".to_owned()),
        ..v1::command_info::Uri::default()
    };
    let mut wire = tepui_mesos::convert::task::to_v1(&info);
    wire.command.as_mut().unwrap().uris.push(uri);
    info.verbatim = protobuf::encode(&wire).into();
    let mut missing = info.clone();
    missing.task_id = TaskId::new("t2").unwrap();
    wire.command.as_mut().unwrap().uris[0].value = Some("/no/such/file".to_owned());
    missing.verbatim = protobuf::encode(&wire).into();
    connection
        .run(vec![Arc::new(info), Arc::new(missing)])
        .await;
    connection.until("t1", TaskState::Finished).await;
    let failed = connection.until("t2", TaskState::Failed).await;
    assert!(failed.message.contains("/no/such/file"), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_cannot_be_decoded_reaches_no_executor() {
    let (cluster, _master, mut connection) = start().await;
    let cut_off = |task: Arc<TaskInfo>| {
        let whole = protobuf::encode(&tepui_mesos::convert::task::to_v1(&task));
        Arc::new(TaskInfo {
            verbatim: whole[..whole.len() - 1].into(),
            ..(*task).clone()
        })
    };
    connection.run(vec![cut_off(task("t1", "true"))]).await;
    let failed = connection.until("t1", TaskState::Failed).await;
    assert!(failed.message.contains("cannot be decoded"), "{failed:?}");
    let custom = executor_task("t2", "e1", "sleep 1000");
    connection.run(vec![cut_off(custom)]).await;
    let _stream = listen(&cluster, &[]);
    let lost = connection.until("t2", TaskState::Lost).await;
    assert!(lost.message.contains("cannot be decoded"), "{lost:?}");
}

/// A dynamically reserved disk resource. If `volume` is given, it is a persistent volume with that
/// id and path.
fn disk(mib: u32, volume: Option<(&str, &str)>) -> Resources {
    let space: Resources = format!("disk:{mib}").parse().unwrap();
    Resources::new(space.iter().map(|item| {
        let mut item = item.clone();
        let role = Role::new("web").unwrap();
        item.kind.reservations.push(Reservation {
            kind: ReservationType::Dynamic,
            ..Reservation::fixed(role)
        });
        item.kind.disk = volume.map(|(id, path)| Disk {
            volume: Some(Volume::new(id, path)),
            source: None,
        });
        item
    }))
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_task_of_a_running_executor_finds_its_volume() {
    let (cluster, _master, mut connection) = start().await;
    let volumes = [("v2", "data"), ("v3", "data")].map(|volume| disk(16, Some(volume)));
    let reserve = ResourceOperation::Reserve {
        source: Resources::default(),
        resources: disk(32, None),
    };
    let create = volumes
        .clone()
        .map(|volumes| ResourceOperation::Create { volumes });
    for (number, operation) in [reserve].into_iter().chain(create).enumerate() {
        let operate = ToAgent::Operate {
            uuid: OperationUuid([number as u8; 16]),
            operation_id: None,
            framework_id: None,
            operation: Arc::new(operation),
        };
        connection.say(operate).await;
    }
    let [second, third] = ["t2", "t3"].map(|id| executor_task(id, "e1", ""));
    let [second, third] = [(second, &volumes[0]), (third, &volumes[1])].map(|(task, volume)| {
        let resources = task.resources.checked_add(volume).unwrap();
        Arc::new(TaskInfo {
            resources,
            ..(*task).clone()
        })
    });
    let first = executor_task("t1", "e1", "sleep 1000");
    let executor = first.executor.clone();
    let of_first = |task: Arc<TaskInfo>| {
        let executor = executor.clone();
        Arc::new(TaskInfo {
            executor,
            ..(*task).clone()
        })
    };
    connection.run(vec![first]).await;
    let mut stream = listen(&cluster, &[]);
    assert_eq!(next(&mut stream)["type"], "SUBSCRIBED");
    assert_eq!(next(&mut stream)["type"], "LAUNCH");
    let runs = "agent/slaves/agent-1/frameworks/f1/executors/e1/runs/latest";
    let sandbox = cluster.path(runs);
    // The test subscribes on behalf of the executor, possibly before the executor's own process has
    // started.
    until("the executor has its sandbox", || {
        sandbox.join("stdout").exists().then_some(())
    });
    connection.run(vec![of_first(second)]).await;
    let launch = next(&mut stream);
    assert_eq!(launch["launch"]["task"]["task_id"]["value"], "t2");
    let link = fs::read_link(sandbox.join("data")).unwrap();
    assert!(link.ends_with("volumes/roles/web/v2"), "{link:?}");
    // The path of this task's volume is already in use. As with Mesos, this stops the executor.
    connection.run(vec![of_first(third)]).await;
    let lost = connection.until("t3", TaskState::Lost).await;
    assert_eq!(lost.reason, Some(Reason::ContainerUpdateFailed), "{lost:?}");
}

/// The CPU time that the agent needs to pass tasks on to one executor, in nanoseconds.
async fn nanos_to_launch(count: usize) -> u64 {
    let (cluster, _master, mut connection) = start().await;
    let task = |number| executor_task(&format!("t{number}"), "e1", "sleep 1000");
    connection.run(vec![task(0)]).await;
    let mut stream = listen(&cluster, &[]);
    assert_eq!(next(&mut stream)["type"], "SUBSCRIBED");
    assert_eq!(next(&mut stream)["type"], "LAUNCH");
    let pid = cluster.agents[0].running.as_ref().unwrap().child.id();
    let nanos = || -> u64 {
        let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
        let times = threads.filter_map(|thread| {
            let stat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            stat.split(' ').next()?.parse::<u64>().ok()
        });
        times.sum()
    };
    let before = nanos();
    connection.run((1..=count).map(task).collect()).await;
    let mut launched = 0;
    while launched < count {
        if next(&mut stream)["type"] == "LAUNCH" {
            launched += 1;
        }
    }
    nanos() - before
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is a benchmark"]
async fn the_cost_of_a_launch_does_not_grow_with_the_tasks_of_its_executor() {
    let few = nanos_to_launch(300).await;
    let many = nanos_to_launch(3_000).await;
    let ratio = many as f64 / few as f64;
    eprintln!("ten times the tasks cost {ratio:.1} times the CPU: {few} and {many} ns");
    assert!(ratio < 25.0);
}
