//! Tests which requests a cluster refuses while some of its nodes run the previous release.

use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::json;
use tepui_security::{api, secrets};
use tepui_testkit::identity::Identity;

const FORMER: &str = "--wire_version=5";

#[test]
fn secrets_and_securing_wait_for_all_masters_and_agents() {
    let mut cluster = Cluster::with_masters(3, &[]);
    cluster.start_agent(0, &[FORMER]);
    let follower = (cluster.until_agents() + 1) % 3;
    let answers = |cluster: &Cluster, status: u16, part: &str| {
        let secret = json!({ "name": "a", "value": "" });
        for (path, body) in [(secrets::SET, secret), (api::ENABLE, json!({}))] {
            until(&format!("{path} answers {status} {part}"), || {
                let answer = Identity::default().post(cluster.leading(), path, &body);
                assert!(status == 200 || answer.status != 200, "{path} was accepted");
                (answer.status == status && answer.text().contains(part)).then_some(())
            });
        }
    };
    cluster.masters[follower].kill();
    answers(&cluster, 409, "does not answer");
    // Simulate the previous release with an environment variable, which, unlike a flag, can be
    // removed from the `Command` later.
    cluster.masters[follower]
        .command
        .env("TEPUI_WIRE_VERSION", "5");
    cluster.masters[follower].start();
    answers(&cluster, 409, "Upgrade all masters first");
    cluster.masters[follower].kill();
    let upgraded = &mut cluster.masters[follower];
    upgraded.command.env_remove("TEPUI_WIRE_VERSION");
    // The previous release ignored this variable, so a leftover value must not stop the upgraded
    // master.
    upgraded.command.env("MESOS_TOKEN_FILE", "/missing");
    upgraded.start();
    answers(&cluster, 409, "Upgrade all agents first");
    cluster.agents[0].kill();
    cluster.start_agent(0, &[]);
    cluster.until_agents();
    answers(&cluster, 200, "");
}
