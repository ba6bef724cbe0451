//! A new cluster whose masters are started one at a time.

use crate::masters::cluster::text;
use crate::support::cluster::{Cluster, free_address};
use crate::support::{Running, tepui, until};
use serde_json::Value;
use tepui_testkit::node::Node;

/// Starts a master without `--id`, and with a `--masters` list that has no ids.
fn start(cluster: &mut Cluster, index: usize) {
    let mut command = tepui();
    let list = cluster.master_flag().replace("--master=", "--masters=");
    command.arg("master").arg(list);
    let work_dir = cluster.work_dir("master", index);
    cluster.masters[index] = Node::daemon(command, cluster.address(index), &work_dir);
    cluster.masters[index].start();
}

/// Waits until the first master logs `sentence`, and then checks the explanation in its pages and
/// in the commands' output.
fn explains(cluster: &Cluster, sentence: &str) {
    let master = &cluster.masters[0];
    until(sentence, || {
        master.log_text().contains(sentence).then_some(())
    });
    let listed = text(&cluster.run(0, &["masters"]).stdout);
    assert!(!listed.contains("leads"), "{listed}");
    for path in ["/ui/", "/ui/masters", "/ui/tasks", "/tepui/v1/tasks"] {
        until(path, || {
            master.api.get(path).text().contains(sentence).then_some(())
        });
    }
    for words in [
        &["status"][..],
        &["tasks"],
        &["masters", "list", "--timeout=1secs"],
    ] {
        until(words[0], || {
            let output = cluster.run(0, words);
            assert!(!output.status.success(), "{words:?}");
            text(&output.stderr).contains(sentence).then_some(())
        });
    }
}

#[test]
fn log_pages_and_commands_name_the_masters_that_are_missing() {
    let mut cluster = Cluster::new(3, None);
    let all = "and a new cluster needs all 3 to start (then any 2). Unresponsive:";
    start(&mut cluster, 0);
    explains(
        &cluster,
        &format!("1 of 3 answers, {all} {}", cluster.address(1)),
    );
    start(&mut cluster, 1);
    explains(
        &cluster,
        &format!("2 of 3 answer, {all} {}", cluster.address(2)),
    );
    start(&mut cluster, 2);
    cluster.leader();
    cluster.until_replicated();

    let version = env!("CARGO_PKG_VERSION");
    until("the list has each master's release", || {
        let list = cluster.says(0, &["masters", "list"]);
        assert!(list.contains(&cluster.members(&[1, 2, 3])), "{list}");
        let json = cluster.says(0, &["masters", "list", "--json"]);
        let json: Value = serde_json::from_str(&json).unwrap();
        let has_json = json["masters"][2]["release"]["version"] == version;
        (has_json && list.matches(&format!(" {version}")).count() == 3).then_some(())
    });

    cluster.masters[1].kill();
    cluster.masters[2].kill();
    explains(&cluster, "1 of 3 answers, 2 are needed");
}

#[cfg(feature = "zookeeper")]
#[test]
fn a_missing_zookeeper_is_reported() {
    let cluster = Cluster::new(0, None);
    let flag = format!("--master=zk://{}/mesos", free_address());
    let sentence = "no ZooKeeper accepts connections";
    let status = tepui().args(["status", &flag]).output().unwrap();
    assert!(text(&status.stderr).contains(sentence), "{status:?}");

    let mut agent = cluster.agent_node(&free_address(), 0, &[&flag]);
    agent.start();
    until("the agent logs it", || {
        agent.log_text().contains(sentence).then_some(())
    });
    let port = format!("--http_port={}", crate::support::free_ports(1)[0]);
    for words in [["service", &port], ["execute", "--command=true"]] {
        let log = cluster.path(words[0]);
        let _running = Running::start(tepui().args(words).arg(&flag), &log);
        let logged = || std::fs::read_to_string(&log).unwrap();
        until(words[0], || logged().contains(sentence).then_some(()));
    }
}
