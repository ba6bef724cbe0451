//! The data in persistent volumes is safe with default settings.

mod dumps;
mod limits;
mod named;
mod owners;
mod seeds;

use super::images::programs;
use super::installed::{Builder, Registry};
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use tepui_testkit::node::Node;

/// The host's id for the root user of an image.
const ROOT: u32 = 2_000_000_000;

/// The directory that the test image has prepared for its data, as PostgreSQL 18 does.
const DATA: &str = "/var/lib/postgresql";

/// A cluster with a scheduler of apps.
struct Site {
    _service: Node,
    cluster: Cluster,
}

impl Site {
    fn of(cluster: Cluster) -> Site {
        let service = cluster.service(&["--mesos_role=services", "--task_min_uptime=0"]);
        (cluster.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
        Site {
            _service: service,
            cluster,
        }
    }

    /// Runs a command that must succeed, and returns its output and its messages.
    #[track_caller]
    fn says(&self, words: &[&str]) -> String {
        let ran = self.cluster.run(0, words);
        let text = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        assert!(ran.status.success(), "{words:?}: {text}");
        text
    }

    #[track_caller]
    fn deploy(&self, definition: &Value) -> String {
        let path = self.cluster.path("definition.json");
        fs::write(&path, definition.to_string()).unwrap();
        self.says(&["run", path.to_str().unwrap(), "--yes", "--timeout=60s"])
    }

    /// The volume that an app uses, as `tepui volumes` lists it.
    fn volume(&self, app: &str) -> Value {
        until("the app uses a volume", || {
            let listed = self.cluster.says(0, &["volumes", app, "--json"]);
            let mut all = listed.lines().map(|line| line.parse::<Value>().unwrap());
            all.find(|one| one["state"] == "used")
        })
    }

    /// The host's directory of the volume that an app uses.
    fn directory(&self, app: &str) -> PathBuf {
        let id = self.volume(app)["id"].take();
        let name = format!("volumes/roles/services/{}.0", id.as_str().unwrap());
        until("the volume has a directory", || {
            let agents = 0..self.cluster.agents.len();
            let mut paths = agents.map(|index| self.cluster.work_dir("agent", index).join(&name));
            paths.find(|path| path.exists())
        })
    }
}

/// An app that runs `line` in an image, with a volume at [`DATA`].
fn app(id: &str, image: &str, line: &str) -> Value {
    json!({
        "id": id, "image": image, "cpus": 0.1, "mem": 32, "cmd": format!("{line}; exec sleep 600"),
        "volumes": [{ "path": DATA, "size": 16 }],
    })
}

/// An image that starts as root. [`DATA`] has the mode 1777 and one file, which belong to user 999.
fn database_image(registry: &Registry) -> String {
    registry.push(&database(), "lib/database:1", &[])
}

fn database() -> Builder {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("settings");
    fs::write(&file, "of the image").unwrap();
    for (path, mode) in [(data.path(), 0o1777), (&file, 0o640)] {
        chown(path, Some(999), Some(999)).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    let builder = Builder::new();
    builder
        .insert(programs().path(), "/bin")
        .insert(data.path(), DATA)
        .write("/etc/passwd", "postgres:x:999:999::/:/bin/sh\n")
        .configure(&["--config.volume", DATA]);
    builder
}

/// The owners of files in `directory`, as the container sees them.
fn owners<const N: usize>(directory: &Path, names: [&str; N]) -> [u32; N] {
    names.map(|name| directory.join(name).metadata().unwrap().uid() % ROOT)
}

fn until_exists(path: &Path) {
    until("the task writes its file", || path.exists().then_some(()));
}
