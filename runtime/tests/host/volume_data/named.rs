//! A named volume keeps its files and owners, whichever apps and users mount it.

use super::{DATA, Site, database_image, owners, until_exists};
use crate::images::is_possible;
use crate::installed::Registry;
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// A group with a writer, which leaves a file with its name, and a reader that runs as root.
fn shop(image: &str, writer: &str, user: &str) -> Value {
    let app = |id: &str, user: &str, line: &str, read_only: bool| {
        json!({
            "id": id, "image": image, "user": user, "cpus": 0.1, "mem": 32,
            "cmd": format!("{line}; trap exit TERM; sleep 600 & wait"),
            "volumes": [{ "volume": "data", "path": DATA, "readOnly": read_only }],
        })
    };
    let writer = app(writer, user, &format!("touch {DATA}/{writer}"), false);
    let apps = [writer, app("reader", "root", "true", true)];
    json!({ "id": "/shop", "volumes": { "data": {} }, "apps": apps })
}

/// The index of the agent that has the volume, and its directory there.
fn home(site: &Site) -> (usize, PathBuf) {
    let id = site.volume("/shop/data")["id"].take();
    let name = format!("volumes/roles/services/{}.0", id.as_str().unwrap());
    until("the volume has a directory", || {
        let mut paths = (0..2).map(|index| (index, site.cluster.work_dir("agent", index)));
        paths.find_map(|(index, root)| root.join(&name).exists().then(|| (index, root.join(&name))))
    })
}

#[test]
fn a_named_volume_is_seeded_once_and_keeps_its_owners() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = database_image(&registry);
    let hosts = ["localhost", "127.0.0.1"];
    let mut cluster = Cluster::start(1, 0);
    for host in hosts {
        cluster.add_agent(&[&format!("--hostname={host}"), "--containerizers=mesos"]);
    }
    let site = Site::of(cluster);
    site.deploy(&shop(&image, "db", "postgres"));
    let (agent, first) = home(&site);
    until_exists(&first.join("db"));
    let in_reader = |line: &str| {
        let line = format!("cd {DATA}; {line} 2>&1; true");
        site.says(&["exec", "/shop/reader", "--", "sh", "-c", &line])
    };
    let seen = in_reader("cat settings; touch other");
    assert!(
        seen.contains("of the image") && seen.contains("Read-only file system"),
        "{seen}"
    );

    // One change renames the app and gives it another user.
    fs::remove_file(first.join("settings")).unwrap();
    site.deploy(&shop(&image, "store", "7"));
    until_exists(&first.join("store"));
    assert_eq!(owners(&first, [".", "db", "store"]), [999, 999, 7]);

    let agents = site.cluster.ask_masters("/slaves").unwrap();
    let mut agents = agents["slaves"].as_array().unwrap().iter();
    let other = agents.find(|one| one["hostname"] != hosts[agent]).unwrap();
    let other = other["id"].as_str().unwrap();
    site.says(&["volumes", "move", "/shop/data", "--to", other, "--yes"]);
    let (new_agent, moved) = home(&site);
    assert_ne!(new_agent, agent);
    assert_eq!(moved.metadata().unwrap().mode() & 0o7777, 0o1777);
    // The image's file has not returned, and the container sees the same owners.
    let listed = in_reader("busybox stat -c %n=%u . *");
    let listed = Vec::from_iter(listed.lines().filter(|line| line.contains('=')));
    assert_eq!(listed, [".=999", "db=999", "store=7"]);
}
