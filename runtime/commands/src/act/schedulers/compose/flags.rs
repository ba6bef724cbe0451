//! The flags of `tepui run` for Compose files.

use clap::Args;
use std::path::PathBuf;
use tepui_compose::{DomainChoice, MountChoice, Options, PortChoice};
use tepui_project::{absolute, environment};

/// What the user decides about a project outside its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Compose")]
#[group(multiple = true, requires = "file", conflicts_with = "job")]
pub struct ComposeFlags {
    /// The project's name, which is its group [default: COMPOSE_PROJECT_NAME, the file's name key,
    /// or on a terminal the directory's name]. For any other file, the project of its releases.
    #[arg(long, value_name = "NAME")]
    pub project: Option<String>,
    /// Publish a service at this domain, with HTTPS. May be repeated.
    #[arg(long, value_name = "[SERVICE[:PORT]=]DOMAIN")]
    domain: Vec<DomainChoice>,
    /// Publish the file's port under this number, or not at all: 8080=8081, 5432=5432, 53/udp=none.
    /// May be repeated.
    #[arg(long, value_name = "PORT=PORT")]
    port: Vec<PortChoice>,
    /// What a mounted path is: files (uploaded, read-only), scratch (uploaded, writes are lost),
    /// volume (data, starts empty) or skip. May be repeated.
    #[arg(long, value_name = "PATH=USE")]
    mount: Vec<MountChoice>,
    /// Also run the services of this profile. May be repeated [default: COMPOSE_PROFILES].
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Run only this service, once, as `docker compose run` does. Show its output, and return its
    /// exit code. A command after -- replaces the service's own.
    #[arg(long, value_name = "NAME",
          conflicts_with_all = ["domain", "port", "replace", "print", "no_wait", "only_new"])]
    pub(in crate::act::schedulers) service: Option<String>,
    /// Read variables from this file instead of .env. May be repeated.
    #[arg(long = "env_file", value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Merge this file over the first, instead of compose.override.yaml. May be repeated.
    #[arg(long = "override", value_name = "FILE")]
    overrides: Vec<PathBuf>,
    /// Do not read compose.override.yaml.
    #[arg(long = "no_override", conflicts_with = "overrides")]
    no_override: bool,
    /// Accept that this variable is no longer set. May be repeated.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Replace a group that has no service in common with the file.
    #[arg(long)]
    replace: bool,
    /// Where built images are pushed [default: TEPUI_REGISTRY, the registry in the service's image,
    /// or else the cluster].
    #[arg(long, value_name = "HOST[/PATH]")]
    registry: Option<String>,
    /// The program that builds images [default: TEPUI_BUILDER, or the first of docker, podman and
    /// buildah that is installed].
    #[arg(long, value_name = "PROGRAM")]
    pub(super) builder: Option<String>,
    /// Build images even if their sources are unchanged.
    #[arg(long)]
    pub(super) build: bool,
    /// Run each service's image as it is, instead of building it.
    #[arg(long = "no_build", conflicts_with = "build")]
    no_build: bool,
    /// Print the project as a group and its jobs, with its passwords, and deploy nothing.
    #[arg(long)]
    pub(super) print: bool,
}

impl ComposeFlags {
    pub(super) fn options(&self, allowed_paths: &[PathBuf], has_found_file: bool) -> Options {
        let all = |paths: &[PathBuf]| Vec::from_iter(paths.iter().map(|path| absolute(path)));
        let environment = environment();
        let usual = environment
            .get("TEPUI_REGISTRY")
            .filter(|one| !one.is_empty());
        let has_overrides = self.no_override || !self.overrides.is_empty();
        Options {
            registry: self.registry.as_ref().or(usual).cloned(),
            environment,
            env_files: all(&self.env_file),
            overrides: has_overrides.then(|| all(&self.overrides)),
            has_found_file,
            name: self.project.clone(),
            profiles: self.profile.clone(),
            allowed_paths: all(allowed_paths),
            may_be_unset: self.unset.clone(),
            domains: self.domain.clone(),
            ports: self.port.clone(),
            mounts: self.mount.clone(),
            skips_builds: self.no_build,
            may_replace: self.replace,
            is_prediction: false,
            once: None,
        }
    }
}
