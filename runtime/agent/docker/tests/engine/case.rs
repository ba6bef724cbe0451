//! The fixture of one test: its own agent, and a sandbox.

use crate::host::{self, Host, IMAGE};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use tepui_docker::{
    Container, End, Engine, Logins, Resources, Rules, Running, Sandbox, Task, Timeouts,
};
use tepui_mesos::json as mesos;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Tests that stop or pause the engine take this lock exclusively, so that they run alone.
static TURNS: RwLock<()> = RwLock::const_new(());

/// A test's permit to use the engine.
enum Turn {
    Shared {
        _guard: RwLockReadGuard<'static, ()>,
    },
    Alone {
        _guard: RwLockWriteGuard<'static, ()>,
    },
}

pub struct Case {
    pub host: &'static Host,
    pub engine: Engine,
    pub directory: TempDir,
    /// The agent's id, which is also the prefix of its container ids.
    pub name: &'static str,
    pub resources: Resources,
    _turn: Turn,
}

impl Case {
    /// Creates the fixture. `None` if this machine cannot run an engine.
    pub async fn new(name: &'static str) -> Option<Case> {
        let turn = Turn::Shared {
            _guard: TURNS.read().await,
        };
        Case::with(name, turn)
    }

    /// Creates the fixture for a test that stops or pauses the engine, and so must run alone.
    pub async fn alone(name: &'static str) -> Option<Case> {
        let turn = Turn::Alone {
            _guard: TURNS.write().await,
        };
        Case::with(name, turn)
    }

    fn with(name: &'static str, turn: Turn) -> Option<Case> {
        let host = tokio::task::block_in_place(host::host)?;
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("records")).unwrap();
        Some(Case {
            host,
            engine: connect(host, name),
            directory,
            name,
            resources: Resources {
                cpus: 0.5,
                memory_bytes: 64 << 20,
                memory_max_bytes: Some(64 << 20),
                processes_max: Some(100),
                ports: vec![31_000..=31_004, 31_005..=31_009],
                ..Resources::default()
            },
            _turn: turn,
        })
    }

    /// A container that runs a shell script, with extra fields for its `DockerInfo` and
    /// `ContainerInfo`.
    pub fn container(&self, id: &str, script: &str, of_docker: Value, more: Value) -> Container {
        self.described(id, &json!({"value": script}), of_docker, more)
    }

    pub fn described(&self, id: &str, command: &Value, of_docker: Value, more: Value) -> Container {
        let mut container = json!({"type": "DOCKER", "docker": {"image": IMAGE}});
        let extend = |target: &mut Value, more: Value| {
            if let (Value::Object(target), Value::Object(more)) = (target, more) {
                target.extend(more);
            }
        };
        extend(&mut container["docker"], of_docker);
        extend(&mut container, more);
        let sandbox = self.sandbox(id).directory;
        let task = Task {
            container_id: &format!("{}-{id}", self.name),
            framework_id: "framework",
            task_id: id,
            container: &mesos::decode(container.to_string().as_bytes()).unwrap(),
            command: &mesos::decode(command.to_string().as_bytes()).unwrap(),
            environment: &BTreeMap::new(),
            role: "role",
            resources: &self.resources,
            sandbox: &sandbox,
        };
        let rules = Rules {
            host_paths: vec![self.directory.path().join("shared")],
            ..Rules::default()
        };
        Container::new(&task, &rules).unwrap()
    }

    pub fn sandbox(&self, id: &str) -> Sandbox {
        let directory = self.directory.path().join(id);
        fs::create_dir_all(&directory).unwrap();
        Sandbox {
            directory,
            record: self.directory.path().join("records").join(id),
            rotated: None,
        }
    }

    pub async fn start(&self, id: &str, script: &str) -> Running {
        self.start_with(id, script, json!({}), json!({})).await
    }

    pub async fn start_with(&self, id: &str, script: &str, docker: Value, more: Value) -> Running {
        let container = self.container(id, script, docker, more);
        self.engine
            .pull(&container, &Logins::default())
            .done()
            .await
            .unwrap();
        self.engine
            .start(container, self.sandbox(id))
            .await
            .unwrap()
    }

    /// Runs a script to its end.
    pub async fn run(&self, id: &str, script: &str) -> End {
        let running = self.start(id, script).await;
        let end = running.wait().await;
        running.remove().await.unwrap();
        end
    }

    pub fn path(&self, id: &str, name: &str) -> PathBuf {
        self.directory.path().join(id).join(name)
    }

    pub fn read(&self, id: &str, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(id, name)).unwrap_or_default()).into_owned()
    }

    /// Checks that nothing is left: no container, no record.
    pub async fn finish(self) {
        assert_eq!(self.engine.recover().await.unwrap(), []);
        let records = fs::read_dir(self.directory.path().join("records")).unwrap();
        assert_eq!(records.count(), 0);
    }
}

/// Connects to the engine as the agent `name`, with timeouts that are long enough for a busy
/// machine.
pub fn connect(host: &Host, name: &str) -> Engine {
    let timeouts = Timeouts {
        request: Duration::from_secs(60),
        health: Duration::from_millis(200),
        ..Timeouts::default()
    };
    Engine::connect_with(&host.socket(), name, timeouts)
}
