//! Tests opening entries that release 0.3.0 has changed without seeing their named volumes.
//!
//! This scheduler stands in for that release. It gets the entries as that release reads them:
//! without the steps of unknown deployments, and without the fields that it does not have.

use super::*;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_workload::SecretVersions;

/// A revision of the catalog in release 0.3.0.
#[derive(Serialize, Deserialize)]
struct Revision {
    version: Version,
    apps: Vec<(PathId, Option<Version>)>,
    groups: Vec<(PathId, Option<GroupInfo>)>,
}

/// The entries that the earlier release does not see, or reads only in part.
struct Unseen {
    skipped: Entries,
    truncated: Entries,
}

fn downgrade(cluster: &mut Cluster) -> Unseen {
    let entries = &mut cluster.host.bench.entries;
    let is_step = |key: &String| key.starts_with(keys::STEP);
    let skipped = entries.iter().filter(|(key, _)| is_step(key));
    let mut unseen = Unseen {
        skipped: skipped
            .map(|(key, value)| (key.clone(), Arc::clone(value)))
            .collect(),
        truncated: Entries::new(),
    };
    entries.retain(|key, _| !is_step(key));
    assert!(!entries.keys().any(|key| key.contains("versions")));
    for (key, value) in entries.iter_mut() {
        let seen = if key.starts_with(keys::DEFINITION) {
            let mut definition: Definition = wire::decode(value).unwrap();
            if let Some(container) = &mut Arc::make_mut(&mut definition.app).container {
                container.mounts.clear();
            }
            wire::encode(&definition)
        } else if key.starts_with(keys::REVISION) {
            wire::encode(&wire::decode::<Revision>(value).unwrap())
        } else {
            continue;
        };
        let original = core::mem::replace(value, seen.into());
        unseen.truncated.insert(key.clone(), original);
    }
    cluster.fail_over();
    let secrets = Request::Secrets(SecretVersions::new(BTreeMap::new()));
    cluster.host.bench.request(secrets).unwrap();
    cluster.host.run(3);
    unseen
}

fn upgrade(cluster: &mut Cluster, unseen: Unseen) {
    let entries = &mut cluster.host.bench.entries;
    entries.extend(unseen.skipped);
    for (key, original) in unseen.truncated {
        if let Some(value) = entries.get_mut(&key) {
            *value = original;
        }
    }
    cluster.fail_over();
    cluster.run(4);
}

#[test]
fn a_volume_that_the_earlier_release_took_for_a_stray_returns_to_its_app() {
    let mut cluster = Cluster::with_db();
    let (task, key) = (cluster.task("/shop/db"), cluster.key("/shop/data"));
    let unseen = downgrade(&mut cluster);
    assert_eq!(cluster.services().strays()[0].key, key);
    upgrade(&mut cluster, unseen);
    assert_eq!(cluster.task("/shop/db"), task);
    assert_eq!(cluster.services().strays(), []);
    assert_eq!(cluster.services().data_warnings(), []);
    assert_eq!(cluster.host.reserved(), [0, 0, 101]);
}

#[test]
fn a_volume_survives_the_removal_of_its_group_by_the_earlier_release() {
    let mut cluster = Cluster::with_config(Config {
        keep_volumes: Duration::ZERO,
        versions_max: 2,
        ..config()
    });
    let with_db = |size| {
        group(
            "/shop",
            &[volume("data", Some(size))],
            &[writer("/shop/db", "data")],
        )
    };
    cluster.deploy(with_db(50));
    cluster.deploy(with_db(60));
    cluster.deploy(with_db(70));
    let key = cluster.key("/shop/data");
    let unseen = downgrade(&mut cluster);
    cluster.host.change(Change::DeleteGroup(path("/shop")));
    // These push out the revisions that refer to earlier versions of the volume.
    cluster.host.change(put(&app("/a", 0)));
    cluster.host.change(put(&app("/b", 0)));
    upgrade(&mut cluster, unseen);
    assert_eq!(
        cluster.host.keys(VolumeState::Kept),
        [Arc::clone(&key)].into()
    );
    cluster.deploy(with_db(70));
    assert_eq!(cluster.key_in_use("/shop/db"), key);
}

#[test]
fn a_wipe_under_the_earlier_release_is_followed() {
    let mut cluster = Cluster::with_db();
    cluster.deploy(Change::DeleteGroup(path("/shop")));
    let key = cluster.key("/shop/data");
    let unseen = downgrade(&mut cluster);
    cluster.wipe(&key).unwrap();
    upgrade(&mut cluster, unseen);
    assert!(cluster.host.on_disk(0).is_empty() && cluster.services().volumes().is_empty());
}

#[test]
fn an_export_binds_apps_to_the_hosts_of_their_volumes() {
    let cluster = Cluster::with_db();
    let bench = &cluster.host.bench;
    let shop = path("/shop");
    let mut entries = export::select(&bench.entries, &|id| shop.contains(id))
        .unwrap()
        .entries;
    export::redact(&mut entries, &bench.config).unwrap();
    let apps = Vec::from_iter(entries.keys().filter_map(|key| export::app_of_entry(key)));
    assert_eq!(apps, [path("/shop/db")]);
    let reader = Services::of_entries(&bench.config, bench.now.wall, &entries).unwrap();
    let placement = reader.placement(&apps[0]).unwrap();
    assert_eq!(
        placement.census.pinned(),
        Some(&cluster.row("/shop/data").agent_id)
    );
    assert!(placement.definition.app.secrets.is_empty());
}
