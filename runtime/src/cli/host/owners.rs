//! Sets the owners of a host's files as its systemd units require. This runs as root before each
//! start, so it also fixes the files that root has written since the last start, for example in a
//! rescue, a restore, or a run in the foreground.
//!
//! | file | owner |
//! |---|---|
//! | the work directory, `masters`, `agent/` | root |
//! | `node.toml` | root, since it has the agent's flags. The group `tepui` may read it |
//! | `security/` | `tepui`, unless the host runs only an agent |
//! | `master/`, `service/`, `cron/`, `../marks/` | `tepui` |

use super::components::MASTERS;
use super::config::{self, NodeConfig, Role};
use super::setup::SECURITY;
use super::units::{self, USERS};
use nix::unistd::User;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::SystemTime;
use tepui_process::cli::report;

/// The `ExecCondition=` of a component's unit: it fails if the host does not run the component.
/// Other errors are left for the component to report, because systemd would skip the unit without
/// showing a failure.
pub(super) fn prepare(directory: &Path, role: Role) -> ExitCode {
    let roles = match NodeConfig::read(directory) {
        Ok(Some(config)) if config.components.contains_key(&role) => {
            config.components.into_keys().collect()
        }
        Ok(_) => {
            let name = role.name();
            let file = directory.join(config::FILE);
            report(format_args!(
                "not started: there is no [{name}] in {}, which 'tepui init' or 'join' writes",
                file.display()
            ));
            return ExitCode::FAILURE;
        }
        Err(_) => Vec::new(),
    };
    if let Err(error) = set(directory, role, &roles) {
        let shown = directory.display();
        report(format_args!("cannot set the owners in {shown}: {error}"));
    }
    ExitCode::SUCCESS
}

fn set(directory: &Path, role: Role, roles: &[Role]) -> io::Result<()> {
    let missing = || io::Error::other("there is no user tepui: run 'systemd-sysusers'");
    let user = User::from_name(USERS[0])?.ok_or_else(missing)?;
    let set_mode = |path: &Path, mode| fs::set_permissions(path, PermissionsExt::from_mode(mode));
    let above = directory.parent().unwrap_or(directory);
    set_mode(above, above.metadata()?.mode() | 0o011)?;
    let file = directory.join(config::FILE);
    for (path, group, mode) in [
        (directory, 0, 0o711),
        (file.as_path(), user.gid.as_raw(), 0o640),
    ] {
        chown(path, Some(0), Some(group))?;
        set_mode(path, mode)?;
    }
    // Ignore a failure, because the list of masters does not exist until the agent has registered.
    let _ = set_mode(&directory.join(MASTERS), 0o644);
    if role == Role::Agent {
        // `tepui join` watches this file's modification time to see whether the new agent process
        // has registered, so reset it.
        let list = File::open(directory.join(MASTERS));
        let _ = list.and_then(|list| list.set_modified(SystemTime::UNIX_EPOCH));
    }
    if roles.iter().all(|role| *role == Role::Agent) {
        return Ok(());
    }
    // Lock the directory while its owner changes. A certificate renewal takes the same lock, and
    // assigns its new files to the directory's owner.
    let security = File::open(directory.join(SECURITY))?;
    security.lock()?;
    give(&directory.join(SECURITY), &user)?;
    if role == Role::Master {
        give(&above.join("marks"), &user)?;
    }
    if role != Role::Agent {
        give(&directory.join(role.name()), &user)?;
    }
    Ok(())
}

/// Creates a directory, and makes `user` the owner of it and of all its contents.
fn give(directory: &Path, user: &User) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(directory)?;
    // Resolve the path, because root may have replaced the directory with a symlink to another
    // disk. Symlinks inside the directory are not followed.
    let owner = format!("{}:{}", user.uid, user.gid);
    let directory = directory.canonicalize()?;
    let changed = units::call(
        Command::new("chown")
            .args(["-R", "-P", &owner])
            .arg(directory),
    );
    changed
        .map(drop)
        .map_err(|why| io::Error::other(why.message))
}
