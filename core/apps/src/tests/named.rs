//! Tests named volumes. This file has the helpers, and the tests of the main path.

mod data;
mod definitions;
mod downgrade;
mod hosts;
mod releases;
mod steps;
mod writers;

use super::hosts::{DAY, Host, config};
use super::*;
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::TaskId;
use tepui_core::message::directives::Directives;
use tepui_core::model::{MountReport, NamedVolume, VolumeDirectory, VolumeUsers};
use tepui_core::resources::Scalar;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::wire;
use tepui_workload::Mount;

pub(super) fn volume(name: &str, size_mib: Option<u64>) -> GroupVolume {
    GroupVolume {
        name: name.into(),
        size_mib,
        backup: None,
    }
}

pub(super) fn volume_id(name: &str) -> PathId {
    PathId::of_volume_name(name).expect("valid")
}

fn mount(volume: &str, path: &str, access: Access) -> Mount {
    Mount {
        volume: volume.into(),
        container_path: path.into(),
        read_only: access == Access::Read,
        is_concurrent: access == Access::Concurrent,
    }
}

/// A small app that mounts each volume at `/srv/INDEX`.
pub(super) fn mounting(id: &str, instances: u32, volumes: &[(&str, Access)]) -> App {
    let mut mounts = Vec::new();
    for (index, (volume, access)) in volumes.iter().enumerate() {
        mounts.push(mount(volume, &format!("/srv/{index}"), *access));
    }
    App {
        cpus: Scalar::from_milli(500).expect("valid"),
        mem: Scalar::from_units(100),
        container: Some(Container {
            kind: ContainerKind::Mesos,
            mounts,
            ..Container::default()
        }),
        unreachable: UnreachableStrategy::Disabled,
        ..app(id, instances)
    }
}

pub(super) fn writer(id: &str, volume: &str) -> App {
    mounting(id, 1, &[(volume, Access::Exclusive)])
}

fn update(id: &str, volumes: &[GroupVolume], apps: &[App]) -> GroupUpdate {
    GroupUpdate {
        id: path(id),
        apps: Some(apps.to_vec()),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: Some(volumes.to_vec()),
    }
}

fn group(id: &str, volumes: &[GroupVolume], apps: &[App]) -> Change {
    Change::Group {
        group: update(id, volumes, apps),
        mode: Mode::Put,
    }
}

/// The group `/shop` with these apps, and with volumes of 100 MiB.
pub(super) fn shop(volumes: &[&str], apps: &[App]) -> Change {
    let volumes = Vec::from_iter(volumes.iter().map(|name| volume(name, Some(100))));
    group("/shop", &volumes, apps)
}

fn directory(bench: &Bench) -> VolumeDirectory {
    let stored = bench.entries.get(VolumeDirectory::KEY);
    stored.map_or_else(VolumeDirectory::default, |bytes| {
        wire::decode(bytes).unwrap()
    })
}

/// Reports the stored directory as the master does, with this many foreign writers by volume.
pub(super) fn direct(bench: &mut Bench, jobs: &BTreeMap<&str, u32>) {
    let directory = directory(bench);
    let users = directory.volumes.iter().map(|row| {
        let count = jobs.get(row.name.as_str()).copied().unwrap_or(0);
        VolumeUsers {
            name: row.name.clone(),
            is_complete: true,
            count,
            writers: count,
            tasks: Vec::new(),
        }
    });
    let directives = Directives {
        mounts: Some(Arc::new(MountReport {
            revision: directory.revision,
            volumes: users.collect(),
        })),
        ..Directives::default()
    };
    bench.step(|services, now, step| services.on_directives(now, &directives, step));
}

/// Agents, and a master that reports who mounts the volumes.
struct Cluster {
    host: Host,
    /// The number of jobs that mount each volume.
    jobs: BTreeMap<&'static str, u32>,
}

impl Cluster {
    fn with_config(config: Config) -> Cluster {
        Cluster {
            host: Host::with_config(config, &app("/idle", 0)),
            jobs: BTreeMap::new(),
        }
    }

    fn new() -> Cluster {
        Cluster::with_config(config())
    }

    /// A cluster in which `/shop/db` writes to `/shop/data`.
    fn with_db() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.deploy(shop(&["data"], &[writer("/shop/db", "data")]));
        cluster
    }

    fn services(&self) -> &Services {
        &self.host.bench.services
    }

    fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            direct(&mut self.host.bench, &self.jobs);
            self.host.run(1);
        }
    }

    #[track_caller]
    fn submit(&mut self, change: Change) -> Changed {
        self.host.bench.try_change(change, true).unwrap()
    }

    #[track_caller]
    fn deploy(&mut self, change: Change) -> Changed {
        let changed = self.submit(change);
        self.run(8);
        assert_eq!(self.services().deployments(), []);
        changed
    }

    /// Makes a change with the order that these owners' volumes may start empty.
    fn start_empty(
        &mut self,
        change: Change,
        owners: &[PathId],
        dry_run: bool,
    ) -> Result<Changed, Error> {
        let mut intent = Intent::of(change, true);
        intent.start_empty = owners.iter().cloned().collect();
        let request = if dry_run {
            Request::plan(intent)
        } else {
            Request::apply(intent)
        };
        let reply = self.host.bench.request(request)?;
        Ok(reply.into_changed().expect("a change"))
    }

    /// Checks that even a forced change is refused, with these words.
    #[track_caller]
    fn refuses(&mut self, change: Change, words: &str) {
        let answer = self.host.bench.try_change(change, true);
        let Err(Error::Invalid(problems)) = &answer else {
            panic!("{answer:?}");
        };
        let mut messages = problems.iter().map(|problem| &problem.message);
        assert!(messages.any(|text| text.contains(words)), "{problems:?}");
    }

    #[track_caller]
    fn row(&self, name: &str) -> NamedVolume {
        directory(&self.host.bench).find(name).unwrap().clone()
    }

    #[track_caller]
    fn key(&self, name: &str) -> Arc<str> {
        let id = self.row(name).persistence_id;
        id.strip_suffix(".0").unwrap().into()
    }

    /// The key of the first volume that the app's only task mounts.
    #[track_caller]
    fn key_in_use(&self, app: &str) -> Arc<str> {
        let task_id = self.task(app);
        let mut launched = self.host.bench.launched.iter();
        let task = launched.find(|task| task.task_id == task_id).unwrap();
        task.mounts[0]
            .persistence_id
            .strip_suffix(".0")
            .unwrap()
            .into()
    }

    #[track_caller]
    fn task(&self, app: &str) -> TaskId {
        let mut ids = self.host.bench.task_ids(app);
        assert_eq!(ids.len(), 1, "{}", self.host.bench.why(app));
        ids.remove(0)
    }

    fn hosts_of(&self, app: &str) -> Vec<String> {
        let tasks = self.host.bench.view(app).tasks;
        tasks
            .values()
            .map(|task| task.agent.hostname.clone())
            .collect()
    }

    #[track_caller]
    fn says(&self, id: &str, words: &str) {
        let why = self.host.bench.why(id);
        assert!(why.contains(words), "{why}");
    }

    fn wipe(&mut self, key: &Arc<str>) -> Answer {
        self.host.bench.request(Request::Wipe(Arc::clone(key)))
    }

    fn fail_over(&mut self) {
        self.host.bench.fail_over();
        self.host.reconcile();
    }
}

#[test]
fn ids_have_their_own_namespace() {
    let id = path("/shop").named_volume("db").unwrap();
    assert_eq!(
        (id.as_str(), id.shown()),
        ("/shop/versions/db", "/shop/db".into())
    );
    assert_eq!(
        (id.group(), volume_id("/db").shown()),
        (Some(path("/shop")), "/db".into())
    );
    assert!(id.is_named_volume() && !path("/shop/db").is_named_volume());
    assert!(!path("/shop/versions").is_named_volume());
    assert_eq!(PathId::of_volume(&format!("{}.uuid", id.flat())), Some(id));
    for bad in ["", ".", "..", "a/b", "a_b"] {
        assert_eq!(path("/shop").named_volume(bad), Err(PathError::Segment));
    }
    let expected = tepui_mesos_v1::v1::NamedVolumeMount::RESOURCE_PATH;
    assert_eq!(RESOURCE_PATH, expected);
}

#[test]
fn apps_start_beside_their_volume_once_it_exists() {
    let mut cluster = Cluster::new();
    cluster.host.add("other");
    let web = mounting("/shop/web", 3, &[("db", Access::Read)]);
    cluster.submit(shop(&["db"], &[writer("/shop/db", "db"), web]));
    assert_eq!(directory(&cluster.host.bench).unplaced, ["/shop/db"]);
    cluster.says(
        "/shop/db",
        "It waits for the volume /shop/db. The volume needs one host",
    );
    cluster.host.run(1);
    cluster.says("/shop/db", "which is being created on host");
    assert!(!cluster.row("/shop/db").is_open);
    cluster.host.run(2);
    cluster.says("/shop/db", "leading master");
    assert_eq!(cluster.host.bench.launched.len(), 0);

    cluster.run(2);
    assert_eq!(cluster.hosts_of("/shop/web"), ["host"; 3]);
    assert_eq!(cluster.key_in_use("/shop/db"), cluster.key("/shop/db"));
    assert_eq!(cluster.host.on_disk(0), [cluster.key("/shop/db")].into());
    assert_eq!(cluster.host.reserved(), [0, 0, 101]);
    for task in &cluster.host.bench.launched {
        assert!(task.resources.reserved().is_empty());
        assert_eq!(task.mounts[0].read_only, task.name == "web.shop");
    }
    assert_eq!(cluster.services().deployments(), []);

    let before = cluster.host.bench.entries.clone();
    cluster.fail_over();
    stored::decode_again(&mut cluster.host.bench);
    cluster.run(2);
    assert_eq!(cluster.host.bench.entries, before);
}

#[test]
fn a_volume_is_no_app() {
    let mut cluster = Cluster::with_db();
    let id = volume_id("/shop/data");
    let services = cluster.services();
    assert_eq!(services.apps(&path("/shop")).len(), 1);
    assert!(services.app(&id).is_none() && services.stored_app(&id).is_none());
    assert!(services.app_versions(&id).is_none() && services.placement(&id).is_none());
    let statistics = services.statistics();
    assert_eq!((statistics.apps, statistics.groups), (2, 2));
    let shop = services.group(&path("/shop")).unwrap();
    assert_eq!((shop.apps.len(), shop.groups.len()), (1, 0));
    assert_eq!(shop.volumes, [volume("data", Some(100))]);
    let listed = services.volumes().remove(0);
    assert_eq!(listed.task_id, Some(cluster.task("/shop/db")));
    assert_eq!(services.named_volumes()[0].apps, [path("/shop/db")]);

    for change in [Change::DeleteApp(id.clone()), Change::Restart(id.clone())] {
        let answer = cluster.host.bench.try_change(change, true);
        assert_eq!(answer, Err(Error::NoApp(id.clone())));
    }
    cluster.refuses(put(&app(id.as_str(), 1)), "group named versions");
    cluster.deploy(Change::ScaleGroup(path("/shop"), Ratio::ZERO));
    assert!(cluster.row("/shop/data").is_open);
    cluster.deploy(Change::DeleteGroup(path("/shop")));
    let events = format!("{:?}", cluster.host.bench.events);
    assert!(!events.contains("versions/"), "{events}");
}

#[test]
fn a_volume_without_apps_or_size_is_created_and_can_grow() {
    let mut cluster = Cluster::new();
    let changed = cluster.deploy(group("/shop", &[volume("data", None)], &[]));
    assert_eq!(changed.volumes[0].after, Some(volume("data", None)));
    assert!(!changed.is_unchanged && changed.deployment.steps.is_empty());
    let row = cluster.row("/shop/data");
    assert!(row.is_open && row.is_unsized);
    assert_eq!(cluster.host.reserved(), [0, 0, 2]);

    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data")]));
    let task = cluster.task("/shop/db");
    let sized = |size| {
        group(
            "/shop",
            &[volume("data", size)],
            &[writer("/shop/db", "data")],
        )
    };
    cluster.deploy(sized(Some(300)));
    assert_eq!(
        (cluster.host.reserved(), cluster.task("/shop/db")),
        ([0, 0, 301], task)
    );
    assert!(!cluster.row("/shop/data").is_unsized);
    cluster.refuses(sized(Some(200)), "can only grow");

    cluster.deploy(sized(Some(9000)));
    let warning = cluster.services().data_warnings().remove(0);
    assert!(warning.text.contains("300 of 9000 MiB"), "{warning:?}");
    cluster.deploy(sized(Some(300)));
    assert_eq!(cluster.services().data_warnings(), []);
    assert_eq!(cluster.row("/shop/data").persistence_id, row.persistence_id);
}

#[test]
fn volumes_with_common_apps_form_a_set() {
    let mut cluster = Cluster::new();
    let both = mounting("/shop/web", 1, &[("a", Access::Read), ("b", Access::Read)]);
    cluster.deploy(shop(&["a", "b", "c"], &[writer("/shop/db", "a"), both]));
    let set = cluster.services().set_of(&volume_id("/shop/b"));
    assert_eq!(
        set.volumes,
        BTreeSet::from(["/shop/a", "/shop/b"].map(volume_id))
    );
    assert_eq!(
        set.apps,
        BTreeSet::from(["/shop/db", "/shop/web"].map(path))
    );
    assert!(
        cluster
            .services()
            .set_of(&volume_id("/shop/c"))
            .apps
            .is_empty()
    );

    // An app belongs to the set until its last task has stopped.
    cluster.submit(Change::DeleteApp(path("/shop/db")));
    assert_eq!(cluster.services().set_of(&volume_id("/shop/b")), set);
}
