//! Pulls from a registry that requires a password.

use crate::case::Case;
use crate::host::{Host, import};
use crate::until;
use bollard::auth::DockerCredentials;
use bollard::query_parameters::{PushImageOptions, RemoveImageOptions, TagImageOptions};
use futures_util::StreamExt;
use serde_json::json;
use std::fs;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use tepui_docker::Logins;
use tepui_testkit::registry::available;

/// The user `tester` with the password `secret`, as htpasswd writes it.
const USERS: &str = "tester:$2b$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";
const ADDRESS: &str = "127.0.0.1:5055";

/// How the registry's listening socket appears in `/proc/net/tcp`.
const LISTENING: &str = "0100007F:13BF 00000000:0000 0A";

/// A registry in the engine's network namespace. Dropping this value stops it.
struct Registry {
    process: Child,
    _directory: TempDir,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Registry {
    async fn start(host: &Host) -> Registry {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        fs::write(path("users"), USERS).unwrap();
        let settings = format!(
            "version: 0.1\nlog: {{level: error}}\nhttp: {{addr: {ADDRESS}}}\n\
             storage: {{filesystem: {{rootdirectory: {}}}}}\n\
             auth: {{htpasswd: {{realm: test, path: {}}}}}\n",
            path("data"),
            path("users")
        );
        fs::write(path("registry.yml"), settings).unwrap();
        let process = Command::new("nsenter")
            .args([
                "--target",
                &host.pid().to_string(),
                "--net",
                "docker-registry",
                "serve",
            ])
            .arg(path("registry.yml"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let sockets = format!("/proc/{}/net/tcp", host.pid());
        let is_open = || fs::read_to_string(&sockets).unwrap().contains(LISTENING);
        until("the registry", is_open).await;
        Registry {
            process,
            _directory: directory,
        }
    }
}

/// Pushes an image of about 20 MB to the registry as `name`, and then removes it from the engine.
async fn publish(host: &Host, name: &str) {
    let client = host.client();
    // Random bytes cannot be compressed, so their download takes a while.
    import(&client, "published", &noise(20_000_000)).await;
    let options = TagImageOptions {
        repo: Some(name.to_owned()),
        tag: Some(String::from("1")),
    };
    client
        .tag_image("published:1", Some(options))
        .await
        .unwrap();
    let login = DockerCredentials {
        username: Some(String::from("tester")),
        password: Some(String::from("secret")),
        ..DockerCredentials::default()
    };
    let options = PushImageOptions {
        tag: Some(String::from("1")),
        ..PushImageOptions::default()
    };
    let mut steps = client.push_image(name, Some(options), Some(login));
    while let Some(step) = steps.next().await {
        step.unwrap();
    }
    for image in [format!("{name}:1"), String::from("published:1")] {
        client
            .remove_image(&image, None::<RemoveImageOptions>, None)
            .await
            .unwrap();
    }
}

fn noise(length: usize) -> Vec<u8> {
    let mut state = 1_u64;
    let next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn private_images_are_pulled_with_progress() {
    if !available(&["docker-registry", "nsenter"]) {
        return;
    }
    let Some(case) = Case::new("registry").await else {
        return;
    };
    let registry = Registry::start(case.host).await;
    let name = format!("{ADDRESS}/team/app");
    publish(case.host, &name).await;
    let image = json!({"image": format!("{name}:1")});
    let container = case.container("a", "echo pulled", image, json!({}));

    let refused = case
        .engine
        .pull(&container, &Logins::default())
        .done()
        .await
        .unwrap_err();
    assert!(
        refused.to_string().contains("no basic auth credentials"),
        "{refused}"
    );
    let config = format!(r#"{{"auths": {{"{ADDRESS}": {{"auth": "dGVzdGVyOnNlY3JldA=="}}}}}}"#);
    let logins = Logins::parse(config.as_bytes()).unwrap();

    let pull = case.engine.pull(&container, &logins);
    let progress = pull.progress();
    pull.done().await.unwrap();
    let progress = progress.borrow().clone();
    assert_eq!(progress.layers.len(), 1);
    assert!(progress.received() >= 20_000_000, "{progress}");

    let running = case
        .engine
        .start(container, case.sandbox("a"))
        .await
        .unwrap();
    assert_eq!(running.wait().await.status, Some(0));
    until("the output", || case.read("a", "stdout") == "pulled\n").await;
    running.remove().await.unwrap();
    drop(registry);
    case.finish().await;
}
