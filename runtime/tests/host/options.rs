//! Docker's options in the built-in runtime, through the schedulers of a new cluster.

mod case;
mod comparison;
mod compose;
mod releases;
mod schedules;
mod upgrade;

use super::Host;
use super::installed::{Builder, Registry};
use crate::support::needs::{apart, available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Output;
use tepui_testkit::docker::Engine;
use tepui_testkit::node::Node;

/// Keeps the state of the CNI plugins away from the host.
const SCRIPT: &str = "mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni";

/// Whether the test `name` can run, and this process is the one in its own namespaces.
fn is_apart(module: &str, name: &str) -> bool {
    let programs = ["docker-registry", "umoci", "skopeo", "busybox", "iptables"];
    is_root()
        && available(&programs)
        && available(&["/usr/lib/cni/bridge"])
        && apart(module, name, SCRIPT)
}

/// An image with all of BusyBox's programs, and the user `web`.
fn busybox() -> Builder {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    fs::copy("/usr/bin/busybox", path.join("busybox")).unwrap();
    for name in super::installed::run("/usr/bin/busybox", &["--list"]).lines() {
        if name != "busybox" {
            symlink("busybox", path.join(name)).unwrap();
        }
    }
    let builder = Builder::new();
    builder
        .insert(path, "/bin")
        .write(
            "/etc/passwd",
            "root:x:0:0::/root:/bin/sh\nweb:x:7:8::/home/web:/bin/sh\n",
        )
        .write("/etc/group", "root:x:0:\nweb:x:8:\nlogs:x:9:web\n");
    builder
}

/// A cluster whose tasks can write their observations to a directory of the host.
struct Site {
    service: Node,
    cron: Node,
    host: Host,
    shared: tempfile::TempDir,
}

impl Site {
    fn start() -> Site {
        Site::with_agent("--containerizers=mesos")
    }

    fn with_agent(flag: &str) -> Site {
        let shared = tempfile::tempdir().unwrap();
        fs::set_permissions(shared.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let allowed = format!("--host_path_volumes={}", shared.path().display());
        let host = Host::start(&[&allowed, flag, "--task_users=ordinary"]);
        let fast = [
            "--mesos_role=services",
            "--task_drain_time=0",
            "--task_min_uptime=0",
            "--recording_size=16MB",
            &format!("--recording_dir={}", host.path("recording").display()),
        ];
        Site {
            service: host.service(&fast),
            cron: host.cron(&[]),
            host,
            shared,
        }
    }

    /// Creates a directory with the empty file `log`, to which every user can write.
    fn output(&self, name: &str) -> PathBuf {
        let directory = self.shared.path().join(name);
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("log"), "").unwrap();
        for (path, mode) in [(directory.clone(), 0o777), (directory.join("log"), 0o666)] {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        directory
    }

    /// Runs `tepui run` with this definition and further flags.
    fn run(&self, definition: &Value, flags: &[&str]) -> Output {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, definition.to_string()).unwrap();
        let arguments = ["run", "--yes", file.path().to_str().unwrap()];
        until("the masters find both schedulers", || {
            let lists = ["apps", "jobs"].map(|list| self.host.run(0, &[list]));
            lists.iter().all(|list| list.status.success()).then_some(())
        });
        self.host.run(0, &[&arguments[..], flags].concat())
    }

    /// Deploys a definition, waits until it is ready, and returns all that the command printed.
    fn deploy(&self, definition: &Value) -> String {
        let output = self.run(definition, &["--timeout=2mins"]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

/// Waits until the file `log` in `directory` has a complete line, and returns its text.
fn logged(directory: &std::path::Path) -> String {
    until("the task has written its line", || {
        let text = fs::read_to_string(directory.join("log")).unwrap();
        text.ends_with('\n').then_some(text)
    })
}

/// A server that listens where its variables say, as those of SvelteKit and Nuxt do.
const SERVER: &str = "[ ! -e /.dockerenv ] || touch /out/in-docker
    echo \"$HOST $PORT $(pwd) $*\" >> /out/log; exec httpd -f -p $HOST:$PORT -h /etc";

/// The check of that server's image, which fails the first time. Its interval is an hour.
const CHECK: &str = "test -e /out/checked || ! touch /out/checked";

fn server_image(registry: &Registry) -> String {
    let builder = busybox();
    builder
        .write("/server", SERVER)
        .configure(&["--config.env", "HOST=0.0.0.0", "--config.env", "PORT=3000"])
        .configure(&["--config.cmd", "/bin/sh", "--config.cmd", "/server"])
        .set(
            "Healthcheck",
            json!({ "Test": ["CMD-SHELL", CHECK], "Interval": 3_600_000_000_000_u64 }),
        );
    registry.push(&builder, "lib/server:1", &[])
}

/// Runs the test `name` in a new cluster, with the image of [`SERVER`].
fn with_server(name: &str, test: impl FnOnce(&Site, &str, &Registry)) {
    with_server_in(module_path!(), name, test);
}

fn with_server_in(module: &str, name: &str, test: impl FnOnce(&Site, &str, &Registry)) {
    if is_apart(module, name) {
        let registry = Registry::start();
        let image = server_image(&registry);
        test(&Site::start(), &image, &registry);
    }
}

#[test]
fn images_keep_their_variables_and_their_directory() {
    let name = "images_keep_their_variables_and_their_directory";
    with_server(name, |site, image, _| {
        a_server_listens_where_its_image_says(site, image);
        type_docker_keeps_the_images_variables(site, image);
        queued_work_keeps_the_images_variables(site, image);
    });
}

#[test]
fn docker_engine_keeps_the_images_variables() {
    let name = "docker_engine_keeps_the_images_variables";
    if available(&["dockerd"]) && is_apart(module_path!(), name) {
        let registry = Registry::start();
        let image = server_image(&registry);
        let engine = Engine::start(true).unwrap();
        let site = Site::with_agent(&format!("--docker_socket={}", engine.socket()));
        type_docker_keeps_the_images_variables(&site, &image);
        assert!(engine.is_empty().is_none(), "the engine runs the task");
    }
}

#[test]
fn checks_are_those_of_docker() {
    with_server(
        "checks_are_those_of_docker",
        checks_need_no_shell_and_can_be_the_images,
    );
}

#[test]
fn files_and_secrets_can_be_executable() {
    with_server("files_and_secrets_can_be_executable", |site, image, _| {
        a_secret_can_be_executable(site, image);
        files_are_readable_and_can_be_executable(site, image);
    });
}

#[test]
fn a_mount_does_not_hide_one_inside_it() {
    with_server("a_mount_does_not_hide_one_inside_it", |site, image, _| {
        let out = site.output("nested");
        let inner = site.output("inner");
        let keys = json!({ "cmd": "echo inner > /data/db/log; echo done > /out/log; sleep 600" });
        let mut app = small("/nested", image, &out, &keys);
        let volumes = app["volumes"].as_array_mut().unwrap();
        volumes.push(json!(format!("{}:/data/db", inner.display())));
        // This one covers the sandbox, which must not be mounted inside it.
        volumes.push(json!(format!("{}:/mnt", inner.display())));
        volumes.extend(["/data/own", "/data"].map(|path| json!({ "path": path, "size": 8 })));
        site.deploy(&app);
        logged(&out);
        assert_eq!(fs::read_to_string(inner.join("log")).unwrap(), "inner\n");
        assert_eq!(fs::read_dir(&inner).unwrap().count(), 1);

        app["id"] = json!("/covered");
        app["files"] = json!([{ "path": "/bin", "content": "" }]);
        site.service.api.post("/v2/apps", &app).expect(201);
        until("the launch fails with its cause", || {
            let shown = site.service.api.get("/v2/apps/covered").text();
            shown.contains("cannot replace a directory").then_some(())
        });
    });
}

#[test]
fn pods_and_jobs_get_what_docker_gives() {
    with_server("pods_and_jobs_get_what_docker_gives", |site, image, _| {
        pods_and_jobs_have_options(site, image);
    });
}

#[test]
fn the_bridge_has_the_mtu_of_the_default_route() {
    let name = "the_bridge_has_the_mtu_of_the_default_route";
    if !is_apart(module_path!(), name) {
        return;
    }
    let uplink = "ip link add uplink mtu 1400 type veth peer name router
        ip link set router up; ip link set uplink up; ip route add default dev uplink";
    super::installed::run("sh", &["-ec", uplink]);
    let registry = Registry::start();
    let image = server_image(&registry);
    let site = Site::start();
    let out = site.output("mtu");
    let keys = json!({ "port": 3000, "cmd": "ip -o link show eth0 > /out/log; sleep 600" });
    site.deploy(&small("/mtu", &image, &out, &keys));
    let device = logged(&out);
    assert!(device.contains(" mtu 1400 "), "{device}");
}

fn small(id: &str, image: &str, out: &std::path::Path, more: &Value) -> Value {
    let mut app = json!({
        "id": id, "image": image, "cpus": 0.1, "mem": 32,
        "volumes": [format!("{}:/out", out.display())],
    });
    let more = more.as_object().unwrap().clone();
    app.as_object_mut().unwrap().extend(more);
    app
}

fn a_server_listens_where_its_image_says(site: &Site, image: &str) {
    let out = site.output("short");
    let app = small(
        "/short",
        image,
        &out,
        &json!({ "port": 3000, "health": "/passwd" }),
    );
    site.deploy(&app);
    assert_eq!(logged(&out), "0.0.0.0 3000 / \n");
    let again = site.deploy(&app);
    assert!(
        again.contains("unchanged") && !again.contains("Changes"),
        "{again}"
    );

    let out = site.output("long");
    let long = json!({
        "networks": [{ "mode": "container/bridge" }],
        "container": { "portMappings": [{ "containerPort": 3000 }] },
        "command": "sh /server 'two words'", "workdir": "/srv/new", "health": "tcp",
    });
    let app = small("/long", image, &out, &long);
    site.deploy(&app);
    assert_eq!(logged(&out), "0.0.0.0 3000 /srv/new two words\n");
    let again = site.deploy(&app);
    assert!(
        again.contains("unchanged") && !again.contains("Changes"),
        "{again}"
    );
}

fn type_docker_keeps_the_images_variables(site: &Site, image: &str) {
    let out = site.output("docker");
    site.deploy(&json!({
        "id": "/docker", "cpus": 0.1, "mem": 32, "networks": [{ "mode": "container/bridge" }],
        "container": {
            "type": "DOCKER", "docker": { "image": image },
            "portMappings": [{ "containerPort": 3000 }],
            "volumes": [{ "hostPath": out, "containerPath": "/out", "mode": "RW" }],
        },
    }));
    assert_eq!(logged(&out), "0.0.0.0 3000 / \n");
    assert!(out.join("in-docker").exists());
}

fn queued_work_keeps_the_images_variables(site: &Site, image: &str) {
    let out = site.output("queued");
    let keys = json!({ "name": "queued", "command": "echo $HOST $(pwd) > /out/log" });
    let mut work = small("", image, &out, &keys);
    work.as_object_mut().unwrap().remove("id");
    site.cron.api.post("/scheduler/queue", &work).expect(201);
    assert_eq!(logged(&out), "0.0.0.0 /\n");
}

fn a_secret_can_be_executable(site: &Site, image: &str) {
    let file = site.host.path("script").display().to_string();
    fs::write(&file, "#!/bin/sh\necho executed\n").unwrap();
    site.host
        .says(0, &["secret", "set", "script", "--file", &file]);
    let out = site.output("secret");
    let keys = json!({ "cmd": "/script > /out/log 2>&1; sleep 600" });
    let mut app = small("/secret", image, &out, &keys);
    let secret = json!({ "path": "/script", "secret": "script", "mode": "0755" });
    app["volumes"].as_array_mut().unwrap().push(secret);
    site.deploy(&app);
    assert_eq!(logged(&out), "executed\n");
}

fn checks_need_no_shell_and_can_be_the_images(site: &Site, image: &str, registry: &Registry) {
    let out = site.output("checked");
    site.deploy(&small(
        "/checked",
        image,
        &out,
        &json!({ "port": 3000, "health": "image" }),
    ));
    assert!(out.join("checked").exists());

    let builder = busybox();
    builder.delete("/bin/sh");
    let bare = registry.push(&builder, "lib/bare:1", &[]);
    let out = site.output("bare");
    let keys = json!({ "command": ["sleep", "600"], "health": { "args": ["touch", "/out/a b"] } });
    let mut app = small("/bare", &bare, &out, &keys);
    site.deploy(&app);
    assert!(out.join("a b").exists());

    app["id"] = json!("/unchecked");
    app["health"] = json!("image");
    site.service.api.post("/v2/apps", &app).expect(201);
    until("the launch fails with its cause", || {
        let shown = site.service.api.get("/v2/apps/unchecked").text();
        shown.contains("the image has no HEALTHCHECK").then_some(())
    });
}

fn files_are_readable_and_can_be_executable(site: &Site, image: &str) {
    let out = site.output("files");
    let script = "#!/bin/sh\n\
        echo $(cat /init.d/a.sql) $(stat -c '%u %a' /init.d/a.sql) $(id -u) > /out/log; sleep 600";
    let keys = json!({
        "user": "web", "entrypoint": ["/start"],
        "files": [
            { "path": "/init.d/a.sql", "content": "select 1;" },
            { "path": "/start", "content": script, "mode": "0755" },
        ],
    });
    site.deploy(&small("/files", image, &out, &keys));
    assert_eq!(logged(&out), "select 1; 0 444 7\n");
}

fn pods_and_jobs_have_options(site: &Site, image: &str) {
    let line = "echo $(hostname) $(pwd) $HOST $(ulimit -n) $(touch /a 2>&1 | grep -c Read-only) \
                > /out/log; sleep $0";
    let options = json!({
        "hostname": "named", "workdir": "/etc", "ulimits": { "nofile": 99 }, "readOnly": true,
    });
    let expected = "named /etc 0.0.0.0 99 1\n";

    let out = site.output("pod");
    let mut member = options.clone();
    member["name"] = json!("main");
    member["image"] = json!({ "kind": "DOCKER", "id": image });
    member["resources"] = json!({ "cpus": 0.1, "mem": 32 });
    member["command"] = json!(["sh", "-c", line, "600"]);
    member["volumeMounts"] = json!([{ "name": "out", "mountPath": "/out" }]);
    let volumes = json!([{ "name": "out", "host": out }]);
    site.deploy(&json!({ "id": "/pod", "containers": [member], "volumes": volumes }));
    assert_eq!(logged(&out), expected);

    let out = site.output("job");
    let mut job = small("", image, &out, &options);
    job.as_object_mut().unwrap().remove("id");
    job["name"] = json!("report");
    job["command"] = json!(["sh", "-c", line, "0"]);
    site.deploy(&job);
    assert_eq!(logged(&out), expected);

    let mut plain = json!({ "name": "plain", "command": "true", "manual": true });
    site.deploy(&plain);
    plain["ulimits"] = json!({ "nofile": 99 });
    let preview = format!("{:?}", site.run(&plain, &["--dry-run"]));
    assert!(preview.contains("ulimits"), "{preview}");
}

#[test]
fn an_app_can_have_the_conventions_of_mesos() {
    if !is_apart(module_path!(), "an_app_can_have_the_conventions_of_mesos") {
        return;
    }
    let registry = Registry::start();
    let image = server_image(&registry);
    let site = Site::start();
    let out = site.output("old");
    let line = "echo $HOST $PORT $PORT0 $(pwd) > /out/log; sleep 600";
    let mut app = small(
        "/old",
        &image,
        &out,
        &json!({ "cmd": line, "conventions": "mesos" }),
    );
    site.deploy(&app);
    let shown = site.service.api.get("/v2/apps/old?embed=tepui").json();
    let task = &shown["app"]["tasks"][0];
    let host = task["host"].as_str().unwrap();
    let port = &task["ports"][0];
    assert_eq!(
        logged(&out),
        format!("{host} {port} {port} /mnt/mesos/sandbox\n")
    );
    app.as_object_mut().unwrap().remove("conventions");
    let again = site.deploy(&app);
    assert!(again.contains("unchanged"), "{again}");
}

#[test]
fn a_definition_in_marathons_form_gets_what_marathon_gives_it() {
    let name = "a_definition_in_marathons_form_gets_what_marathon_gives_it";
    with_server(name, |site, image, _| {
        let line = "echo $HOST $(pwd) > /out/log; sleep 600";
        let long = |id: &str, out: &std::path::Path| {
            json!({ "id": id, "cmd": line, "cpus": 0.1, "mem": 32, "container": {
                "type": "MESOS", "docker": { "image": image },
                "volumes": [{ "hostPath": out, "containerPath": "/out", "mode": "RW" }],
            } })
        };
        let out = site.output("long");
        site.deploy(&long("/long", &out));
        let shown = site.service.api.get("/v2/apps/long").json();
        let host = shown["app"]["tasks"][0]["host"].as_str().unwrap();
        assert_eq!(logged(&out), format!("{host} /mnt/mesos/sandbox\n"));
        let short =
            |id: &str, out: &std::path::Path| small(id, image, out, &json!({ "cmd": line }));
        let again = site.deploy(&short("/long", &out));
        assert!(again.contains("unchanged"), "{again}");

        let out = site.output("short");
        site.deploy(&short("/short", &out));
        assert_eq!(logged(&out), "0.0.0.0 /\n");
        let again = site.deploy(&long("/short", &out));
        assert!(again.contains("unchanged"), "{again}");
    });
}
