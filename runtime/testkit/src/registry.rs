//! Runs a container registry on loopback and builds images for it, with the Linux distribution's
//! tools. All functions panic if a tool fails.

use crate::ports::free_ports;
pub use crate::support::needs::available;
use serde_json::Value;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The user `tester` with the password `secret`, as htpasswd writes it.
const USERS: &str = "tester:$2b$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";

const TLS: &str = "tls: {certificate: FOLDER/certificate.pem, key: FOLDER/key.pem}";

/// Runs a program that must succeed. Returns its output.
pub fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// A running `docker-registry`. It stops when this value is dropped.
#[derive(Debug)]
pub struct Registry {
    process: Child,
    /// `host:port`.
    pub address: String,
    /// The temporary directory that contains the registry's files.
    pub directory: TempDir,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Registry {
    /// Starts a container registry on a free port.
    #[must_use]
    pub fn start() -> Registry {
        Registry::with("", |_| String::new())
    }

    /// Starts a registry like [`Registry::start`], but requires a login as the user `tester` with
    /// the password `secret`.
    #[must_use]
    pub fn with_password() -> Registry {
        Registry::with("", add_user)
    }

    /// As [`Registry::start`], with a certificate for `127.0.0.1` in `certificate.pem` of its
    /// directory.
    #[must_use]
    pub fn with_tls() -> Registry {
        Registry::with(TLS, |directory| {
            add_certificate(directory);
            String::new()
        })
    }

    /// As [`Registry::with_tls`] and [`Registry::with_password`] together.
    #[must_use]
    pub fn with_tls_and_password() -> Registry {
        Registry::with(TLS, |directory| {
            add_certificate(directory);
            add_user(directory)
        })
    }

    fn with(http: &str, prepare: impl FnOnce(&Path) -> String) -> Registry {
        let directory = tempfile::tempdir().unwrap();
        let more = prepare(directory.path());
        let address = format!("127.0.0.1:{}", free_ports(1).unwrap()[0]);
        let data = directory.path().join("data");
        let http = http.replace("FOLDER", directory.path().to_str().unwrap());
        let settings = format!(
            "version: 0.1\nlog: {{level: error}}\nhttp:\n  addr: {address}\n  {http}\n\
             storage: {{filesystem: {{rootdirectory: {}}}}}\n{more}",
            data.display()
        );
        let path = directory.path().join("registry.yml");
        fs::write(&path, settings).unwrap();
        let process = Command::new("docker-registry")
            .arg("serve")
            .arg(&path)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let registry = Registry {
            process,
            address,
            directory,
        };
        let start = Instant::now();
        while TcpStream::connect(&registry.address).is_err() {
            assert!(
                start.elapsed() < Duration::from_secs(30),
                "the registry does not start"
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        registry
    }

    /// Uploads an image under `name:tag`. `arguments` are for `skopeo copy`. Returns the full name.
    pub fn push(&self, source: &Builder, name: &str, arguments: &[&str]) -> String {
        let policy = self.directory.path().join("policy.json");
        fs::write(
            &policy,
            r#"{"default":[{"type":"insecureAcceptAnything"}]}"#,
        )
        .unwrap();
        let image = format!("{}/{name}", self.address);
        let from = format!("oci:{}", source.image());
        let to = format!("docker://{image}");
        let policy = ["--policy", policy.to_str().unwrap()];
        let copy = ["copy", "--quiet", "--dest-tls-verify=false"];
        run(
            "skopeo",
            &[&policy[..], &copy, arguments, &[&from, &to]].concat(),
        );
        image
    }
}

/// Creates the password file, and returns the registry settings that require a login.
fn add_user(directory: &Path) -> String {
    let path = directory.join("users");
    fs::write(&path, USERS).unwrap();
    format!(
        "auth: {{htpasswd: {{realm: test, path: {}}}}}\n",
        path.display()
    )
}

fn add_certificate(directory: &Path) {
    let key = directory.join("key.pem");
    let certificate = directory.join("certificate.pem");
    let key = key.to_str().unwrap();
    let certificate = certificate.to_str().unwrap();
    run(
        "openssl",
        &[
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-days",
            "2",
            "-subj",
            "/CN=test",
            "-keyout",
            key,
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-out",
            certificate,
        ],
    );
}

/// An image that is built layer by layer.
#[derive(Debug)]
pub struct Builder {
    directory: TempDir,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder::new()
    }
}

impl Builder {
    /// An image without layers.
    #[must_use]
    pub fn new() -> Builder {
        let builder = Builder {
            directory: tempfile::tempdir().unwrap(),
        };
        run(
            "umoci",
            &["init", "--layout", builder.layout().to_str().unwrap()],
        );
        run("umoci", &["new", "--image", &builder.image()]);
        builder
    }

    fn layout(&self) -> PathBuf {
        self.directory.path().join("image")
    }

    fn image(&self) -> String {
        format!("{}:t", self.layout().display())
    }

    /// Adds a layer with a copy of a file or directory.
    pub fn insert(&self, source: &Path, target: &str) -> &Builder {
        run(
            "umoci",
            &[
                "insert",
                "--image",
                &self.image(),
                source.to_str().unwrap(),
                target,
            ],
        );
        self
    }

    /// Adds a layer with one new file.
    pub fn write(&self, target: &str, content: &str) -> &Builder {
        let path = self.directory.path().join("file");
        fs::write(&path, content).unwrap();
        self.insert(&path, target)
    }

    /// Adds a layer that deletes `target`.
    pub fn delete(&self, target: &str) -> &Builder {
        run(
            "umoci",
            &["insert", "--image", &self.image(), "--whiteout", target],
        );
        self
    }

    /// Adds a layer in which a directory has only the file `name`.
    pub fn replace_directory(&self, target: &str, name: &str) -> &Builder {
        let path = self.directory.path().join("replacement");
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        fs::write(path.join(name), name).unwrap();
        let source = path.to_str().unwrap();
        run(
            "umoci",
            &[
                "insert",
                "--image",
                &self.image(),
                "--opaque",
                source,
                target,
            ],
        );
        self
    }

    /// Sets a key of the image's `config` that umoci does not know, such as `Healthcheck`. Call
    /// this last, because umoci would drop the key.
    pub fn set(&self, key: &str, value: Value) -> &Builder {
        let blobs = self.layout().join("blobs/sha256");
        let read = |path: &Path| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap();
        let load = |descriptor: &Value| {
            let digest = descriptor["digest"].as_str().unwrap();
            read(&blobs.join(digest.trim_start_matches("sha256:")))
        };
        let store = |descriptor: &mut Value, document: &Value| {
            let new = blobs.join("new");
            let text = document.to_string();
            fs::write(&new, &text).unwrap();
            let digest = run("sha256sum", &[new.to_str().unwrap()])[..64].to_owned();
            fs::rename(new, blobs.join(&digest)).unwrap();
            descriptor["digest"] = format!("sha256:{digest}").into();
            descriptor["size"] = text.len().into();
        };
        let index_path = self.layout().join("index.json");
        let mut index = read(&index_path);
        let mut manifest = load(&index["manifests"][0]);
        let mut config = load(&manifest["config"]);
        config["config"][key] = value;
        store(&mut manifest["config"], &config);
        store(&mut index["manifests"][0], &manifest);
        fs::write(index_path, index.to_string()).unwrap();
        self
    }

    /// Passes arguments to `umoci config`.
    pub fn configure(&self, arguments: &[&str]) -> &Builder {
        run(
            "umoci",
            &[&["config", "--image", &self.image()], arguments].concat(),
        );
        self
    }
}

/// Mounts layers as a container would, in a mount namespace that ends with the script, and runs the
/// script in the root directory.
pub fn run_in(layers: &[PathBuf], script: &str) -> String {
    let highest_first: Vec<_> = layers
        .iter()
        .rev()
        .map(|layer| layer.to_str().unwrap())
        .collect();
    let mount = "mount -t tmpfs none /mnt && mkdir /mnt/upper /mnt/work /mnt/root && \
        mount -t overlay none -o lowerdir=$1,upperdir=/mnt/upper,workdir=/mnt/work /mnt/root && \
        cd /mnt/root && eval \"$2\"";
    run(
        "unshare",
        &[
            "-m",
            "sh",
            "-c",
            mount,
            "sh",
            &highest_first.join(":"),
            script,
        ],
    )
}
