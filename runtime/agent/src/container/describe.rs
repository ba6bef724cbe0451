//! Builds the `ContainerSpec` for the helper process that starts a container.

use super::claims::Ability;
use super::common::{Common, restrictions};
use super::environment::MARK;
use super::launch::Containers;
use super::mounts::Place;
use super::pid_file::Fields;
use super::roots::RootFs;
use super::start::{Order, Parts};
use super::{gang, gpus, name_servers, options, recipe, volumes};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::slice;
use tepui_core::model::CommandInfo;
use tepui_images::{Command, Config, Image, command};
use tepui_isolation::cgroup::Group;
use tepui_isolation::spec::{
    self, Bind, ContainerSpec, Mount, Namespace, PidFile, Program, TerminalSize,
};
use tepui_mesos::v1::{self, tty_info::WindowSize};

/// The path by which the helper process refers to the sandbox, which is its working directory. No
/// absolute path is safe, because tasks can replace the parent directories of a nested container's
/// sandbox.
pub(super) const OWN_SANDBOX: &str = ".";

/// The host's network configuration files, for containers that use the host's network.
const OF_NETWORK: [&str; 3] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];

/// The longest host name in Linux. The id of a container may be longer.
const HOSTNAME_BYTES_MAX: usize = 64;

/// The maximum number of bytes of the host's `/etc/hosts` that are copied for a container without
/// an image.
const HOSTS_BYTES_MAX: usize = 32 << 10;

impl Containers {
    /// Builds the spec of a container.
    pub(super) fn describe(
        &self,
        order: &Order<'_>,
        parts: &Parts,
    ) -> Result<ContainerSpec, String> {
        let settings = self.settings();
        let (mut spec, common) = match order.visits {
            Some(file) => {
                let spec = self.describe_visit(file, order.command)?;
                (spec, file.fields.common.clone())
            }
            None => self.describe_new(order, parts)?,
        };
        let mark = (String::from(MARK), order.id.to_owned());
        spec.program.environment.push(mark);
        let terminal = order.container.and_then(|info| info.tty_info.as_ref());
        spec.terminal = terminal.map(|info| size_of(info.window_size.as_ref()));
        let group = parts.group.as_ref();
        if group.is_some() {
            spec.cgroups = group.map(Group::procs_files).unwrap_or_default();
        }
        let fields = Fields {
            name: order.name.clone(),
            group: group.cloned(),
            outer: order.outer.group.cloned(),
            outlives_agent: order.outlives_agent,
            grace: order.grace,
            sandbox: order.sandbox.to_owned(),
            common: Common {
                has_terminal: spec.terminal.is_some(),
                ..common
            },
            ..Fields::default()
        };
        spec.pid_file = Some(
            PidFile::new(settings.run_dir.pid_file(order.id), &fields)
                .map_err(|error| error.to_string())?,
        );
        spec.status_file = Some(settings.run_dir.status_file(order.id));
        Ok(spec)
    }

    /// Builds the spec of a container that does not join another one.
    fn describe_new(
        &self,
        order: &Order<'_>,
        parts: &Parts,
    ) -> Result<(ContainerSpec, Common), String> {
        let isolation = &self.settings().isolation;
        let mut spec = isolation.base();
        let network = parts.network.as_ref();
        let namespace = network
            .map(|network| network.namespace.as_path())
            .or(order.outer.network);
        if let Some(namespace) = namespace {
            spec.namespaces.network = Namespace::At(namespace.to_owned());
        }
        let image = parts.root.as_ref().map(|root| &root.image);
        self.set_program(&mut spec, order, image)?;
        let fixed = order
            .fixed
            .iter()
            .map(|(name, value)| (String::from(*name), value.clone()));
        spec.program.environment.extend(fixed);
        if let Some(root) = &parts.root {
            self.add_root(&mut spec, order, root);
            // A nested container without its own limits shares those of its parent.
            let mut groups = parts.group.iter().chain(order.outer.group);
            spec.mounts
                .extend(groups.find_map(Group::view).unwrap_or_default());
        } else {
            self.hide_files(&mut spec, order)?;
        }
        self.settings().libmesos.add_to(&mut spec, order);
        self.add_network_files(&mut spec, order, parts)?;
        spec.oom_score_adj = order.share.and_then(|share| isolation.oom_score_adj(share));
        let has_root = parts.root.is_some();
        let of_agent = spec.mounts.len();
        self.add_volumes(&mut spec, order, has_root)?;
        if let Some(info) = order.container {
            recipe::check_effect(&spec, info)?;
            recipe::restrict(&mut spec, info, isolation)?;
            recipe::separate(&mut spec, info)?;
            let place = self.place(order, has_root);
            for volume in &info.volumes {
                spec.mounts.push(place.mount(volume)?);
            }
        }
        let place = self.place(order, has_root);
        spec.mounts.extend(self.named_mounts(order, &place)?);
        let config = image.map(|image| &image.config);
        let options = options::of(order.container);
        if let Some(options) = options {
            options::apply(&mut spec, options, config)?;
        }
        if options.is_some_and(options::need_sorted_mounts) || !order.named_volumes.is_empty() {
            options::sort_mounts(&mut spec.mounts[of_agent..], place.inside);
        }
        spec.is_process_1 = is_process_1(&spec);
        gang::add_member(&mut spec, &place, order.share)?;
        isolation.shorten_filter(&mut spec);
        let common = Common {
            has_root,
            is_docker: false,
            user: spec.user.clone(),
            completes_user: spec.completes_user,
            hiding: spec.hiding.clone(),
            environment: spec.program.environment.clone(),
            working_dir: match has_root {
                true => spec.program.working_dir.clone(),
                false => Some(order.sandbox.to_owned()),
            },
            restrictions: order.container.and_then(restrictions),
            network: namespace.map(Path::to_owned),
            has_terminal: false,
            image_check: config.and_then(|config| config.health_check.clone()),
        };
        Ok((spec, common))
    }

    fn place<'a>(&'a self, order: &Order<'a>, has_root: bool) -> Place<'a> {
        Place {
            sandbox: order.inside,
            inside: match has_root {
                true => &self.settings().sandbox_directory,
                false => order.sandbox,
            },
            outer: order.outer.sandbox,
            directories: &self.settings().volumes,
            volumes: order.volumes,
            outer_volumes: order.outer.volumes,
            member: order.outer.member,
            has_root,
            user: order.user,
            host_paths: &self.settings().host_paths,
            isolation: &self.settings().isolation,
        }
    }

    /// Sets the program, its user and its restrictions. The image's variables override those of
    /// the agent. The command's variables override both, except for its default ones.
    fn set_program(
        &self,
        spec: &mut ContainerSpec,
        order: &Order<'_>,
        image: Option<&Image>,
    ) -> Result<(), String> {
        let info = order.command;
        let mut environment = order.variables.clone();
        let Some(config) = image.map(|image| &image.config) else {
            environment.extend(info.environment.iter().cloned());
            spec.program = program(info, environment);
            spec.user = order.user.of_program();
            return Ok(());
        };
        let of_image = config
            .env
            .iter()
            .filter_map(|variable| variable.split_once('='));
        let without_options = v1::ContainerOptions::default();
        let options = options::of(order.container).unwrap_or(&without_options);
        let own = info.environment.iter().cloned();
        let (yielding, overriding): (Vec<_>, Vec<_>) =
            own.partition(|(name, _)| options.default_variables.contains(name));
        environment.extend(yielding);
        environment.extend(of_image.map(|(name, value)| (name.to_owned(), value.to_owned())));
        environment.extend(overriding);
        let value = Some(info.value.as_str()).filter(|value| !value.is_empty());
        let run = match options::command(options, info, config)? {
            Some(chosen) => chosen,
            None if order.as_docker && !info.shell => {
                as_docker_runs(config, value, &info.arguments)?
            }
            None => command(config, info.shell, value, &info.arguments)?,
        };
        let directories = [
            &options.working_dir,
            &config.working_dir,
            &options.default_working_dir,
        ];
        let directory = directories
            .into_iter()
            .flatten()
            .find(|path| !path.is_empty());
        let directory = match directory {
            // A relative working directory starts at the image's root, not on the host.
            Some(path) => Path::new("/").join(path),
            None => self.settings().sandbox_directory.clone(),
        };
        spec.program = Program {
            path: run.program,
            arguments: run.arguments,
            environment,
            working_dir: Some(directory),
        };
        let user = info.user.as_deref().or(config.user.as_deref());
        spec.user = user_of_image(user.unwrap_or_default());
        spec.stop_signal = config.stop_signal();
        self.settings().isolation.confine_image(spec);
        Ok(())
    }

    /// Gives a container the root file system of its image, with its sandbox in it.
    fn add_root(&self, spec: &mut ContainerSpec, order: &Order<'_>, root: &RootFs) {
        let settings = self.settings();
        let inside = &settings.sandbox_directory;
        let sandbox = (String::from("MESOS_SANDBOX"), inside.display().to_string());
        spec.program.environment.push(sandbox);
        spec.root = Some(root.record());
        // Nested containers use the GPUs of the outermost one.
        let holder = match order.name.as_slice() {
            [outermost, _, ..] => {
                let standalone = self.nested().living(slice::from_ref(outermost));
                standalone.map_or_else(|| outermost.clone(), |found| found.id)
            }
            _ => order.id.to_owned(),
        };
        let devices = settings.isolation.gpus().files(&holder);
        if !devices.is_empty() {
            gpus::add_driver(spec);
        }
        spec.devices.extend(devices);
        spec.mounts.push(Mount::Bind(Bind {
            source: PathBuf::from(OWN_SANDBOX),
            target: inside.clone(),
            owned: true,
            ..Bind::default()
        }));
    }

    /// Mounts the persistent volumes of a container that has its own root file system. Other
    /// containers reach volumes through symlinks in the sandbox.
    fn add_volumes(
        &self,
        spec: &mut ContainerSpec,
        order: &Order<'_>,
        has_root: bool,
    ) -> Result<(), String> {
        let settings = self.settings();
        let Some(resources) = order.volumes.filter(|resources| volumes::are_in(resources)) else {
            return Ok(());
        };
        for volume in volumes::find(&settings.volumes, resources, order.user)? {
            let target = match (has_root, volume.path.starts_with('/')) {
                (true, true) => PathBuf::from(volume.path),
                (true, false) => settings.sandbox_directory.join(volume.path),
                // A container without an image reaches the volume through a symlink in its sandbox.
                // Mount a read-only volume over its own directory, so that the container cannot
                // write through that symlink.
                (false, _) if volume.read_only => volume.directory.clone(),
                (false, _) => continue,
            };
            if let Some(reason) = settings.missing.get(&Ability::Volumes) {
                return Err(format!("disk.volume.mode: {reason}"));
            }
            let owned = has_root && !volume.read_only;
            // The volumes of a task in a group are its own, so it needs no name.
            let persistent = owned.then(|| volume.persistent(None));
            spec.mounts.push(Mount::Bind(Bind {
                source: volume.directory,
                target,
                read_only: volume.read_only,
                owned,
                persistent,
                ..Bind::default()
            }));
        }
        Ok(())
    }

    /// Sets a container's hostname, and adds its `/etc/hosts`, `/etc/hostname` and
    /// `/etc/resolv.conf`.
    fn add_network_files(
        &self,
        spec: &mut ContainerSpec,
        order: &Order<'_>,
        parts: &Parts,
    ) -> Result<(), String> {
        let is_on_host = |path: &str| Path::new(path).exists();
        // Nested containers are in the network of the outermost one.
        let (owner, network) = match (&parts.network, order.outer.network.and(order.name.first())) {
            (None, Some(outer)) => (
                outer.as_str(),
                self.settings()
                    .networks
                    .recover(outer)
                    .map_err(|error| error.to_string())?,
            ),
            (own, _) => (order.id, own.clone()),
        };
        let options = options::of(order.container);
        let given = order
            .container
            .and_then(|info| info.hostname.clone())
            .filter(|name| !name.is_empty());
        let Some(network) = network else {
            let extra_hosts = options::hosts(options, None)?;
            return match &parts.root {
                Some(root) => add_files_of_host(spec, root, given.as_deref(), &extra_hosts),
                None if extra_hosts.is_empty() => Ok(()),
                None => Err(String::from("extraHosts: it needs an image or a network")),
            };
        };
        let name = given.unwrap_or_else(|| owner.chars().take(HOSTNAME_BYTES_MAX).collect());
        let servers = &self.settings().name_servers;
        let mut files = network
            .etc_files(&name, |network| servers.of(network))
            .map_err(|error| error.to_string())?;
        if !files.resolves_names() {
            name_servers::warn_of_none();
        }
        let mut addresses = network.interfaces.iter().flat_map(|one| &one.addresses);
        let own = addresses.next().copied();
        files.hosts += &options::hosts_of_docker(options, &name, own);
        files.hosts += &options::hosts(options, own)?;
        if parts.root.is_none() {
            // A container without an image runs the host's programs, which may need the entries in
            // the host's `/etc/hosts`. Append those after the container's own entries.
            files.hosts.push_str(&entries_of_host());
        }
        let files = [files.hosts, files.hostname, files.resolv_conf];
        for (path, text) in OF_NETWORK.into_iter().zip(files) {
            if let Some(root) = &parts.root {
                add_file(spec, root, path, text.as_bytes())?;
            } else if is_on_host(path) {
                // A container without an image needs the file to exist on the host as a mount
                // point, and the agent does not create it.
                let target = path.into();
                spec.mounts.push(Mount::Text { target, text });
            }
        }
        spec.namespaces.uts = Namespace::New;
        spec.hostname = Some(name);
        Ok(())
    }
}

/// Whether the image's program must run as process 1, and the spec allows it to.
fn is_process_1(spec: &ContainerSpec) -> bool {
    let Program {
        path,
        arguments,
        environment,
        ..
    } = &spec.program;
    let command = [path].into_iter().chain(arguments.iter().skip(1));
    let command = Vec::from_iter(command.map(String::as_str));
    let variables = environment
        .iter()
        .map(|(name, value)| (&name[..], &value[..]));
    spec.root.is_some()
        && spec.namespaces.pid == Namespace::New
        && tepui_docker::is_process_1(&command, variables)
}

/// Gives an image on the host's network the host's files in `/etc`, with the container's own
/// `hostname` and further lines of `/etc/hosts`. They are copies, as in Docker, because programs in
/// images modify these files.
fn add_files_of_host(
    spec: &mut ContainerSpec,
    root: &RootFs,
    hostname: Option<&str>,
    extra_hosts: &str,
) -> Result<(), String> {
    for path in OF_NETWORK {
        let mut text = match std::fs::read(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            read => Some(read.map_err(|error| format!("cannot read {path}: {error}"))?),
        };
        match (path, hostname) {
            ("/etc/hostname", Some(name)) => text = Some(format!("{name}\n").into_bytes()),
            ("/etc/hosts", Some(name)) => {
                let text = text.get_or_insert_default();
                if !text.is_empty() && !text.ends_with(b"\n") {
                    text.push(b'\n');
                }
                text.extend_from_slice(format!("127.0.1.1 {name}\n").as_bytes());
            }
            _ => {}
        }
        if path == "/etc/hosts" && !extra_hosts.is_empty() {
            // The first line with a name or an address wins, so these can override the host's.
            let own = format!("127.0.0.1 localhost\n{extra_hosts}");
            text = Some([own.into_bytes(), text.unwrap_or_default()].concat());
        }
        if let Some(text) = text {
            add_file(spec, root, path, &text)?;
        }
    }
    Ok(())
}

/// Mounts a private, per-container file at `path` in the container's image.
fn add_file(
    spec: &mut ContainerSpec,
    root: &RootFs,
    path: &str,
    text: &[u8],
) -> Result<(), String> {
    let name = path.rsplit('/').next().unwrap_or_default();
    spec.mounts.push(Mount::Bind(Bind {
        source: root.write(name, text, spec.id_map)?,
        target: path.into(),
        ..Bind::default()
    }));
    Ok(())
}

/// The lines of the host's `/etc/hosts` that fit in [`HOSTS_BYTES_MAX`]. Empty if it is unreadable.
fn entries_of_host() -> String {
    let mut bytes = Vec::new();
    let file = File::open("/etc/hosts").map(|file| file.take(HOSTS_BYTES_MAX as u64));
    if file
        .and_then(|mut file| file.read_to_end(&mut bytes))
        .is_err()
    {
        return String::new();
    }
    if bytes.len() == HOSTS_BYTES_MAX {
        // Cut at a line break: a partial line could map an address to the wrong name.
        bytes.truncate(
            bytes
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |last| last + 1),
        );
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The program that Docker Engine would run without a shell: the image's entrypoint with the task's
/// command and arguments, or else with the image's default arguments.
fn as_docker_runs(
    config: &Config,
    value: Option<&str>,
    arguments: &[String],
) -> Result<Command, String> {
    let given: Vec<String> = value
        .map(str::to_owned)
        .into_iter()
        .chain(arguments.iter().cloned())
        .collect();
    let last = if given.is_empty() {
        &config.cmd
    } else {
        &given
    };
    let arguments = [&config.entrypoint[..], last].concat();
    let program = arguments.first().cloned();
    Ok(Command {
        program: program.ok_or("No executable is found")?,
        arguments,
    })
}

/// The image's user with this name. `root` exists even in images without `/etc/passwd`.
pub(super) fn user_of_image(name: &str) -> spec::User {
    let name = if name == "root" { "" } else { name };
    spec::User::OfImage(name.to_owned())
}

/// The requested terminal size, or the traditional default.
pub fn size_of(size: Option<&WindowSize>) -> TerminalSize {
    let short = |number: Option<u32>, default| {
        number.map_or(default, |number| u16::try_from(number).unwrap_or(u16::MAX))
    };
    TerminalSize {
        columns: short(size.and_then(|size| size.columns), 80),
        rows: short(size.and_then(|size| size.rows), 24),
    }
}

/// Converts a Mesos command to the program to execute, for a container that has no image.
pub(super) fn program(command: &CommandInfo, environment: Vec<(String, String)>) -> Program {
    let shell = ["sh", "-c", &command.value].map(str::to_owned);
    let (path, arguments) = match command.shell {
        true => ("/bin/sh", shell.to_vec()),
        false if command.arguments.is_empty() => {
            (command.value.as_str(), vec![command.value.clone()])
        }
        false => (command.value.as_str(), command.arguments.clone()),
    };
    Program {
        path: path.to_owned(),
        arguments,
        environment,
        working_dir: None,
    }
}
