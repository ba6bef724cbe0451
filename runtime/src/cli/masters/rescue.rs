//! Saves the masters' registry, and creates the first master of a new cluster from it.

use super::Cluster;
use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use tepui_api::text::command;
use tepui_core::access::Mode;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use tepui_core::wire::Format;
use tepui_core_master::log::{Damage, Incarnation, Recovered, Snapshot, Write, rescue};
use tepui_core_master::rescue::{Rescued, registry};
use tepui_master::cli::version_1;
use tepui_master::cli::{JOURNAL_BYTES, Member, owner, records, saved};
use tepui_process::cli::Failure;
use tepui_process::cli::exposure::is_beyond_loopback;
use tepui_process::cli::process::WorkDirLock;
use tepui_process::disk::replaced::{self, Content};
use tepui_process::disk::{DiskError, Wal, peek};
use tepui_process::driver::Clock;
use tepui_process::node::fresh_rng;
use tepui_render::say;
use tokio::sync::Notify;

/// The size limit of a saved registry that comes from a pipe or a device, which may have no end.
const STREAM_BYTES_MAX: u64 = 256 << 20;

// Takes the error by value, so that this function can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn disk(error: DiskError) -> Failure {
    Failure::run(error.to_string())
}

/// Writes a saved registry. If `file` is a link, its target is replaced, not the link. If it is a
/// pipe or a device, the registry is written into it.
fn write(file: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let file = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    match fs::metadata(&file) {
        Ok(found) if !found.is_file() => {
            let opened = fs::OpenOptions::new().write(true).open(&file);
            opened
                .and_then(|mut opened| opened.write_all(bytes))
                .map_err(|error| Failure::run(format!("cannot write {}: {error}", file.display())))
        }
        _ => replaced::write(&file, bytes).map_err(disk),
    }
}

/// Asks the leader for the registry and writes it to `file`.
pub(super) async fn save(file: &Path, cluster: &mut Cluster<'_>) -> Result<(), Failure> {
    let bytes = cluster.ask("/masters/registry", None).await?;
    let saved = saved_registry(&bytes, file)?;
    write(file, &bytes)?;
    report(file, &saved);
    Ok(())
}

/// Reads the work directory of a master that does not run, and writes its registry to `file`.
pub(super) fn save_from_disk(file: &Path, work_dir: &Path) -> Result<ExitCode, Failure> {
    let recovered = read_work_dir(work_dir)?;
    if let Some(damage) = &recovered.damage {
        // Do not save a damaged registry: it might replace a good backup.
        let from = format!("--from={}", work_dir.display());
        return Err(Failure::run(format!(
            "the journal is damaged ({}), and nothing was saved: use the work directory of \
             another master. If there is none, `{}` restores what is left",
            damage.why,
            command(["masters", "rescue", &from])
        )));
    }
    let masters = recovered.snapshot.as_ref().map(|s| s.membership.clone());
    let rescued = registry_of(recovered)?;
    write(file, &saved::encode(&rescued, masters, &Format::PRESENT))?;
    report(file, &rescued);
    Ok(ExitCode::SUCCESS)
}

/// Creates the work directory of a new cluster's first master.
pub(super) fn rescue(from: &Path, to: &Path, master: &Member) -> Result<ExitCode, Failure> {
    let recovered = match from.is_dir() {
        true => read_work_dir(from)?,
        false => from_snapshot(read_saved(read_file(from)?, from)?),
    };
    let mut rescued = registry_of(recovered)?;
    let used = fs::read_dir(to).is_ok_and(|mut entries| entries.next().is_some());
    if used {
        return Err(Failure::usage(format!(
            "--work_dir={} is not empty: choose a new directory; nothing is overwritten",
            to.display()
        )));
    }
    let start = crate::cli::host::keep_only(master, to, rescued.registry.access())?;
    write_first_master(&mut rescued, to, master)?;
    report(to, &rescued);
    if !from.is_dir() && rescued.registry.access().mode == Mode::Secure {
        say::line(format_args!(
            "Tokens and hosts that were revoked after this file was saved work again: revoke them."
        ));
    }
    match start {
        Some(start) => say::line(format_args!(
            "This is a new cluster: masters of the old one cannot join it with their old files. \
             Start this host:\n  {start}\nThen revoke the lost masters' hosts, and join new ones."
        )),
        None => say_how_to_start(master, to, &rescued),
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads the contents of a file from `tepui masters save`. `name` is for messages.
pub(in crate::cli) fn saved_registry(bytes: &[u8], name: &Path) -> Result<Rescued, Failure> {
    registry_of(from_snapshot(read_saved(
        replaced::content(bytes, name),
        name,
    )?))
}

/// Writes the files of a new cluster's only master into the empty directory `to`.
pub(in crate::cli) fn write_first_master(
    rescued: &mut Rescued,
    to: &Path,
    master: &Member,
) -> Result<(), Failure> {
    let mut rng = fresh_rng("rescue").map_err(|error| Failure::run(error.to_string()))?;
    let info = MasterInfo {
        id: MasterId(master.id),
        address: master.address.clone(),
    };
    let history = rng.next_u64().max(1);
    let incarnation = Incarnation(rng.next_u64().max(1));
    let now = Clock::start().now().wall;
    rescued.registry.mark_rescued(now);
    let (snapshot, journal) = rescue::found(
        info,
        history,
        incarnation,
        rescued.through,
        rescued.ballot,
        now,
        rescued.state(),
    )
    .map_err(|error| Failure::run(error.to_string()))?;
    let _lock = WorkDirLock::take(to)?;
    owner::check(to, master.id)?;
    let directory = to.join("log");
    fs::create_dir_all(&directory)
        .map_err(|error| Failure::run(format!("cannot create {}: {error}", directory.display())))?;
    replaced::write(&directory.join("snapshot"), &replaced::encode(&snapshot)).map_err(disk)?;
    let (mut wal, _) =
        Wal::open(&directory, JOURNAL_BYTES, Arc::new(Notify::new())).map_err(disk)?;
    wal.append(WriteSequence(1), &journal, true);
    wal.flush();
    wal.close().map(drop).map_err(disk)
}

fn say_how_to_start(master: &Member, to: &Path, rescued: &Rescued) {
    let id = master.id;
    let address = &master.address;
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let ip = host.trim_start_matches('[').trim_end_matches(']');
    let ip = ip.parse::<IpAddr>().ok();
    let start = command([
        "master",
        &format!("--id={id}"),
        &ip.map_or_else(|| String::from("--ip=ADDRESS"), |ip| format!("--ip={ip}")),
        &format!("--port={port}"),
        &format!("--masters={id}={address}"),
        &format!("--work_dir={}", to.display()),
    ]);
    say::line(format_args!(
        "This is a new cluster: masters of the old one cannot join it with their old files. Start \
         its first master:\n  {start}\nThen start others with empty work directories, and add \
         them with 'tepui masters add'."
    ));
    if rescued.registry.access().mode < Mode::Secure && ip.is_none_or(is_beyond_loopback) {
        say::line(format_args!(
            "The cluster is insecure. Add --open_to with the addresses of its hosts and clients."
        ));
    }
    if let Some(key) = rescued.registry.access().key {
        say::line(format_args!(
            "The registry is sealed with cluster-{key:016x}.key. Add --security_dir with that \
             master's previous directory, or with a new one that contains the saved \
             cluster-*.key files."
        ));
    }
}

fn registry_of(recovered: Recovered) -> Result<Rescued, Failure> {
    let remains = rescue::remains(recovered);
    if let Some(damage) = &remains.damage {
        eprintln!(
            "tepui: the journal is damaged ({damage}): some of the last writes may be missing"
        );
    }
    registry(&remains).map_err(|error| Failure::run(error.to_string()))
}

fn report(path: &Path, rescued: &Rescued) {
    let registry = &rescued.registry;
    let agents = registry.admitted().len() + registry.unreachable().len();
    say::line(format_args!(
        "{}: version {} of the registry, {}",
        path.display(),
        registry.version(),
        tepui_core::words::counted(&agents, "agent")
    ));
    if rescued.unlearned > 0 {
        say::line(format_args!(
            "{} of its changes were under way when this master stopped; they are kept, as they may \
             have been acknowledged",
            rescued.unlearned
        ));
    }
}

fn from_snapshot(snapshot: Snapshot) -> Recovered {
    Recovered {
        snapshot: Some(snapshot),
        ..Recovered::default()
    }
}

fn read_file(path: &Path) -> Result<Content, Failure> {
    if path.is_file() {
        return replaced::read(path).map_err(disk);
    }
    let shown = path.display();
    let mut bytes = Vec::new();
    let opened = fs::File::open(path);
    match opened.and_then(|file| file.take(STREAM_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Content::Missing),
        Err(error) => Err(Failure::run(format!("cannot read {shown}: {error}"))),
        Ok(length) if length as u64 > STREAM_BYTES_MAX => Err(Failure::usage(format!(
            "{shown} is over the limit of {} MiB for a pipe or a device: use a regular file",
            STREAM_BYTES_MAX >> 20
        ))),
        Ok(_) => Ok(replaced::content(&bytes, path)),
    }
}

fn read_saved(content: Content, path: &Path) -> Result<Snapshot, Failure> {
    let shown = path.display();
    match content {
        Content::Missing => Err(Failure::usage(format!("{shown} does not exist"))),
        Content::Damaged(why) => Err(Failure::run(format!(
            "{why}: it was not saved by 'tepui masters save', or is damaged"
        ))),
        Content::Whole(payload) => match version_1::master_write(&payload) {
            Ok(Write::Snapshot(snapshot)) => Ok(*snapshot),
            Ok(_) => Err(Failure::run(format!("{shown} holds no registry"))),
            Err(error) => Err(Failure::run(format!("{shown}: {error}"))),
        },
    }
}

/// Reads a master's files without changing them.
fn read_work_dir(work_dir: &Path) -> Result<Recovered, Failure> {
    let directory = work_dir.join("log");
    if !directory.is_dir() {
        return Err(Failure::usage(format!(
            "{} is not the --work_dir of a master: it has no directory 'log'",
            work_dir.display()
        )));
    }
    let _lock = WorkDirLock::take_to_read(work_dir)?;
    let found = peek::read(&directory, JOURNAL_BYTES).map_err(disk)?;
    let mut recovered = records(&found)?;
    let damage = found.damage.or(found.cut.map(|why| (0, why)));
    recovered.damage = damage.map(|(at_bytes, why)| Damage { at_bytes, why });
    let path = directory.join("snapshot");
    match replaced::read(&path).map_err(disk)? {
        Content::Missing => {}
        content => recovered.snapshot = Some(read_saved(content, &path)?),
    }
    if let Some(damage) = &recovered.damage
        && recovered.writes.is_empty()
        && recovered.snapshot.is_none()
    {
        let shown = work_dir.display();
        let why = format!("{shown} has nothing left to read: {}", damage.why);
        return Err(Failure::run(why));
    }
    Ok(recovered)
}
