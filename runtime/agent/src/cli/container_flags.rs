//! Flags that control what containers may use: images, networks and host directories.

use super::disk_flags::DiskFlags;
use crate::container::claims::Missing;
use crate::container::docker::Docker;
use crate::container::host_paths::HostPath;
use crate::container::isolation::Isolation;
use crate::container::name_servers::NameServers;
use crate::container::networks::{AgentChildren, PLUGIN_TIMEOUT};
use crate::container::reaper::Reaper;
use crate::container::registry::{DefaultRegistry, pull_ahead};
use crate::container::roots::Roots;
use crate::container::run_dir::name_of;
use crate::container::sandbox::WorkDir;
use clap::{Args, ValueEnum};
use std::convert::Infallible;
use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use tepui_docker::Logins;
use tepui_http::BlockedAddresses;
use tepui_images::{Credentials, Options, Reference};
use tepui_isolation::network::{AddressRange, Networks, Settings};
use tepui_process::net::find::Masters;

const USUAL_SOCKET: &str = "/var/run/docker.sock";
const USUAL_PLUGINS: &str = "/usr/lib/cni:/opt/cni/bin";

/// The runtime for containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Containerizer {
    /// Docker Engine.
    Docker,
    /// The agent itself.
    Mesos,
}

/// The value of `--docker_config`.
#[derive(Clone)]
pub(super) enum DockerConfig {
    File(PathBuf),
    Json(String),
}

impl FromStr for DockerConfig {
    // Parsing never fails, because clap's error message would show the passwords.
    type Err = Infallible;

    fn from_str(text: &str) -> Result<DockerConfig, Infallible> {
        Ok(match text.trim_start().starts_with('{') {
            true => DockerConfig::Json(text.to_owned()),
            false => DockerConfig::File(text.trim_prefix("file://").into()),
        })
    }
}

/// Omits the passwords.
impl fmt::Debug for DockerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DockerConfig").finish_non_exhaustive()
    }
}

/// What containers may use.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct ContainerFlags {
    /// Directories and files of this host that tasks may mount, with everything in them, for
    /// example /data,/etc/ssl:ro [default: none].
    #[arg(long, env = "TEPUI_HOST_PATH_VOLUMES", value_delimiter = ',')]
    pub(super) host_path_volumes: Vec<HostPath>,
    /// The directory of secrets that tasks can reference. The file NAME or NAME/KEY contains the
    /// value.
    #[arg(long, env = "TEPUI_SECRETS_DIR")]
    pub(super) secrets_dir: Option<PathBuf>,
    /// The directory of seccomp profiles, in Docker's format, that tasks can select by name.
    #[arg(long, env = "TEPUI_SECCOMP_CONFIG_DIR")]
    pub(super) seccomp_config_dir: Option<PathBuf>,
    /// The path of the sandbox in containers with an image.
    #[arg(
        long,
        env = "TEPUI_SANDBOX_DIRECTORY",
        default_value = "/mnt/mesos/sandbox"
    )]
    pub(super) sandbox_directory: PathBuf,
    /// The directory for images [default: images in --work_dir].
    #[arg(long, env = "TEPUI_DOCKER_STORE_DIR")]
    pub(super) docker_store_dir: Option<PathBuf>,
    /// The container runtimes. The agent runs Docker images itself. With docker,mesos it uses
    /// Docker Engine for tasks of type DOCKER, which isolates them less.
    #[arg(
        long,
        env = "TEPUI_CONTAINERIZERS",
        value_delimiter = ',',
        default_value = "mesos"
    )]
    pub(super) containerizers: Vec<Containerizer>,
    /// The socket of Docker Engine.
    #[arg(
        long,
        env = "TEPUI_DOCKER_SOCKET",
        default_value = USUAL_SOCKET
    )]
    pub(super) docker_socket: PathBuf,
    /// The named volumes of Docker Engine that tasks may mount, for example pgdata,web-* [default:
    /// none, or all with --task_users=root].
    #[arg(long, env = "TEPUI_DOCKER_VOLUMES", value_delimiter = ',')]
    pub(super) docker_volumes: Vec<String>,
    /// Docker's config.json with the credentials for image registries: its path, file:///path, or
    /// the JSON itself. Prefer a file: `ps` shows JSON on the command line to all users.
    #[arg(long, env = "TEPUI_DOCKER_CONFIG", hide_env_values = true)]
    pub(super) docker_config: Option<DockerConfig>,
    /// The registry for image names without a host, for example https://registry.example [default:
    /// Docker Hub]. Does not apply to Docker Engine.
    #[allow(rustdoc::bare_urls, reason = "this is the text of --help")]
    #[arg(long, env = "TEPUI_DOCKER_REGISTRY")]
    pub(super) docker_registry: Option<DefaultRegistry>,
    /// Images to pull in the background at startup and never delete, for example
    /// nginx:1.27,alpine:3.20. Does not apply to Docker Engine.
    #[arg(long, env = "TEPUI_PULL_IMAGES", value_delimiter = ',')]
    pub(super) pull_images: Vec<String>,
    /// Image registries that may use plain HTTP or an unverified certificate: host[:port][,..], or
    /// ranges such as 10.0.0.0/8. Registries on this host never require TLS. Docker Engine has its
    /// own setting.
    #[arg(long, env = "TEPUI_INSECURE_REGISTRIES", value_delimiter = ',')]
    pub(super) insecure_registries: Vec<String>,
    /// Additional CA certificates for image registries: a PEM file, or a directory with
    /// HOST[:PORT]/*.crt, plus *.cert and *.key if a registry requires a client certificate
    /// [default: /etc/docker/certs.d].
    #[arg(long, env = "TEPUI_REGISTRY_CERTIFICATES")]
    pub(super) registry_certificates: Option<PathBuf>,
    /// The directory with the configuration files of CNI networks.
    #[arg(
        long,
        env = "TEPUI_NETWORK_CNI_CONFIG_DIR",
        default_value = "/etc/cni/net.d"
    )]
    pub(super) network_cni_config_dir: PathBuf,
    /// The directories with CNI plugins, separated by colons. With the default, /usr/libexec/cni is
    /// searched too.
    #[arg(
        long,
        env = "TEPUI_NETWORK_CNI_PLUGINS_DIR",
        value_delimiter = ':',
        default_value = USUAL_PLUGINS
    )]
    pub(super) network_cni_plugins_dir: Vec<PathBuf>,
    /// The DNS servers for containers whose network specifies none: addresses such as
    /// 10.0.0.2,10.0.0.3, or Mesos' JSON format [default: the host's DNS servers].
    #[arg(long, env = "TEPUI_DEFAULT_CONTAINER_DNS")]
    pub(super) default_container_dns: Option<String>,
    /// Addresses and subnets that may connect to internal ports besides the cluster's hosts, such
    /// as those of an outside load balancer: for example 203.0.113.7,10.1.0.0/16 [default: none].
    #[arg(long, env = "TEPUI_INTERNAL_PORT_CLIENTS", value_delimiter = ',')]
    pub(super) internal_port_clients: Vec<AddressRange>,
    /// Accepted for compatibility with Mesos: Docker images are always supported, if the host
    /// allows it.
    #[arg(long, env = "TEPUI_IMAGE_PROVIDERS", hide_short_help = true)]
    pub(super) image_providers: Option<String>,
    /// Accepted for compatibility with Mesos: images are always mounted by overlayfs.
    #[arg(long, env = "TEPUI_IMAGE_PROVISIONER_BACKEND", hide_short_help = true)]
    pub(super) image_provisioner_backend: Option<String>,
}

impl ContainerFlags {
    /// Opens the image store and starts pulling `--pull_images`. Also returns the container
    /// features that this agent lacks.
    pub(super) fn roots(
        &self,
        isolation: &Isolation,
        work_dir: &WorkDir,
        disk: &DiskFlags,
        blocked: &BlockedAddresses,
        masters: &Masters,
    ) -> Result<(Roots, Missing), String> {
        let registry = self.docker_registry.clone().unwrap_or_default();
        let references = |flag: &str, names: &[String]| {
            let all: Result<Vec<Reference>, String> =
                names.iter().map(|name| registry.reference(name)).collect();
            all.map_err(|error| format!("--{flag}: {error}"))
        };
        let ahead = references("pull_images", &self.pull_images)?;
        let mut kept = references("image_gc_config", &disk.kept_images())?;
        kept.extend_from_slice(&ahead);
        let (docker_config, credentials) = match &self.docker_config {
            None => (None, None),
            Some(DockerConfig::File(path)) => (Some(path.clone()), None),
            Some(DockerConfig::Json(text)) => {
                let parsed = Credentials::parse_trusted(text.as_bytes())
                    .map_err(|error| format!("--docker_config: {error}"))?;
                (None, Some(parsed))
            }
        };
        let certificates = match &self.registry_certificates {
            Some(path) => fs::metadata(path)
                .map(|_| path.clone())
                .map_err(|error| format!("--registry_certificates={}: {error}", path.display()))?,
            None => PathBuf::from("/etc/docker/certs.d"),
        };
        let mut plain_http = self.insecure_registries.clone();
        plain_http.extend(registry.plain_host());
        let options = isolation.allows_images().map(|()| {
            let own = || work_dir.root().join("images");
            let directory = self.docker_store_dir.clone().unwrap_or_else(own);
            Options {
                docker_config,
                credentials,
                plain_http,
                certificates: Some(certificates),
                free_min: disk.policy().margin_on(work_dir.root()),
                blocked: blocked.clone(),
                ..Options::new(directory)
            }
        });
        let roots = Roots::open(options, work_dir, kept, registry, masters.clone());
        match roots.images() {
            _ if ahead.is_empty() => {}
            Ok(_) => drop(tepui_spawn::spawn(pull_ahead(
                roots.clone(),
                self.pull_images.clone(),
            ))),
            Err(why) => tracing::warn!("--pull_images has no effect: {why}"),
        }
        let images = roots.images().err();
        Ok((roots, isolation.abilities(images)))
    }

    /// Whether the host has Docker Engine, which gets no tasks.
    pub(super) fn has_unused_engine(&self) -> bool {
        !self.containerizers.contains(&Containerizer::Docker) && self.docker_socket.exists()
    }

    /// Creates the client for Docker Engine. Returns `None` if `--containerizers` does not include
    /// Docker, and a previous agent has left no containers there.
    pub(super) fn docker(&self, work_dir: &WorkDir) -> Result<Option<Arc<Docker>>, String> {
        let takes_tasks = self.containerizers.contains(&Containerizer::Docker);
        let records = work_dir.root().join("meta/docker");
        if !takes_tasks {
            if !fs::read_dir(&records).is_ok_and(|mut entries| entries.next().is_some()) {
                if self.docker_socket.as_os_str() != USUAL_SOCKET {
                    tracing::warn!("--docker_socket needs --containerizers=docker,mesos");
                }
                return Ok(None);
            }
            tracing::warn!(
                "tasks that run in Docker Engine continue there, but new tasks use the built-in \
                 runtime. To keep using the engine, set --containerizers=docker,mesos"
            );
        }
        let logins = match &self.docker_config {
            None => Logins::default(),
            Some(DockerConfig::Json(text)) => {
                Logins::parse(text.as_bytes()).map_err(|error| error.to_string())?
            }
            Some(DockerConfig::File(path)) => {
                Logins::read(path).map_err(|error| error.to_string())?
            }
        };
        let made = fs::create_dir_all(&records).and_then(|()| work_dir.root().canonicalize());
        let owner = name_of(&made.map_err(|error| error.to_string())?);
        let volumes = self.docker_volumes.clone();
        let socket = &self.docker_socket;
        let docker = Docker::connect(socket, &owner, logins, volumes, records, takes_tasks);
        Ok(Some(Arc::new(docker)))
    }

    pub(super) fn name_servers(&self) -> Result<NameServers, String> {
        let parsed = self
            .default_container_dns
            .as_deref()
            .map(NameServers::parse)
            .unwrap_or_else(|| Ok(NameServers::default()));
        parsed.map_err(|error| format!("invalid --default_container_dns: {error}"))
    }

    /// The directories to search for CNI plugins. If the flag has its default value,
    /// `/usr/libexec/cni` is added here. It is not part of the default itself, because scripts read
    /// that default.
    pub(super) fn plugins_dirs(&self) -> Vec<PathBuf> {
        let mut directories = self.network_cni_plugins_dir.clone();
        if std::env::split_paths(USUAL_PLUGINS).eq(directories.iter().cloned()) {
            directories.push(PathBuf::from("/usr/libexec/cni"));
        }
        directories
    }

    /// The networks that containers can join.
    pub(super) fn networks(&self, work_dir: &WorkDir, reaper: Reaper) -> Networks {
        let settings = Settings {
            config_dir: match tepui_http::secure::is_trial() {
                // A file could replace `bridge` by a network that the fence does not cover.
                true => PathBuf::new(),
                false => self.network_cni_config_dir.clone(),
            },
            plugins_dirs: self.plugins_dirs(),
            state_dir: work_dir.root().join("meta/networks"),
            plugin_timeout: PLUGIN_TIMEOUT,
        };
        Networks::new(settings, Arc::new(AgentChildren::new(reaper)))
    }
}
