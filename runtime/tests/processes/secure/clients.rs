//! Tests that third-party clients can use a secure cluster with the settings in the guide.

use crate::support::cluster::free_address;
use crate::support::needs::{available, python_with};
use crate::support::secure::SecureCluster;
use crate::support::{Running, http_json, until};
use serde_json::json;
use std::fs;
use std::process::Command;

const MARATHON: &str = r#"
import os, sys
from marathon import MarathonApp, MarathonClient, MarathonHttpError

def client(password):
    return MarathonClient(sys.argv[1], username="shop", password=password, verify=sys.argv[2])

def status(call):
    try:
        call()
    except MarathonHttpError as error:
        return error.status_code

shop = client(os.environ["TOKEN"])
app = MarathonApp(cmd="true", user="www", instances=0, env={"A": {"secret": "db"}})
# The constructor would make an object, which this client cannot encode since Python 3.10.
app.secrets = {"db": {"source": "shop/db"}}
shop.create_app("/shop/web", app)
listed, = shop.list_apps()
assert (listed.id, listed.secrets["db"].source) == ("/shop/web", "shop/db")
assert status(lambda: shop.create_app("/bank", app)) == 403
assert status(client("wrong").list_apps) == 401
"#;

#[test]
fn marathon_python_and_prometheus_work_with_tokens() {
    let (Some(mut python), true) = (python_with("marathon"), available(&["prometheus"])) else {
        return;
    };
    let cluster = SecureCluster::start(&[]);
    let token = cluster.principal("prometheus", &json!({ "may": ["metrics"] }));
    fs::write(cluster.path("prometheus.token"), token).unwrap();
    let scrape = json!({
        "job_name": "masters", "scrape_interval": "1s", "scheme": "https",
        "tls_config": { "ca_file": cluster.authority_file() },
        "authorization": { "credentials_file": "prometheus.token" },
        "static_configs": [{ "targets": [cluster.master()] }],
    });
    let config = json!({ "scrape_configs": [scrape] });
    fs::write(cluster.path("prometheus.yml"), config.to_string()).unwrap();
    let mut prometheus = Command::new("prometheus");
    let address = free_address();
    prometheus.current_dir(cluster.directory()).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=samples",
        &format!("--web.listen-address={address}"),
    ]);
    let _prometheus = Running::start(&mut prometheus, &cluster.path("prometheus.log"));

    let permissions =
        json!({ "may": ["run"], "apps": ["/shop/%"], "users": ["www"], "secrets": ["shop/%"] });
    python.env("TOKEN", cluster.principal("shop", &permissions));
    python.args(["-c", MARATHON, &format!("https://{}", cluster.service())]);
    let output = python.arg(cluster.authority_file()).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    until("Prometheus has a sample", || {
        let answer = http_json(&address, "/api/v1/query?query=tepui_master_elected")?;
        (answer["data"]["result"][0]["value"][1] == "1").then_some(())
    });
}
