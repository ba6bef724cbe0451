//! Tests an app's log, and the permissions for it and for the terminal.

use crate::crawl::check;
use crate::{TestRequest, text};
use serde_json::Value;
use tepui_api::log::{Output, OutputQuery, Stream};
use tepui_api::model::{AgentState, Cluster, Sandbox, Task, TaskState};
use tepui_api::rights::{Caller, Object, Policy, Verb};
use tepui_api::sample::{self, NOW, Size};
use tepui_api::schedulers::Api;
use tepui_api::time::Moment;
use tepui_api::{Answer, Given, Need, Text, encoded};

const RUNNING: &str = "shop_web.aaaaaaaa-0000-0000-0000-000000000000";
const CRASHED: &str = "shop_web.bbbbbbbb-0000-0000-0000-000000000000";

/// Answers queries as a master would, from the files that `file` returns. A line that starts with a
/// digit was written that many seconds ago.
pub fn outputs<'a>(queries: &[OutputQuery], file: impl Fn(&OutputQuery) -> &'a str) -> Vec<Output> {
    let read = |query: &OutputQuery| {
        let whole = file(query);
        let size = whole.len() as u64;
        let offset = size.saturating_sub(query.bytes_max);
        let offset = offset.max(query.after.unwrap_or(0));
        let text = &whole[offset as usize..];
        let times = text.split_inclusive('\n').map(|line| {
            let seconds = line.chars().next()?.to_digit(10)?;
            Some(Moment(NOW.0 - u64::from(seconds) * 1000))
        });
        let part = Text {
            offset,
            length: size - offset,
            size,
            text: text.to_string(),
            times: times.collect(),
        };
        Output {
            query: query.clone(),
            parts: Ok(vec![part]),
        }
    };
    queries.iter().map(read).collect()
}

/// A cluster in which `/shop/web` has two tasks, and the id of their framework. The task of
/// `/shop/web.old` has an id with the same beginning.
fn cluster() -> (Cluster, String) {
    let mut cluster = sample::cluster(Size::Well);
    let mut frameworks = cluster.frameworks().values();
    let scheduler = frameworks.find(|one| one.api == Some(Api::Marathon));
    let framework_id = scheduler.unwrap().id.clone();
    let mut agents = cluster.agents().values();
    let agent = agents.find(|one| one.state == AgentState::InUse);
    let agent_id = agent.unwrap().id.clone();
    let other = "shop_web.old.cccccccc-0000-0000-0000-000000000000";
    for task_id in [RUNNING, CRASHED, other] {
        cluster.recall(Sandbox {
            found_by: agent_id.clone(),
            agent_id: agent_id.clone(),
            framework_id: framework_id.clone(),
            task_id: task_id.into(),
            ended_millis: NOW.0 - 4000,
            state: Some(TaskState::Failed),
            message: "Command exited with status 3".into(),
            ..Sandbox::default()
        });
    }
    let task = cluster.tasks().get(&framework_id, RUNNING).unwrap().clone();
    cluster.put_task(Task {
        state: TaskState::Running,
        ..task
    });
    (cluster, framework_id.to_string())
}

/// Requests the log, while the running task's stdout is `stdout`. Returns the lines and the
/// response.
fn read(query: &str, stdout: &str) -> (Vec<String>, Value) {
    let (cluster, _) = cluster();
    let address = format!("/tepui/v1/log?app=/shop/web&{query}");
    let request = TestRequest::get(&address);
    let Answer::Needs(Need::Outputs(queries)) = request.send(&cluster, None) else {
        panic!("{address} reads no output")
    };
    let outputs = outputs(&queries, |query| match (&*query.task_id, query.stream) {
        (RUNNING, Stream::Stdout) => stdout,
        (RUNNING, _) => "",
        (CRASHED, Stream::Stdout) => "9 up\n",
        (CRASHED, _) => "5 \x1b[31mPanic\x1b[0m\x07 at the end",
        (other, _) => panic!("{other} is of another app"),
    });
    let Answer::Done(response) = request.send(&cluster, Some(&Given::Outputs(outputs))) else {
        panic!("{address} has no end")
    };
    let log: Value = serde_json::from_slice(&response.body).unwrap();
    let lines = log["lines"].as_array().unwrap().iter().map(|line| {
        let words = ["instance", "stream", "text"].map(|key| line[key].as_str().unwrap());
        words.join(" ")
    });
    (lines.collect(), log)
}

fn after(log: &Value) -> String {
    format!("after={}", encoded(log["next"].as_str().unwrap()))
}

#[test]
fn the_log_merges_instances_by_time_and_continues_without_repeats() {
    let (lines, log) = read("", "7 one\n3 two\n0 thr");
    let expected = [
        "bbbbbbbb stdout 9 up",
        "aaaaaaaa stdout 7 one",
        "bbbbbbbb stderr 5 Panic\u{2407} at the end",
        "bbbbbbbb failure Failed: Command exited with status 3",
        "aaaaaaaa stdout 3 two",
    ];
    assert_eq!(lines, expected);
    let (lines, log) = read(&after(&log), "7 one\n3 two\n0 three\n");
    assert_eq!(lines, ["aaaaaaaa stdout 0 three"]);
    assert!(read(&after(&log), "7 one\n3 two\n0 three\n").0.is_empty());
    assert_eq!(read("after=x:,::,,1:2", "7 one\n3 two\n").0, expected);
    assert_eq!(read("q=pANIC", "7 one\n").0, [expected[2]]);
}

#[test]
fn a_flood_is_bounded_and_does_not_hide_a_chosen_crash() {
    let (_, log) = read("", "");
    let flood = "1 request\n".repeat(100_000) + "0 " + &"long".repeat(1000) + "\n";
    let (lines, log) = read(&after(&log), &flood);
    assert_eq!(lines.len(), 1000);
    assert!(log["lines_omitted"].as_u64().unwrap() > 10_000);
    assert!(lines[999].len() < 2100 && lines[999].ends_with('\u{2026}'));
    let (lines, _) = read(&format!("task={CRASHED}"), &flood);
    assert_eq!(lines.len(), 3);
    let (lines, _) = read("q=absent", &flood.repeat(2));
    assert!(
        lines[0].ends_with("of stdout were not searched."),
        "{lines:?}"
    );
}

struct Without(Verb);

impl Policy for Without {
    fn may(&self, _: &Caller, verb: Verb, _: &Object) -> bool {
        verb != self.0
    }
}

#[test]
fn the_log_and_the_terminal_are_sound_and_need_their_permissions() {
    let (cluster, framework_id) = cluster();
    let task = format!("/ui/tasks/{framework_id}/{RUNNING}");
    let terminal = format!("{task}/terminal");
    let log = format!("/ui/log?app=%2Fshop%2Fweb&task={RUNNING}");
    for (address, verb) in [
        (&log, Verb::AccessSandboxes),
        (&terminal, Verb::OpenTerminals),
    ] {
        let page = TestRequest::get(address).answer(&cluster);
        check(address, &page);
        assert!(!text(&page).contains("<script>alert"));
        let links = check(&task, &TestRequest::get(&task).answer(&cluster));
        assert!(links.contains(address), "{links:?}");
        let policy = Without(verb);
        let limited = |address: &str| {
            let request = TestRequest::get(address);
            let policy = &policy;
            TestRequest { policy, ..request }.answer(&cluster)
        };
        assert_eq!(limited(address).status, 403);
        assert!(!check(&task, &limited(&task)).contains(address));
    }
    let open = |task_id: &str, body: &str| {
        let address = format!("/tepui/v1/tasks/{framework_id}/{task_id}/terminal");
        match TestRequest::post(&address, body).send(&cluster, None) {
            Answer::Needs(Need::Terminal(_)) => 200,
            Answer::Needs(other) => panic!("{other:?}"),
            Answer::Done(response) => response.status,
        }
    };
    assert_eq!(open(RUNNING, r#"{"rows":24,"columns":80}"#), 200);
    assert_eq!(open(RUNNING, r#"{"rows":0,"columns":80}"#), 400);
    assert_eq!(open(CRASHED, r#"{"rows":24,"columns":80}"#), 409);
}
