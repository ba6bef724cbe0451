//! Real programs from Debian's packages keep their data through a restart, an update and a move,
//! in images that start like the official ones. The cluster has the defaults of `tepui init`.

mod image;
mod postgres;
mod recipes;
mod redis;
mod wordpress;

use crate::installed::Registry;
use crate::support::needs::{apart, available};
use crate::support::until;
use image::Image;
use serde_json::{Value, json};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, io, thread};
use tepui_testkit::network::Namespace;
use tepui_testkit::support::mesh::{self, Mesh};

/// Whether the test `name` can run, and this process is the one in its own namespaces.
fn is_apart(module: &str, name: &str, programs: &[&str]) -> bool {
    if !crate::images::is_possible() || !mesh::is_supported() || !available(&["mmdebstrap"]) {
        return false;
    }
    // The new namespaces cannot reach Debian's mirror.
    for program in programs {
        image::prepare(program);
    }
    apart(module, name, "")
}

/// Two hosts, and a container registry from which both can pull.
struct Site<'a> {
    mesh: &'a Mesh,
    registry: Registry,
}

/// A deployed app with one instance and one volume.
struct App {
    definition: Value,
    /// The name of the image to which the app is updated.
    next_image: String,
}

/// The client of a program.
trait Client {
    /// Stores new data. The rounds count from 0.
    fn write(&self, round: usize);

    /// Checks that the program has the data of this many rounds.
    fn check(&self, rounds: usize);
}

impl Site<'_> {
    fn run(test: impl FnOnce(&Site<'_>)) {
        Mesh::run(2, |mesh| {
            let registry = Registry::start();
            for host in &mesh.cluster.hosts {
                forward(host.node.namespace.as_ref().unwrap(), &registry.address);
            }
            test(&Site { mesh, registry });
        });
    }

    /// Runs a command that changes an app. It must succeed, without a warning of lost data.
    #[track_caller]
    fn change(&self, words: &[&str]) {
        let words = [words, &["--yes", "--timeout=4m"]].concat();
        let ran = self.mesh.cluster.run(&words);
        let text = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        assert!(ran.status.success(), "{words:?}: {text}");
        for warning in ["SIGKILL", "as a VOLUME"] {
            assert!(!text.contains(warning), "{words:?}: {text}");
        }
    }

    /// Deploys a definition on the cluster network.
    #[track_caller]
    fn deploy(&self, definition: &Value) {
        let mut definition = definition.clone();
        definition["networks"] = json!([{ "mode": "container" }]);
        let path = self.mesh.cluster.path("app.json");
        fs::write(&path, definition.to_string()).unwrap();
        self.change(&["run", path.to_str().unwrap()]);
    }

    /// Pushes two versions of an image, and deploys the definition with the first.
    fn install(&self, image: &Image, mut definition: Value) -> App {
        let [first, next_image] = image.push(&self.registry);
        definition["image"] = json!(first);
        self.deploy(&definition);
        App {
            definition,
            next_image,
        }
    }

    /// Runs a program that must succeed in an app's container, and returns its output.
    #[track_caller]
    fn exec(&self, app: &str, words: &[&str]) -> String {
        let words = [&["exec", app, "--"], words].concat();
        self.mesh.cluster.says(&words).trim().to_owned()
    }

    /// The task of an app, once it is the only one and is healthy.
    fn task(&self, id: &str) -> Value {
        until("the app is healthy", || {
            let app = self.mesh.get(&format!("/v2/apps{id}?embed=apps.tasks"));
            let [task] = app["app"]["tasks"].as_array()?.as_slice() else {
                return None;
            };
            let is_healthy = task["healthCheckResults"][0]["alive"] == true;
            (is_healthy && app["app"]["deployments"] == json!([])).then(|| task.clone())
        })
    }

    fn restart(&self, app: &App) {
        self.change(&["restart", app.id()]);
    }

    fn update(&self, app: &App) {
        let mut definition = app.definition.clone();
        definition["image"] = json!(app.next_image);
        self.deploy(&definition);
        assert_eq!(self.exec(app.id(), &["cat", image::VERSION]), "2");
    }

    fn move_away(&self, app: &App) {
        let from = self.task(app.id())["host"].take();
        let mut hosts = self.mesh.cluster.hosts.iter();
        let to = &hosts.find(|host| from != *host.ip).unwrap().ip;
        self.change(&["volumes", "move", app.id(), "--to", to]);
        assert_eq!(self.task(app.id())["host"], **to);
    }

    /// Restarts, updates and moves each app. The client writes before each step, and checks all
    /// its data after it.
    fn assert_keeps_data(&self, apps: &[App], client: &impl Client) {
        let mut rounds = 0;
        client.write(rounds);
        for step in [Site::restart, Site::update, Site::move_away] {
            for app in apps {
                let before = self.task(app.id());
                step(self, app);
                assert_ne!(self.task(app.id())["id"], before["id"]);
                rounds += 1;
                client.check(rounds);
                client.write(rounds);
            }
        }
        client.check(rounds + 1);
    }
}

impl App {
    fn id(&self) -> &str {
        self.definition["id"].as_str().unwrap()
    }
}

/// Makes a loopback address of the caller's namespace reachable in `host`, until the process ends.
/// Agents pull without TLS only from loopback.
fn forward(host: &Namespace, address: &str) {
    let listener = host.enter(|| TcpListener::bind(address)).unwrap();
    let address = address.to_owned();
    let copy = |from: &TcpStream, to: &TcpStream| {
        let mut from = from.try_clone().unwrap();
        let mut to = to.try_clone().unwrap();
        thread::spawn(move || {
            // If a side has failed, the pull reports it.
            let _ = io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Write);
        });
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&address).unwrap();
            copy(&client, &server);
            copy(&server, &client);
        }
    });
}
