//! Tests opening the apps that release 0.4.0 has stored with its switch `defaults`.

use super::*;
use tepui_core::wire;
use tepui_mesos_v1::{protobuf, v1};
use tepui_workload::{ContainerKind, Conventions, Tmpfs, Volume, VolumeSource};

/// An app in which `/data` hides `/data/db`, with Mesos' conventions.
pub(super) fn nested() -> App {
    let mut app = resident("/db", 1);
    let container = app.container.as_mut().unwrap();
    container.kind = ContainerKind::Mesos;
    container.image = Some("postgres".into());
    for (path, source) in [("/data/db", "/srv/inner"), ("/data", "/srv/outer")] {
        container.volumes.push(Volume {
            container_path: path.into(),
            read_only: false,
            source: VolumeSource::Host(source.into()),
        });
    }
    app
}

/// Makes the stored entries those of release 0.4.0, and lets this release lead.
fn upgrade(bench: &mut Bench, stored: Option<Conventions>, change: impl Fn(&mut App)) {
    for (key, value) in &mut bench.entries {
        if key.starts_with(keys::DEFINITION) {
            let mut definition: Definition = wire::decode(value).unwrap();
            change(Arc::make_mut(&mut definition.app));
            let mut bytes = wire::encode(&definition);
            bytes[..2].copy_from_slice(&wire::OF_0_4.to_le_bytes());
            *value = bytes.into();
        }
    }
    if let Some(earlier_conventions) = stored {
        let config = Config {
            earlier_conventions,
            ..bench.config.clone()
        };
        let settings = wire::encode(&(1_u64, config));
        bench.entries.insert(keys::SETTINGS.into(), settings.into());
    }
    bench.fail_over();
}

fn upgraded(app: &App, stored: Option<Conventions>) -> Bench {
    let mut bench = Bench::new();
    bench.deploy(app);
    upgrade(&mut bench, stored, |_| {});
    bench.settle();
    bench
}

/// Whether the last task follows Docker, and whether it has the inner mount.
fn last_launch(bench: &Bench) -> (bool, bool) {
    let task: v1::TaskInfo = protobuf::decode(&bench.launched.last().unwrap().verbatim).unwrap();
    let container = task.container.unwrap();
    let mut paths = container.volumes.iter().map(|own| &own.container_path);
    let has_inner = paths.any(|path| path.as_deref() == Some("/data/db"));
    let follows_docker = container.options.and_then(|own| own.follows_docker);
    (follows_docker == Some(true), has_inner)
}

fn restart(bench: &mut Bench) {
    bench.change(Change::Restart(path("/db")));
    bench.settle();
}

#[test]
fn no_task_restarts_and_the_next_one_starts_as_before() {
    for (stored, expected) in [
        (None, (false, false)),
        (Some(Conventions::Mesos), (false, false)),
        (Some(Conventions::Docker), (true, true)),
    ] {
        let mut bench = upgraded(&nested(), stored);
        // The new leader's own settings must not change what the next one reads.
        bench.request(Request::StoreSettings).unwrap();
        bench.fail_over();
        bench.deploy(&nested());
        assert_eq!(bench.launched.len(), 1, "{stored:?}");
        restart(&mut bench);
        assert_eq!(last_launch(&bench), expected, "{stored:?}");
    }
}

#[test]
fn an_earlier_release_that_leads_again_with_another_setting_changes_no_app() {
    for (first, later, expected) in [
        (Conventions::Docker, Conventions::Mesos, (true, true)),
        (Conventions::Mesos, Conventions::Docker, (false, false)),
    ] {
        let mut bench = upgraded(&nested(), Some(first));
        bench.request(Request::StoreSettings).unwrap();
        upgrade(&mut bench, Some(later), |_| {});
        bench.settle();
        restart(&mut bench);
        assert_eq!(last_launch(&bench), expected, "{first:?}");
    }
}

#[test]
fn the_advice_for_a_hidden_persistent_volume_can_be_followed() {
    let at = |inner: &str| {
        let mut app = nested();
        let volumes = &mut app.container.as_mut().unwrap().volumes;
        volumes[1].container_path = inner.into();
        volumes[1].source = VolumeSource::Host(volumes[0].container_path.clone());
        app
    };
    let mut bench = upgraded(&at("/data/db"), Some(Conventions::Mesos));
    let changed = bench.try_change(put(&at("/data/db")), false).unwrap();
    let hints = &changed.hints;
    let has_advice = |hint: &Hint| hint.text.contains("move it to /unused/data/db");
    assert!(hints.iter().any(has_advice), "{hints:?}");

    let mut moved = at("/unused/data/db");
    moved.conventions = Some(Conventions::Docker);
    bench.deploy(&moved);
    assert_eq!(last_launch(&bench), (true, false));
}

#[test]
fn a_new_app_follows_docker_in_a_migrated_cluster() {
    let mut bench = upgraded(&app("/old", 1), Some(Conventions::Mesos));
    bench.deploy(&nested());
    bench.fail_over();
    restart(&mut bench);
    assert_eq!(last_launch(&bench), (true, true));
}

#[test]
fn a_hidden_mount_returns_only_if_it_is_listed_last() {
    let mut bench = upgraded(&nested(), Some(Conventions::Mesos));
    let mut with_tmpfs = nested();
    let options = &mut with_tmpfs.container.as_mut().unwrap().options;
    options.tmpfs.insert("/tmp".into(), Tmpfs::default());
    let mut of_docker = nested();
    of_docker.conventions = Some(Conventions::Docker);
    let problems = bench.refusal(put(&of_docker));
    assert!(problems[0].message.contains("/data/db was hidden"));

    for _ in 0..2 {
        bench.deploy(&with_tmpfs);
        assert_eq!(last_launch(&bench), (false, false));
    }
    assert!(!bench.refusal(put(&of_docker)).is_empty());
    of_docker.container.as_mut().unwrap().volumes.swap(1, 2);
    bench.deploy(&of_docker);
    assert_eq!(last_launch(&bench), (true, true));
}

#[test]
fn the_short_port_of_an_unchanged_file_restarts_nothing() {
    let mut app = nested();
    app.network = tepui_workload::Network::Bridge;
    app.ports[0].container_port = 80;
    let mut bench = upgraded(&app, Some(Conventions::Mesos));
    app.ports[0].is_internal = true;
    bench.deploy(&app);
    assert_eq!(bench.launched.len(), 1);
}

#[test]
fn a_volume_is_not_undeleted_below_a_mount_that_was_hidden() {
    let mut bench = upgraded(&nested(), Some(Conventions::Mesos));
    let key = Arc::clone(&bench.services.volumes()[0].key);
    bench.change(Change::DeleteApp(path("/db")));
    bench.settle();
    let mut again = nested();
    again.instances = 0;
    bench.deploy(&again);
    let undelete = Change::Attach {
        volumes: [key].into(),
        replace: [].into(),
    };
    let problems = bench.refusal(undelete);
    assert!(problems[0].message.contains("/data/db was hidden"));
}

#[test]
fn an_app_that_docker_engine_may_have_run_keeps_both_mounts() {
    let mut app = nested();
    app.container.as_mut().unwrap().kind = ContainerKind::Docker;
    let mut bench = upgraded(&app, Some(Conventions::Mesos));
    bench.deploy(&app);
    restart(&mut bench);
    assert_eq!(last_launch(&bench), (false, true));
}

#[test]
fn a_guard_stays_only_on_an_app_that_has_lost_what_it_guards() {
    let mut step = app("/db", 0);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    for is_still_step in [true, false] {
        let mut bench = Bench::new();
        bench.deploy(&app("/db", 0));
        upgrade(&mut bench, Some(Conventions::Docker), |app| {
            if is_still_step {
                app.lifecycle = step.lifecycle.clone();
            }
            let alias = "tepui-named-volumes";
            let secret = ".this-app-needs-tepui-0.4";
            app.secrets.sources.insert(alias.into(), secret.into());
            app.secrets.files.push((alias.into(), alias.into()));
        });
        let opened = bench.services.app(&path("/db")).unwrap().definition;
        assert_eq!(opened.app.secrets.is_empty(), is_still_step);
    }
}
