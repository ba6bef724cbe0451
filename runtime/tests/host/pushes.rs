//! Pushes images to a secure cluster with the real clients, with `tepui`, and request by request.

use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use tepui_api::oci::blob_of;
use tepui_testkit::docker::Engine;
use tepui_testkit::http::Response;
use tepui_testkit::identity::Identity;

const COMPOSE: &str = "name: shop
x-idle: &idle {deploy: {replicas: 0}, x-tepui: {networks: [{mode: host}]}}
services:
  app: {<<: *idle, build: app}
  base: {<<: *idle, build: base, image: shop-base}
";

struct Site {
    cluster: SecureCluster,
    engine: Engine,
    /// A master that passes requests on to the leader.
    follower: String,
    /// A token for `/shop`.
    token: String,
}

impl Site {
    /// Runs a shell's line in the cluster's directory. Returns its output, or else its errors.
    fn shell(&self, line: &str) -> Result<String, String> {
        let directory = self.cluster.directory();
        let tepui = self.cluster.command();
        let podman = "podman --root=$PWD/podman --runroot=$PWD/run --tmpdir=$PWD/tmp \
                      --storage-driver=vfs --events-backend=none";
        let output = Command::new("sh")
            .args(["-ec", &line.replace("podman", podman)])
            .current_dir(directory)
            .envs([("HOME", directory), ("XDG_CONFIG_HOME", directory)])
            .env("REGISTRY_AUTH_FILE", directory.join("auth.json"))
            .env("DOCKER_HOST", format!("unix://{}", self.engine.socket()))
            .env("DOCKER_BUILDKIT", "0")
            .env("tepui", tepui.get_program())
            .envs([("master", &self.follower), ("token", &self.token)])
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        match output.status.success() {
            true => Ok(text(output.stdout)),
            false => Err(text([output.stdout, output.stderr].concat())),
        }
    }

    #[track_caller]
    fn says(&self, line: &str) -> String {
        self.shell(line).expect(line)
    }

    #[track_caller]
    fn fails(&self, line: &str, cause: &str) {
        let errors = self.shell(line).expect_err(line);
        assert!(errors.contains(cause), "{line}: {errors}");
    }

    fn write(&self, name: impl AsRef<Path>, text: &str) {
        let path = self.cluster.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn images(&self, group: &str) -> Vec<Value> {
        let rows = self.cluster.says(&["images", group, "--json"]);
        Vec::from_iter(rows.lines().map(|row| row.parse().unwrap()))
    }

    fn send(&self, who: &Identity, line: &str, body: &[u8]) -> Response {
        let (method, path) = line.split_once(' ').unwrap();
        who.send(&self.follower, method, path, &[], body)
    }
}

#[test]
fn images_are_pushed_pulled_and_removed() {
    if !(is_root() && available(&["dockerd", "docker", "podman", "skopeo"])) {
        return;
    }
    let mut cluster = SecureCluster::start(&[]);
    cluster.join("master", &[]);
    let leader = cluster.leader();
    let mut masters = cluster.hosts.iter().map(|host| host.master.clone());
    let permissions = json!({ "may": ["view", "run"], "apps": ["/shop/%"] });
    let site = Site {
        follower: masters.find(|master| *master != leader).unwrap(),
        token: cluster.principal("shop", &permissions),
        engine: Engine::start(false).unwrap(),
        cluster,
    };
    site.write("certificates/ca.crt", &site.cluster.authority());
    site.write(
        "base/Dockerfile",
        "FROM scratch\nCOPY file /\nCMD [\"/file\"]\n",
    );
    site.write("base/file", &"one\n".repeat(100_000));
    site.write("app/Dockerfile", "FROM shop-base\nCOPY Dockerfile /\n");
    site.write("compose.yaml", COMPOSE);
    let shop = site.cluster.bearer(&site.token);
    until("the scheduler knows an agent that keeps images", || {
        let started = site.send(&shop, "POST /v2/shop/raw/blobs/uploads/", b"");
        (started.status == 202).then_some(())
    });
    builds(&site);
    real_clients(&site);
    own_client(&site);
    let digest = uploads(&site, &shop);
    other_teams(&site, &digest);
    tags(&site, &shop);
}

fn builds(site: &Site) {
    let run = || site.says("$tepui run compose.yaml --yes 2>&1");
    run();
    assert!(!run().contains("Building"));
    site.write("base/file", "two\n");
    run();
    assert_eq!(site.images("/shop/app").len(), 2, "a base has changed");
    // As in a fresh checkout on another machine.
    site.says("docker rmi shop-app shop-base");
    site.write("app/more", "");
    assert!(!run().contains("Pushed shop/base"));
    let names = site.says("docker images --format '{{.Repository}}'");
    assert!(!names.contains("tepui.internal"), "{names}");
}

fn real_clients(site: &Site) {
    site.fails("docker login -u x -p wrong $master", "401");
    site.says(
        "docker login -u x -p $token $master
         docker tag shop-app $master/shop/web:docker && docker push $master/shop/web:docker
         podman login --cert-dir certificates -u x -p $token $master
         podman pull --cert-dir certificates $master/shop/web:docker
         podman push --cert-dir certificates $master/shop/web:docker $master/shop/web:pod
         skopeo copy --src-cert-dir certificates docker://$master/shop/web:pod oci-archive:oci.tar
         skopeo copy --dest-cert-dir certificates oci-archive:oci.tar docker://$master/shop/web:sk
         docker pull $master/shop/web:sk",
    );
    site.fails(
        "docker tag shop-app $master/bank/web && docker push $master/bank/web",
        "shop may not",
    );
    for image in site.images("/shop/web") {
        assert_eq!(image["copies"]["hosts"].as_array().unwrap().len(), 2);
    }
}

fn own_client(site: &Site) {
    let name = site.says("$tepui images push shop/own:v1 --from shop-app");
    assert!(name.starts_with("tepui.internal/shop/own:v1@sha256:"));
    let piped = "docker save shop-app | gzip | $tepui images push shop/own:v1 --file - 2>&1";
    let again = site.says(piped);
    assert!(
        again.contains(&name) && again.contains("in 0 blobs"),
        "{again}"
    );
    site.says("$tepui images push shop/own:v2 --file oci.tar");
    site.fails(
        "docker save shop-app | head -c 4096 | $tepui images push shop/own:v3 --file -",
        "cut off",
    );
    site.says("$tepui images remove shop/own:v2 --yes");
    site.fails("$tepui images remove shop/own:v2 --yes", "v2");
}

#[track_caller]
fn assert_code(response: &Response, status: u16, code: &str) {
    let found = response.json()["errors"][0]["code"].clone();
    assert_eq!((response.status, found), (status, json!(code)));
}

/// Returns the digest of a blob in `shop/raw`.
fn uploads(site: &Site, shop: &Identity) -> String {
    let digest = blob_of(b"abcdef").digest;
    let begin = || {
        let started = site.send(shop, "POST /v2/shop/raw/blobs/uploads/", b"");
        started.header("location").unwrap().to_owned()
    };
    let upload = begin();
    let chunk = |range: &str, bytes: &[u8]| {
        let headers = [("Content-Range", range)];
        shop.send(&site.follower, "PATCH", &upload, &headers, bytes)
    };
    chunk("0-2", b"abc").expect(202);
    assert_code(&chunk("4-5", b"ef"), 416, "BLOB_UPLOAD_INVALID");
    let status = site.send(shop, &format!("GET {upload}"), b"").expect(204);
    assert_eq!(status.header("range"), Some("0-2"));
    let elsewhere = format!("GET {}", upload.replace("shop/raw", "shop/web"));
    assert_code(
        &site.send(shop, &elsewhere, b""),
        404,
        "BLOB_UPLOAD_UNKNOWN",
    );
    site.send(shop, &format!("PUT {upload}?digest={digest}"), b"def")
        .expect(201);
    let blob = format!("/v2/shop/raw/blobs/{digest}");
    let part = shop.send(&site.follower, "GET", &blob, &[("Range", "bytes=2-3")], b"");
    assert_eq!(part.expect(206).text(), "cd");
    assert_code(
        &site.send(shop, &format!("DELETE {blob}"), b""),
        405,
        "UNSUPPORTED",
    );

    let wrong = format!("POST /v2/shop/raw/blobs/uploads/?digest={digest}");
    assert_code(&site.send(shop, &wrong, b"other"), 400, "DIGEST_INVALID");
    let upload = begin();
    site.send(shop, &format!("DELETE {upload}"), b"")
        .expect(204);
    site.send(shop, &format!("PATCH {upload}"), b"a")
        .expect(404);
    let config = json!({ "mediaType": "a/b", "digest": blob_of(b"none").digest, "size": 4 });
    let manifest = json!({ "schemaVersion": 2, "config": config, "layers": [] }).to_string();
    let refused = site.send(shop, "PUT /v2/shop/raw/manifests/v1", manifest.as_bytes());
    assert_code(&refused, 400, "MANIFEST_BLOB_UNKNOWN");
    digest
}

fn other_teams(site: &Site, digest: &str) {
    let refused = site.send(&site.cluster.anonymous(), "GET /v2/", b"");
    assert_code(&refused, 401, "UNAUTHORIZED");
    let permissions = json!({ "may": ["run"], "apps": ["/bank/%"] });
    let bank = site
        .cluster
        .bearer(&site.cluster.principal("bank", &permissions));
    for (line, status) in [
        (format!("GET /v2/shop/raw/blobs/{digest}"), 403),
        (format!("GET /v2/bank/a/blobs/{digest}"), 404),
        // The status 202 asks for the bytes.
        (
            format!("POST /v2/bank/a/blobs/uploads/?mount={digest}"),
            202,
        ),
        (
            format!("POST /v2/bank/a/blobs/uploads/?mount={digest}&from=shop/raw"),
            202,
        ),
        (format!("GET /v2/bank/a/referrers/{digest}"), 404),
        ("GET /v2/bank/../shop/web/tags/list".into(), 400),
    ] {
        assert_eq!(site.send(&bank, &line, b"").status, status, "{line}");
    }
}

fn tags(site: &Site, shop: &Identity) {
    let page = site.send(shop, "GET /v2/shop/web/tags/list?n=2", b"");
    assert_eq!(page.json()["tags"], json!(["docker", "pod"]));
    assert!(page.header("link").unwrap().contains("n=2&last=pod>"));
    site.send(shop, "DELETE /v2/shop/web/manifests/sk", b"")
        .expect(202);
    let gone = site.send(shop, "GET /v2/shop/web/manifests/sk", b"");
    assert_code(&gone, 404, "MANIFEST_UNKNOWN");
}
