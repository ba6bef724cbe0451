//! Images and registries as found in practice: with logins, private certificates and unusual users.

use super::Host;
use super::docker::docker;
use super::images::programs;
use super::installed::{Builder, Registry};
use super::server::{Reply, Server};
use crate::support::framework::{Framework, little, task};
use crate::support::needs::{available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use tepui_testkit::docker::Engine;

/// The flag that makes the agent run `DOCKER` tasks with its built-in containerizer.
const WITHOUT_ENGINE: &str = "--containerizers=mesos";

fn is_possible() -> bool {
    is_root() && available(&["docker-registry", "umoci", "skopeo", "busybox", "openssl"])
}

fn with_shell() -> Builder {
    let builder = Builder::new();
    builder.insert(programs().path(), "/bin");
    builder
}

/// A task that pulls its image even if the host already has it.
fn pulling(name: &str, line: &str, image: &str) -> Value {
    let mut task = task(name, line, &little());
    task["container"] = docker(image);
    task["container"]["docker"]["force_pull_image"] = true.into();
    task
}

fn expect(framework: &mut Framework, task: Value, state: &str) -> Value {
    let name = task["task_id"]["value"].as_str().unwrap().to_owned();
    framework.launch(&[task]);
    framework.until(&name, state)
}

#[test]
fn images_have_high_ids_and_their_own_files_of_the_network() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let builder = with_shell();
    builder.configure(&["--config.user", "1000680000:100000"]);
    let image = registry.push(&builder, "high:1", &[]);
    let before = fs::read("/etc/hosts").unwrap();
    for (number, users) in ["ordinary", "root"].into_iter().enumerate() {
        let host = Host::start(&[WITHOUT_ENGINE, &format!("--task_users={users}")]);
        let mut framework = host.framework(false);
        let line = "test $(id -u):$(id -g) = 1000680000:100000 && touch $MESOS_SANDBOX/file && \
                    ! test -w /etc/hosts";
        expect(
            &mut framework,
            pulling("user", line, &image),
            "TASK_FINISHED",
        );
        // Compare inodes first, so that the task never writes to the host's own `/etc/hosts`.
        let inode = std::os::unix::fs::MetadataExt::ino(&fs::metadata("/etc/hosts").unwrap());
        let line = format!(
            "! ls -i /etc/hosts | grep -w {inode} && grep localhost /etc/hosts && \
             echo 10.0.0.1 own{number} >> /etc/hosts && grep own{number} /etc/hosts"
        );
        let mut root = pulling("root", &line, &image);
        root["command"]["user"] = "root".into();
        expect(&mut framework, root, "TASK_FINISHED");
    }
    assert_eq!(fs::read("/etc/hosts").unwrap(), before);
}

#[test]
fn a_self_signed_certificate_is_trusted_by_flag_or_variable() {
    if !is_possible() {
        return;
    }
    let registry = Registry::with_tls();
    let image = registry.push(&with_shell(), "signed:1", &[]);
    let certificate = registry.directory.path().join("certificate.pem");
    let flag = format!("--registry_certificates={}", certificate.display());
    let host = Host::start(&[WITHOUT_ENGINE, &flag]);
    let mut framework = host.framework(false);
    expect(
        &mut framework,
        pulling("t", "true", &image),
        "TASK_FINISHED",
    );
    let mut fetching = pulling("fetching", "test -e list", &image);
    let url = format!("https://{}/v2/signed/tags/list", registry.address);
    fetching["command"]["uris"] = json!([{ "value": url }]);
    let failed = expect(&mut framework, fetching.clone(), "TASK_FAILED");
    let message = failed["message"].as_str().unwrap();
    assert!(message.contains("SSL_CERT_FILE"), "{message}");

    let adapt = |mut agent: Command| {
        agent.env("SSL_CERT_FILE", &certificate);
        agent
    };
    let host = Host::start_with(adapt, &[WITHOUT_ENGINE]);
    expect(&mut host.framework(false), fetching, "TASK_FINISHED");
}

#[test]
fn logins_come_from_the_sandbox_a_renewed_file_or_a_helper() {
    if !is_possible() || !available(&["dockerd"]) {
        return;
    }
    let registry = Registry::with_password();
    let image = registry.push(&with_shell(), "private:1", &["--dest-creds=tester:secret"]);
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    for flag in [socket.as_str(), WITHOUT_ENGINE] {
        logs_in(&registry.address, &image, flag);
    }
}

#[test]
fn apps_with_images_get_their_login_and_their_secrets_from_the_masters() {
    if !is_possible() || !available(&["dockerd"]) {
        return;
    }
    let private = Registry::with_password();
    let public = Registry::start();
    let closed = private.push(&with_shell(), "private:1", &["--dest-creds=tester:secret"]);
    let open = public.push(&with_shell(), "public:1", &[]);
    let engine = Engine::start(false).unwrap();
    let host = Host::start(&[&format!("--docker_socket={}", engine.socket())]);
    let login = json!({ "username": "tester", "password": "secret" });
    let config = host.path("config.json");
    fs::write(
        &config,
        json!({ "auths": { &private.address: login } }).to_string(),
    )
    .unwrap();
    host.says(
        0,
        &["secret", "set", "login", "--file", config.to_str().unwrap()],
    );
    let service = host.service(&[]);
    let with_login = json!({ "image": closed, "pullConfig": { "secret": "s" } });
    for (id, docker) in [("mesos", with_login), ("docker", json!({ "image": open }))] {
        let check = "grep -q tester /key && test \"$A\" = \"$(cat /key)\"";
        let volumes = json!([{ "containerPath": "/key", "secret": "s" }]);
        let app = json!({
            "id": id, "cmd": "sleep 600", "user": "7:7", "env": { "A": { "secret": "s" } },
            "secrets": { "s": { "source": "login" } },
            "container": { "type": id, "docker": docker, "volumes": volumes },
            "healthChecks": [{
                "protocol": "COMMAND", "command": { "value": check },
                "intervalSeconds": 1, "delaySeconds": 0,
            }],
        });
        service.api.post("/v2/apps", &app).expect(201);
        until("the app is healthy", || {
            let shown = service.api.get(&format!("/v2/apps/{id}")).json();
            assert!(shown["app"]["lastTaskFailure"].is_null(), "{shown}");
            (shown["app"]["tasksHealthy"] == 1).then_some(())
        });
    }
}

fn logs_in(address: &str, image: &str, flag: &str) {
    let login = |password: &str| {
        json!({ "auths": { address: { "username": "tester", "password": password } } }).to_string()
    };
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("config.json");
    fs::write(&config, login("expired")).unwrap();
    let helper = directory.path().join("docker-credential-test");
    let script = "#!/bin/sh\necho '{\"Username\": \"tester\", \"Secret\": \"secret\"}'\n";
    fs::write(&helper, script).unwrap();
    fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
    let with_helper = json!({ "credHelpers": { address: "test" } }).to_string();
    let adapt = |mut agent: Command| {
        let others = std::env::var("PATH").unwrap();
        agent.env("PATH", format!("{}:{others}", directory.path().display()));
        agent
    };
    let flags = [flag, &format!("--docker_config={}", config.display())];
    let host = Host::start_with(adapt, &flags);
    let mut framework = host.framework(false);
    let mut run = |name: &str, fetched: Option<String>, state: &str| {
        let mut task = pulling(name, "true", image);
        let server = fetched.map(|text| Server::start(move |_| Reply::ok(text.clone())));
        if let Some(server) = &server {
            let value = format!("http://{}/logins", server.address);
            let uri = json!({ "value": value, "output_file": ".docker/config.json" });
            task["command"]["uris"] = json!([uri]);
        }
        expect(&mut framework, task, state);
    };
    run("expired", None, "TASK_FAILED");
    // This task must fail: a credential helper in a task's own configuration is ignored, because
    // tasks must not start programs on the host.
    run("own-helper", Some(with_helper.clone()), "TASK_FAILED");
    run("fetched", Some(login("secret")), "TASK_FINISHED");
    fs::write(&config, login("secret")).unwrap();
    run("renewed", None, "TASK_FINISHED");
    fs::write(&config, with_helper).unwrap();
    run("helper", None, "TASK_FINISHED");
    run("stale", Some(login("expired")), "TASK_FINISHED");
}

/// A Podman service whose files and mounts are separate from the host's.
struct Podman(Child);

impl Drop for Podman {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn podman_serves_as_the_engine() {
    if !is_possible() || !available(&["podman", "catatonit"]) {
        return;
    }
    let registry = Registry::start();
    let image = registry.push(&with_shell(), "shell:1", &[]);
    let directory = tempfile::tempdir().unwrap();
    let [registries, settings, socket] =
        ["registries", "settings", "socket"].map(|name| directory.path().join(name));
    let address = &registry.address;
    let text = format!("[[registry]]\nlocation = '{address}'\ninsecure = true\n");
    fs::write(&registries, text).unwrap();
    // Podman's default limits are higher than a test is allowed to set.
    let text = "[containers]\ndefault_ulimits = ['nofile=1024:1024', 'nproc=1024:1024']\n\
                [engine]\ncgroup_manager = 'cgroupfs'\nevents_logger = 'file'\n\
                tmp_dir = '/dev/shm/libpod'\n";
    fs::write(&settings, text).unwrap();
    let script = "mount -t tmpfs none /dev/shm && exec podman --root /dev/shm/root \
                  --runroot /dev/shm/run --storage-driver vfs system service -t 0 unix://$0";
    let mut podman = Command::new("unshare");
    podman.args(["--mount", "sh", "-c", script]).arg(&socket);
    podman.env("CONTAINERS_REGISTRIES_CONF", &registries);
    podman.stderr(Stdio::null());
    let _podman = Podman(podman.env("CONTAINERS_CONF", &settings).spawn().unwrap());
    until("Podman listens", || UnixStream::connect(&socket).ok());

    let host = Host::start(&[&format!("--docker_socket={}", socket.display())]);
    let mut framework = host.framework(false);
    let line = "test -e /run/.containerenv && exit 5";
    let failed = expect(&mut framework, pulling("t", line, &image), "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 5");
    let records = host.path("agent/meta/docker");
    until("the container is removed", || {
        (fs::read_dir(&records).unwrap().count() == 0).then_some(())
    });
}
