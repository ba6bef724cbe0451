//! Flags about what containers may ask for: images, networks, folders of the host.

use super::disk_flags::DiskFlags;
use crate::container::claims::Missing;
use crate::container::docker::Docker;
use crate::container::host_paths::HostPath;
use crate::container::isolation::Isolation;
use crate::container::networks::{AgentChildren, PLUGIN_TIMEOUT};
use crate::container::reaper::Reaper;
use crate::container::roots::Roots;
use crate::container::run_dir::name_of;
use crate::container::sandbox::WorkDir;
use clap::{Args, ValueEnum};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_docker::Logins;
use tepui_images::Options;
use tepui_isolation::launch::Part;
use tepui_isolation::network::{Networks, Settings};

/// What runs containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Containerizer {
    /// Docker Engine.
    Docker,
    /// The agent itself.
    Mesos,
}

/// What containers may ask for.
#[derive(Clone, Debug, Args)]
pub(crate) struct ContainerFlags {
    /// Folders and files of this host that tasks may mount, with everything in them, for example
    /// /data,/etc/ssl:ro [default: none].
    #[arg(
        long = "host_path_volumes",
        env = "TEPUI_HOST_PATH_VOLUMES",
        value_delimiter = ','
    )]
    pub(super) host_path_volumes: Vec<HostPath>,
    /// The folder with secrets that tasks can name: the file NAME or NAME/KEY contains the value.
    #[arg(long = "secrets_dir", env = "TEPUI_SECRETS_DIR")]
    pub(super) secrets_dir: Option<PathBuf>,
    /// The folder with filters for system calls, in Docker's format, that tasks can name.
    #[arg(long = "seccomp_config_dir", env = "TEPUI_SECCOMP_CONFIG_DIR")]
    pub(super) seccomp_config_dir: Option<PathBuf>,
    /// The path of the sandbox in containers with an image.
    #[arg(
        long = "sandbox_directory",
        env = "TEPUI_SANDBOX_DIRECTORY",
        default_value = "/mnt/mesos/sandbox"
    )]
    pub(super) sandbox_directory: PathBuf,
    /// The folder for images [default: images in --work_dir].
    #[arg(long = "docker_store_dir", env = "TEPUI_DOCKER_STORE_DIR")]
    pub(super) docker_store_dir: Option<PathBuf>,
    /// What runs containers: docker for tasks with type DOCKER, and mesos for all others. Without
    /// docker, or if the host has no Docker Engine, the agent runs the images of such tasks itself,
    /// as far as that is possible.
    #[arg(
        long,
        env = "TEPUI_CONTAINERIZERS",
        value_delimiter = ',',
        default_value = "docker,mesos"
    )]
    pub(super) containerizers: Vec<Containerizer>,
    /// The socket of Docker Engine.
    #[arg(
        long = "docker_socket",
        env = "TEPUI_DOCKER_SOCKET",
        default_value = "/var/run/docker.sock"
    )]
    pub(super) docker_socket: PathBuf,
    /// The named volumes of Docker Engine that tasks may mount, for example pgdata,web-* [default:
    /// none, or all with --task_users=root].
    #[arg(
        long = "docker_volumes",
        env = "TEPUI_DOCKER_VOLUMES",
        value_delimiter = ','
    )]
    pub(super) docker_volumes: Vec<String>,
    /// Docker's config.json with the credentials for image registries.
    #[arg(long = "docker_config", env = "TEPUI_DOCKER_CONFIG")]
    pub(super) docker_config: Option<PathBuf>,
    /// Image registries to which connections without TLS are allowed: host[:port][,..]. Those on
    /// this host are always allowed.
    #[arg(
        long = "insecure_registries",
        env = "TEPUI_INSECURE_REGISTRIES",
        value_delimiter = ','
    )]
    pub(super) insecure_registries: Vec<String>,
    /// The folder with the configuration files of CNI networks.
    #[arg(
        long = "network_cni_config_dir",
        env = "TEPUI_NETWORK_CNI_CONFIG_DIR",
        default_value = "/etc/cni/net.d"
    )]
    pub(super) network_cni_config_dir: PathBuf,
    /// The folders with CNI plug-ins, separated by colons.
    #[arg(
        long = "network_cni_plugins_dir",
        env = "TEPUI_NETWORK_CNI_PLUGINS_DIR",
        value_delimiter = ':',
        default_value = "/usr/lib/cni:/opt/cni/bin"
    )]
    pub(super) network_cni_plugins_dir: Vec<PathBuf>,
    /// Accepted for compatibility with Mesos: Docker images are always supported, if the host
    /// allows it.
    #[arg(
        long = "image_providers",
        env = "TEPUI_IMAGE_PROVIDERS",
        hide_short_help = true
    )]
    pub(super) image_providers: Option<String>,
    /// Accepted for compatibility with Mesos: images are always mounted by overlayfs.
    #[arg(
        long = "image_provisioner_backend",
        env = "TEPUI_IMAGE_PROVISIONER_BACKEND",
        hide_short_help = true
    )]
    pub(super) image_provisioner_backend: Option<String>,
}

impl ContainerFlags {
    /// Opens the store of images. Also returns what the agent cannot do for containers.
    pub(super) fn roots(
        &self,
        isolation: &Isolation,
        work_dir: &WorkDir,
        disk: &DiskFlags,
    ) -> (Roots, Missing) {
        let needed = [Part::Mounts, Part::Overlay, Part::IdMaps];
        let is_possible = needed
            .iter()
            .try_for_each(|part| isolation.support().of(*part));
        let options = is_possible.map(|()| {
            let own = || work_dir.root().join("images");
            let folder = self.docker_store_dir.clone().unwrap_or_else(own);
            Options {
                docker_config: self.docker_config.clone(),
                plain_http: self.insecure_registries.clone(),
                free_min: disk.policy().margin_on(work_dir.root()),
                ..Options::new(folder)
            }
        });
        let roots = Roots::open(options, work_dir, disk.kept_images());
        let images = roots.images().err();
        (roots, isolation.abilities(images))
    }

    /// Docker Engine, if the agent may use it.
    pub(super) fn docker(&self, work_dir: &WorkDir) -> Result<Option<Arc<Docker>>, String> {
        if !self.containerizers.contains(&Containerizer::Docker) {
            return Ok(None);
        }
        let logins = match &self.docker_config {
            None => Logins::default(),
            Some(path) => {
                let text = fs::read(path);
                let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
                Logins::parse(&text)?
            }
        };
        let records = work_dir.root().join("meta/docker");
        let made = fs::create_dir_all(&records).and_then(|()| work_dir.root().canonicalize());
        let owner = name_of(&made.map_err(|error| error.to_string())?);
        let volumes = self.docker_volumes.clone();
        let docker = Docker::connect(&self.docker_socket, &owner, logins, volumes, records);
        Ok(Some(Arc::new(docker)))
    }

    /// The networks that containers can join.
    pub(super) fn networks(&self, work_dir: &WorkDir, reaper: Reaper) -> Networks {
        let settings = Settings {
            config_dir: self.network_cni_config_dir.clone(),
            plugins_dirs: self.network_cni_plugins_dir.clone(),
            state_dir: work_dir.root().join("meta/networks"),
            plugin_timeout: PLUGIN_TIMEOUT,
        };
        Networks::new(settings, Arc::new(AgentChildren(reaper)))
    }
}
