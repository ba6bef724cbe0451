//! Tests the rules for definitions, the limits on sizes, permissions and backups.

use super::*;

#[test]
fn a_name_means_the_nearest_volume_and_then_keeps_its_meaning() {
    let mut cluster = Cluster::new();
    cluster.deploy(shop(&["data"], &[]));
    let inner = writer("/shop/back/db", "data");
    cluster.deploy(put(&inner));
    let stored = cluster.services().stored_app(&inner.id).unwrap().clone();
    assert_eq!(stored.mounts()[0].volume, "/shop/data");
    assert!(cluster.submit(put(&inner)).is_unchanged);

    let mut nearer = update("/shop/back", &[volume("data", None)], &[]);
    nearer.apps = None;
    let mode = Mode::Put;
    cluster.deploy(Change::Group {
        group: nearer,
        mode,
    });
    assert!(cluster.submit(put(&stored)).is_unchanged);
    cluster.refuses(put(&inner), "/shop/back/data starts empty");

    cluster.refuses(put(&writer("/blog/db", "data")), "No group that contains");
    cluster.refuses(
        put(&writer("/blog/db", "/shop/data")),
        "No group that contains",
    );
    cluster.refuses(shop(&[], &[]), "cannot be removed while an app mounts it");
}

#[test]
fn an_update_without_volumes_leaves_them_alone() {
    let mut cluster = Cluster::with_db();
    let mut group = update("/shop", &[], &[]);
    group.volumes = None;
    let mode = Mode::Put;
    let changed = cluster.deploy(Change::Group { group, mode });
    assert_eq!((changed.volumes, changed.data), Default::default());
    assert!(cluster.row("/shop/data").is_open);
}

#[test]
fn what_cannot_work_is_refused_with_its_remedy() {
    let mut cluster = Cluster::new();
    let reader = |instances| mounting("/shop/web", instances, &[("data", Access::Read)]);
    let mut both = reader(1);
    let own = resident("/own", 1).container.unwrap().volumes;
    both.container.as_mut().unwrap().volumes = own;
    let mut fixed_port = reader(2);
    fixed_port.network = tepui_workload::Network::Bridge;
    fixed_port.ports[0].host_port = Some(8080);
    let mut backed_up = reader(1);
    backed_up.backup = Some(BackupPolicy::every(DAY));
    let apps = [
        (fixed_port, "has a fixed host port"),
        (backed_up, "set `backup` on each volume"),
        (
            App {
                instances: 2,
                ..writer("/shop/db", "data")
            },
            "`concurrent: true`",
        ),
        (
            App {
                every_agent: true,
                ..reader(1)
            },
            "on every agent",
        ),
        (
            App {
                constraints: constraint(&["hostname", "UNIQUE"]),
                ..reader(2)
            },
            "several hosts",
        ),
        (
            App {
                unreachable: UnreachableStrategy::DEFAULT,
                ..reader(1)
            },
            "disabled",
        ),
        (
            App {
                executor: "/bin/own".into(),
                ..reader(1)
            },
            "named volumes",
        ),
        (both, "cannot have both"),
    ];
    for (app, words) in apps {
        cluster.refuses(shop(&["data"], &[app]), words);
    }
    let beside = mounting("/shop/web", 1, &[("data", Access::Concurrent)]);
    let two = [writer("/shop/db", "data"), beside];
    cluster.refuses(
        shop(&["data"], &two),
        "Both /shop/db and /shop/web would write",
    );
    cluster.refuses(shop(&["data", "data"], &[]), "more than once");
    cluster.refuses(shop(&["my_data"], &[]), "lower-case letters");
    cluster.refuses(
        group("/shop", &[volume("data", Some(0))], &[]),
        "must be above",
    );

    // A suspended writer is allowed, but cannot be resumed.
    let tool = App {
        instances: 0,
        ..writer("/shop/tool", "data")
    };
    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data"), tool]));
    cluster.refuses(
        put(&writer("/shop/tool", "data")),
        "and another app would write",
    );
}

#[test]
fn an_administrator_can_limit_the_total_of_a_group() {
    let mut cluster = Cluster::with_config(Config {
        volume_limits: VolumeLimits {
            each_mib: Some(150),
            groups: [(path("/big"), 300)].into(),
        },
        ..config()
    });
    cluster.refuses(group("/shop", &[volume("data", None)], &[]), "needs a size");
    cluster.refuses(shop(&["a", "b"], &[]), "would have 200 MiB");
    cluster.deploy(shop(&["a"], &[]));
    let inner = || group("/shop/inner", &[volume("b", Some(100))], &[]);
    cluster.refuses(inner(), "/shop would have 200 MiB");
    cluster.deploy(group("/big", &[volume("a", Some(200))], &[]));

    let key = cluster.key("/shop/a");
    cluster.deploy(shop(&[], &[]));
    cluster.refuses(inner(), "including unused");
    cluster.wipe(&key).unwrap();
    cluster.deploy(inner());

    // A group above a new limit can still change.
    cluster.host.bench.config.volume_limits.each_mib = Some(10);
    cluster.fail_over();
    let mut backed_up = volume("b", Some(100));
    backed_up.backup = Some(VolumeBackup {
        policy: BackupPolicy::every(DAY),
        app: None,
    });
    cluster.deploy(group("/shop/inner", &[backed_up], &[]));
    cluster.refuses(
        group("/shop/inner", &[volume("b", Some(101))], &[]),
        "limited them to 10 MiB",
    );
}

fn with_command(app: Option<&str>) -> GroupVolume {
    let policy = BackupPolicy {
        command: Some("dump --password secret".into()),
        ..BackupPolicy::every(DAY)
    };
    GroupVolume {
        backup: Some(VolumeBackup {
            policy,
            app: app.map(path),
        }),
        ..volume("data", Some(100))
    }
}

#[test]
fn defining_and_mounting_need_permissions() {
    let cluster = Cluster::with_db();
    let affected = |change: Change| {
        let all = cluster
            .services()
            .affected(&Intent::of(change, false), cluster.host.bench.now);
        let describe = |one: Affected| match one {
            Affected::Volume(name) => format!("volume {name}"),
            Affected::App { id, outlines, .. } => format!("app {id} {}", outlines.len()),
            other => format!("{other:?}"),
        };
        Vec::from_iter(all.unwrap().into_iter().map(describe))
    };
    let reader = mounting("/shop/team/web", 1, &[("data", Access::Read)]);
    assert_eq!(
        affected(put(&reader)),
        ["app /shop/team/web 1", "volume /shop/data"]
    );
    let scale = Change::ScaleGroup(path("/shop"), Ratio::ZERO);
    assert_eq!(affected(scale), ["app /shop/db 0"]);
    let removal = Change::DeleteGroup(path("/shop"));
    assert_eq!(affected(removal), ["app /shop/db 0", "volume /shop/data"]);
    let command = group(
        "/shop",
        &[with_command(Some("/shop/db"))],
        &[writer("/shop/db", "data")],
    );
    assert_eq!(affected(command), ["volume /shop/data", "app /shop/db 1"]);
}

#[test]
fn the_directory_says_what_each_app_mounts() {
    let mut cluster = Cluster::with_db();
    let mounts = |cluster: &Cluster| {
        let all = directory(&cluster.host.bench).app_mounts.into_iter();
        Vec::from_iter(all.map(|one| format!("{} {} {}", one.app, one.volume, one.read_only)))
    };
    assert_eq!(mounts(&cluster), ["/shop/db /shop/data false"]);
    cluster.submit(put(&mounting("/shop/web", 1, &[("data", Access::Read)])));
    cluster.submit(Change::DeleteApp(path("/shop/db")));
    cluster.fail_over();
    assert_eq!(mounts(&cluster), ["/shop/web /shop/data true"]);
}

/// Plays agents without backups until the scheduler starts a copy, and fails that.
fn next_copy(cluster: &mut Cluster) -> Option<Arc<BackupCopy>> {
    answer_copy(cluster, Err(CopyFailure::Source("it exited".into())))
}

fn answer_copy(cluster: &mut Cluster, result: Result<u64, CopyFailure>) -> Option<Arc<BackupCopy>> {
    for _ in 0..8 {
        cluster.run(1);
        let mut ask = |request| {
            cluster
                .host
                .bench
                .request(Request::Backups(request))
                .unwrap()
        };
        let Reply::BackupJobs(jobs) = ask(BackupRequest::Poll) else {
            panic!("a poll returns jobs");
        };
        for job in jobs {
            match job {
                BackupJob::List { agent, serial } => {
                    let listing = Some(BackupListing {
                        backups: Vec::new(),
                        free_bytes: 1000,
                    });
                    let agent_id = agent.id.clone();
                    ask(BackupRequest::Listed {
                        agent_id,
                        serial,
                        listing,
                    });
                }
                BackupJob::Copy(copy) => {
                    let id = Arc::clone(&copy.label.id);
                    ask(BackupRequest::Copied { id, result });
                    return Some(copy);
                }
                other => panic!("there is no backup for {other:?}"),
            }
        }
    }
    None
}

#[test]
fn removing_a_volume_does_not_unlock_its_backups() {
    let mut cluster = Cluster::with_db();
    cluster.host.add("other");
    let with = |data: &GroupVolume| {
        group(
            "/shop",
            core::slice::from_ref(data),
            &[writer("/shop/db", "data")],
        )
    };
    let mut data = with_command(Some("/shop/db"));
    cluster.deploy(with(&data));
    answer_copy(&mut cluster, Ok(10)).unwrap();
    cluster.deploy(Change::DeleteGroup(path("/shop")));
    let needs_permission = |data: &GroupVolume| {
        let affected = cluster
            .services()
            .affected(&Intent::of(with(data), false), cluster.host.bench.now);
        affected
            .unwrap()
            .iter()
            .any(|one| matches!(one, Affected::Data { .. }))
    };
    assert!(!needs_permission(&data));
    data.backup.as_mut().unwrap().policy.keep = 1;
    assert!(needs_permission(&data));
}

#[test]
fn a_backup_runs_its_command_in_the_named_app() {
    let mut cluster = Cluster::with_db();
    cluster.host.add("other");
    let db = [writer("/shop/db", "data")];
    cluster.refuses(
        group("/shop", &[with_command(None)], &db),
        "must name the app",
    );
    cluster.refuses(
        group("/shop", &[with_command(Some("/idle"))], &db),
        "mounts this volume",
    );
    cluster.deploy(group("/shop", &[with_command(Some("/shop/db"))], &db));
    let copy = next_copy(&mut cluster).unwrap();
    assert!(copy.is_live && copy.label.volume == cluster.key("/shop/data"));
    assert_eq!(
        copy.command.as_ref().unwrap().task_id,
        cluster.task("/shop/db")
    );

    let mut exported = export::select(&cluster.host.bench.entries, &|_| true)
        .unwrap()
        .entries;
    export::redact(&mut exported, &cluster.host.bench.config).unwrap();
    let has_secret = |bytes: &Arc<[u8]>| bytes.windows(8).any(|part| part == b"password");
    assert!(!exported.values().any(has_secret));

    // A suspended app writes nothing, and a job's writes cannot be copied consistently.
    cluster.deploy(Change::ScaleGroup(path("/shop"), Ratio::ZERO));
    assert_eq!(next_copy(&mut cluster), None);
    cluster.jobs.insert("/shop/data", 1);
    assert_eq!(next_copy(&mut cluster), None);
    let failure = cluster
        .services()
        .backup_statuses()
        .remove(0)
        .failure
        .unwrap();
    assert!(failure.contains("needs a task of /shop/db"), "{failure}");
}

#[test]
fn a_volume_of_jobs_is_backed_up_and_live_only_while_mounted() {
    let mut cluster = Cluster::new();
    cluster.host.add("other");
    let mut data = volume("data", None);
    data.backup = Some(VolumeBackup {
        policy: BackupPolicy::every(DAY),
        app: None,
    });
    cluster.deploy(group("/shop", &[data], &[]));
    assert!(!next_copy(&mut cluster).unwrap().is_live);
    cluster.jobs.insert("/shop/data", 1);
    assert!(next_copy(&mut cluster).unwrap().is_live);
}
