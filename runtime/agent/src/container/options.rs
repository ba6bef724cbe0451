//! Applies Docker's options in a container's description to its spec.

use super::isolation::Isolation;
use super::launch::Containers;
use super::own::TaskContainer;
use super::pid_file::PidFile;
use super::recipe;
use std::net::IpAddr;
use std::path::Path;
use tepui_core::model::CommandInfo;
use tepui_images::{Command, Config, HealthCheck, signal_number};
use tepui_isolation::spec::{ContainerSpec, Mount, Root, Secret, Tmpfs};
use tepui_mesos::v1;
use tepui_mesos::v1::container_options::{self, DEFAULT_CAPABILITIES, Words};

/// The address in an extra host that stands for the container's own.
const OWN_ADDRESS: &str = "self";

/// The options of a description that has any.
pub(super) fn of(info: Option<&v1::ContainerInfo>) -> Option<&v1::ContainerOptions> {
    info?.options.as_deref()
}

/// The program that Docker would run, if the options choose one. A task that names its program
/// itself, such as a member of a gang, runs that instead.
pub(super) fn command(
    options: &v1::ContainerOptions,
    info: &CommandInfo,
    image: &Config,
) -> Result<Option<Command>, String> {
    let is_chosen = options.entrypoint.is_some() || options.command.is_some();
    if !is_chosen || info.shell || !info.value.is_empty() {
        return Ok(None);
    }
    let words = |given: &Option<Words>| given.as_ref().map(|given| given.words.clone());
    let mut last = words(&options.command).unwrap_or_default();
    last.extend_from_slice(&info.arguments);
    let mut arguments = words(&options.entrypoint).unwrap_or_else(|| image.entrypoint.clone());
    arguments.append(&mut last);
    let program = arguments.first().cloned();
    let program =
        program.ok_or("there is nothing to run: the entrypoint is empty, so set command")?;
    Ok(Some(Command { program, arguments }))
}

/// Applies the options that concern the container's image, its mounts and its signals. `image` is
/// `None` for a container without one.
///
/// # Errors
/// If an option needs an image, or is invalid.
pub(super) fn apply(
    spec: &mut ContainerSpec,
    options: &v1::ContainerOptions,
    image: Option<&Config>,
) -> Result<(), String> {
    // No `..` here, so that a new field does not compile until it is applied.
    let v1::ContainerOptions {
        tmpfs,
        read_only,
        stop_signal,
        files,
        checks_as_image,
        follows_docker,
        sealed,
        // Applied with the program.
        entrypoint: _,
        command: _,
        working_dir: _,
        default_working_dir: _,
        default_variables: _,
        // Applied by `restrict`.
        cap_add: _,
        cap_drop: _,
        // Applied with the files in `/etc`.
        extra_hosts,
    } = options;
    let Some(image) = image else {
        let without_image = v1::ContainerOptions {
            extra_hosts: extra_hosts.clone(),
            ..v1::ContainerOptions::default()
        };
        return match *options == without_image {
            true => Ok(()),
            false => Err(String::from("container.options: they need an image")),
        };
    };
    if *checks_as_image == Some(true) {
        require_health_check(image)?;
    }
    if let Some(name) = stop_signal {
        let unknown = || format!("stopSignal: '{}' is not a signal", name.escape_debug());
        spec.stop_signal = Some(signal_number(name).ok_or_else(unknown)?);
    }
    if let Some(Root::Directory { read_only: own, .. } | Root::Overlay { read_only: own, .. }) =
        &mut spec.root
    {
        *own = *read_only == Some(true);
    }
    if *follows_docker == Some(true) {
        spec.signals_only_program = true;
        spec.completes_user = true;
        spec.has_files_of_docker = true;
        add_hostname_variable(spec);
    }
    let root = spec.id_map.map_or(0, |ids| ids.first);
    spec.mounts
        .extend(tmpfs.iter().map(|one| directory(one, root)));
    spec.mounts.extend(files.iter().map(file));
    if let Some(sealed) = sealed {
        spec.mounts.extend(super::sealed::mounts(sealed, root)?);
    }
    Ok(())
}

/// Whether these options need [`sort_mounts`].
pub(super) fn need_sorted_mounts(options: &v1::ContainerOptions) -> bool {
    options.follows_docker == Some(true) || !options.tmpfs.is_empty() || options.sealed.is_some()
}

/// Sorts the `mounts` of a definition so that none hides one inside it. Those in the `sandbox` come
/// first, so that a volume at `/mnt` hides them together with the sandbox, and stays unchanged.
pub(super) fn sort_mounts(mounts: &mut [Mount], sandbox: &Path) {
    mounts.sort_by_key(|mount| {
        let target = mount.target();
        (!target.starts_with(sandbox), target.components().count())
    });
}

fn require_health_check(image: &Config) -> Result<(), String> {
    match (&image.health_check, image.is_complete) {
        (Some(_), _) => Ok(()),
        (None, true) => Err(String::from(
            "the image has no HEALTHCHECK: give the app a health check of its own",
        )),
        (None, false) => Err(String::from(
            "an earlier release pulled this image without its HEALTHCHECK: set forcePullImage once",
        )),
    }
}

/// Sets `HOSTNAME`, unless the image or the task does.
fn add_hostname_variable(spec: &mut ContainerSpec) {
    let of_host = || {
        rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned()
    };
    let name = spec.hostname.clone().unwrap_or_else(of_host);
    // Later entries override earlier ones.
    spec.program
        .environment
        .insert(0, (String::from("HOSTNAME"), name));
}

fn directory(tmpfs: &container_options::Tmpfs, owner: u32) -> Mount {
    Mount::Tmpfs(Tmpfs {
        target: tmpfs.path.clone().unwrap_or_default().into(),
        bytes: tmpfs.size_bytes.unwrap_or(0),
        mode: tmpfs.mode.unwrap_or(0o1777),
        inherits_mode: tmpfs.mode.is_none(),
        owner,
        refuses_exec: tmpfs.exec != Some(true),
    })
}

fn file(file: &container_options::File) -> Mount {
    Mount::Secret(Secret {
        target: file.path.clone().unwrap_or_default().into(),
        contents: file.content.clone().unwrap_or_default().into_bytes(),
        owner: Some(file.owner.clone().unwrap_or_else(|| String::from("0:0"))),
        mode: Some(file.mode.unwrap_or(0o444)),
    })
}

/// Changes the capabilities that an image has by default.
///
/// # Errors
/// If the operator does not allow an added one, or it would have no effect.
pub(super) fn restrict(
    spec: &mut ContainerSpec,
    options: &v1::ContainerOptions,
    isolation: &Isolation,
) -> Result<(), String> {
    let Some(usual) = spec.capabilities else {
        return Ok(());
    };
    let dropped = Vec::from_iter(options.cap_drop.iter().map(String::as_str));
    let added = Vec::from_iter(options.cap_add.iter().map(String::as_str));
    let is_useless =
        |name: &&&str| !DEFAULT_CAPABILITIES.contains(*name) && !recipe::works_in_images(name);
    if let Some(name) = added.iter().find(is_useless)
        && spec.id_map.is_some()
    {
        return Err(format!(
            "capAdd: {name} has no effect in an image, whose root is an ordinary user of the host: \
             remove it, or run the container in Docker Engine"
        ));
    }
    isolation.allow_capabilities(&added, Some(usual))?;
    let changed = usual.changed(&dropped, &added);
    spec.capabilities = Some(changed.map_err(|error| error.to_string())?);
    Ok(())
}

/// The lines that Docker's `/etc/hosts` has besides `localhost` and the container's `hostname`.
pub(super) fn hosts_of_docker(
    options: Option<&v1::ContainerOptions>,
    hostname: &str,
    own: Option<IpAddr>,
) -> String {
    if options.and_then(|options| options.follows_docker) != Some(true) {
        return String::new();
    }
    let mut lines = String::from(
        "::1 ip6-localhost ip6-loopback\nfe00::0 ip6-localnet\nff00::0 ip6-mcastprefix\n\
         ff02::1 ip6-allnodes\nff02::2 ip6-allrouters\n",
    );
    if let Some((address, (short, _))) = own.zip(hostname.split_once('.')) {
        lines.push_str(&format!("{address} {short}\n"));
    }
    lines
}

/// The lines that the options add to `/etc/hosts`. `own` is the container's address, if it has its
/// own network.
///
/// # Errors
/// If an entry is invalid.
pub(super) fn hosts(
    options: Option<&v1::ContainerOptions>,
    own: Option<IpAddr>,
) -> Result<String, String> {
    let mut lines = String::new();
    for host in options.iter().flat_map(|options| &options.extra_hosts) {
        let name = host.name.as_deref().unwrap_or_default();
        let address = match host.address.as_deref().unwrap_or_default() {
            OWN_ADDRESS => Some(own.unwrap_or(IpAddr::from([127, 0, 0, 1]))),
            address => address.parse().ok(),
        };
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
        match address {
            Some(address) if is_name => lines.push_str(&format!("{address} {name}\n")),
            _ => return Err(format!("extraHosts: '{}' is invalid", name.escape_debug())),
        }
    }
    Ok(lines)
}

impl Containers {
    /// The health check that replaces the task's own, if the task asks for that of its image.
    pub(crate) fn check_of_image(
        &self,
        task: &v1::TaskInfo,
        container: &TaskContainer,
    ) -> Option<v1::HealthCheck> {
        if of(task.container.as_deref())?.checks_as_image != Some(true) {
            return None;
        }
        let file = PidFile::read(&self.settings().run_dir.pid_file(&container.id)).ok()??;
        let own = task.health_check.as_deref()?;
        Some(combined(own, file.fields.common.image_check?))
    }
}

/// The task's health check with the image's command, and with the times that the image sets.
fn combined(own: &v1::HealthCheck, image: HealthCheck) -> v1::HealthCheck {
    /// The shortest interval of an app's own check.
    const INTERVAL_MIN_MS: u64 = 100;
    let seconds = |millis: u64| (millis > 0).then(|| millis.max(INTERVAL_MIN_MS) as f64 / 1e3);
    let grace = own.grace_period_seconds.unwrap_or(0.0);
    v1::HealthCheck {
        interval_seconds: seconds(image.interval_ms).or(own.interval_seconds),
        timeout_seconds: seconds(image.timeout_ms).or(own.timeout_seconds),
        grace_period_seconds: Some(seconds(image.start_period_ms).unwrap_or(0.0).max(grace)),
        command: Some(v1::CommandInfo {
            shell: Some(false),
            value: image.arguments.first().cloned(),
            arguments: image.arguments,
            ..v1::CommandInfo::default()
        }),
        ..own.clone()
    }
}
