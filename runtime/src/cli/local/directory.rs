//! Prepares the directory of a local cluster. The number of masters in an existing cluster is read
//! from its subdirectories.

use super::{Failure, report};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The prefix of each master's name. A master's directory has the same name as the master.
const MASTER: &str = "master-";

/// The name prefixes of all entries in a local cluster's directory, other than the masters'
/// directories.
const OTHER_NAMES: [&str; 5] = ["agent-", "lock", "logs", "lost+found", "state"];

/// An empty file in each master's directory of a cluster that release 0.4.0 has created.
const DEFAULTS_0_4: &str = "defaults-0.4";

/// Creates a directory for each master, and lets tasks reach their files.
///
/// # Errors
/// If the directory contains a cluster with another number of masters. With fewer masters it might
/// never elect a leader, and starting more does not add them to the cluster.
pub(super) fn prepare(directory: &Path, masters: u16) -> Result<(), Failure> {
    let shown = directory.display();
    let failed = |error: io::Error| Failure::run(format!("cannot write to {shown}: {error}"));
    let mut found = 0;
    for entry in fs::read_dir(directory).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(MASTER));
        found += u16::from(number.is_some_and(|number| number.parse::<u16>().is_ok()));
    }
    if found != 0 && found != masters {
        return Err(Failure::usage(format!(
            "--masters={masters}: the cluster in {shown} has {found}; use --masters={found} or \
             another --work_dir"
        )));
    }
    // Create all directories before the first master starts. If this process is killed soon after,
    // the next one still finds the right number of masters.
    for number in 1..=masters {
        let own = directory.join(format!("{MASTER}{number}"));
        fs::create_dir_all(&own).map_err(failed)?;
    }
    let_tasks_pass(directory).map_err(failed)
}

/// Whether release 0.4.0 has created the cluster, whose stored jobs then follow Docker.
pub(super) fn has_defaults_0_4(directory: &Path) -> bool {
    let masters = (1..=u16::MAX).map(|number| directory.join(format!("{MASTER}{number}")));
    let mut masters = masters.take_while(|own| own.is_dir());
    masters.any(|own| own.join(DEFAULTS_0_4).exists())
}

/// Lets tasks that do not run as root traverse the directory, to reach their sandboxes and volumes.
/// If the directory also contains unrelated files, its permissions are left unchanged, because they
/// may protect those files.
fn let_tasks_pass(directory: &Path) -> io::Result<()> {
    let mode = directory.metadata()?.permissions().mode();
    if !nix::unistd::geteuid().is_root() || mode & 0o001 != 0 {
        return Ok(());
    }
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if !name.starts_with(MASTER) && !OTHER_NAMES.iter().any(|own| name.starts_with(own)) {
            let path = directory.to_string_lossy();
            let shown = shlex::try_quote(&path).expect("a path contains no NUL");
            report(format_args!(
                "tasks of other users cannot reach their files: run `chmod o+x {shown}`, or \
                 choose an empty --work_dir"
            ));
            return Ok(());
        }
    }
    fs::set_permissions(directory, PermissionsExt::from_mode(mode | 0o011))
}

/// Whether the agent `name` had other resources when the cluster was last ready.
pub(super) fn has_other_resources(directory: &Path, name: &str, resources: &str) -> bool {
    let former = fs::read_to_string(directory.join(format!("{name}.resources")));
    former.is_ok_and(|former| former != resources)
}

/// Stores the resources with which the agent `name` has registered.
pub(super) fn note_resources(directory: &Path, name: &str, resources: &str) -> Result<(), Failure> {
    let path = directory.join(format!("{name}.resources"));
    let failed = |error| Failure::run(format!("cannot write {}: {error}", path.display()));
    fs::write(&path, resources).map_err(failed)
}
