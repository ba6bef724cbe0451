//! Commands follow a scheduler's changes and a task's output, instead of polling for them.

use crate::support::secure::SecureCluster;

const VERSION: &str = "x-tepui-registry-version";

#[test]
fn masters_announce_changes_and_serve_output_from_an_offset() {
    let cluster = SecureCluster::start(&[]);
    let operator = cluster.operator();
    let get = |path: &str| operator.get(cluster.master(), &format!("/tepui/v1/{path}"));
    let jobs = get("jobs").expect(200);
    let version = jobs.header(VERSION).unwrap();
    get(&format!("next-change?after={}&millis=1", u64::MAX)).expect(204);
    get("next-change?after=soon").expect(400);

    let script = r"printf 'a\377b'; seq 200000; printf 'one\nno newline' >&2";
    let output = cluster.run(&["run", "--", script]);
    let numbers = String::from_iter((1..=200_000).map(|number| format!("{number}\n")));
    assert!(output.stdout == [b"a\xffb", numbers.as_bytes()].concat());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.ends_with("one\nno newline\n"), "{errors}");
    get(&format!("next-change?after={version}&millis=5000")).expect(200);

    let task = &get("tasks?state=finished").json()["items"][0];
    let [framework, id] = ["framework_id", "task_id"].map(|key| task[key].as_str().unwrap());
    let rest = get(&format!(
        "tasks/{framework}/{id}/download?path=stderr&from=4"
    ));
    assert_eq!(rest.expect(206).text(), "no newline");
}
