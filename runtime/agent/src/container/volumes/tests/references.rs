//! Tests of volumes that tasks mount by reference.

use super::*;
use tepui_core::ids::{ContainerId, FrameworkId};
use tepui_core::model::{TaskInfo, VolumeRef};
use tepui_isolation::launch::Numbering;
use tepui_mesos::v1::NamedVolumeMount;
use tepui_mesos::{convert, json};

const MOUNT: &str =
    r#"{"name":"/shop/data","role":"web/a","persistence_id":"v","container_path":"/data"}"#;

fn mount() -> NamedVolumeMount {
    json::decode(MOUNT.as_bytes()).unwrap()
}

fn opened(directories: &Directories, mount: &NamedVolumeMount) -> Result<PathBuf, String> {
    let numbering = Numbering {
        ids: crate::container::privileges::IDS,
        is_shifted: false,
    };
    named::open(directories, numbering, mount, None).map(|found| found.mount.directory)
}

#[test]
fn a_reference_leads_only_to_a_volume_with_its_data() {
    let bench = Bench::new();
    let directories = bench.restart();
    assert_eq!(opened(&directories, &mount()), Ok(bench.directory.clone()));
    for (role, id) in [("web/a", "w"), ("web a", "v"), ("web/a", "../web a/v")] {
        let other = NamedVolumeMount {
            role: Some(role.into()),
            persistence_id: Some(id.into()),
            ..mount()
        };
        let why = opened(&directories, &other).unwrap_err();
        assert!(
            why.starts_with("volume /shop/data: this agent has no volume"),
            "{why}"
        );
    }
    bench.unmount();
    assert!(
        opened(&directories, &mount())
            .unwrap_err()
            .contains("Mount its disk")
    );
    assert!(!bench.directory.exists());
}

#[test]
fn a_message_gets_no_more_than_the_master_has_authorized() {
    let allowed = |id: &str, read_only| VolumeRef {
        name: String::from("/shop/data"),
        role: Role::new("web/a").unwrap(),
        persistence_id: id.to_owned(),
        read_only,
    };
    assert_eq!(named::check(&[mount()], &[allowed("v", false)]), Ok(()));
    assert!(named::check(&[mount()], &[allowed("v", true)]).is_err());
    assert!(named::check(&[mount()], &[allowed("w", false)]).is_err());
}

#[test]
fn a_destroy_waits_for_the_last_container() {
    let bench = Bench::new();
    let framework_id = FrameworkId::new("f").unwrap();
    let text = format!(
        r#"{{"name":"t","task_id":{{"value":"t"}},"agent_id":{{"value":"a"}},"command":{{}},
            "executor":{{"executor_id":{{"value":"t"}},"command":{{}}}},
            "container":{{"type":"MESOS","named_volumes":[{MOUNT}]}}}}"#
    );
    let message = json::decode(text.as_bytes()).unwrap();
    let task: TaskInfo = convert::task::to_core(&message, &framework_id).unwrap();
    let executor = task.executor.clone().unwrap();
    let executor_id = executor.executor_id.clone();
    let history = SharedHistory::default();
    history.lock().apply(&Write::ExecutorLaunched {
        executor,
        container_id: ContainerId::new("c").unwrap(),
        command: true,
    });
    history.lock().apply(&Write::TaskLaunched {
        framework_id: framework_id.clone(),
        task: Arc::new(task),
        executor_id: executor_id.clone(),
        group: None,
    });
    let directories = Directories::new(bench.root.path(), None, history.clone());
    directories.recover(&bench.journal);

    destroy(&directories, &bench.volume);
    directories.check_all();
    assert!(bench.directory.join("file").exists());
    assert!(opened(&directories, &mount()).is_err());
    history.lock().apply(&Write::ExecutorExited {
        framework_id,
        executor_id,
    });
    directories.check_all();
    assert!(!bench.directory.exists());
}
