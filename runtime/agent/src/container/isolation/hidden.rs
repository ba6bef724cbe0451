//! The files that tasks of a secure cluster must not reach, whatever their user: keys, work
//! directories, and the sandboxes and volumes of other tasks.

use super::{Isolation, Isolator};
use rustix::process::geteuid;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_http::secure;
use tepui_isolation::fence;
use tepui_isolation::spec::{Hiding, Mount};

const CANNOT_HIDE: &str = "this agent of a secure cluster cannot hide its keys from tasks, so it \
    runs none: run it as root with pid_namespace, or on Linux 5.19 or later with Landlock";

impl Isolation {
    /// Whether the mounts from [`Isolation::covers`], which hide files of the host, are applied to
    /// containers that have no image.
    pub(in crate::container) fn hides_files(&self) -> bool {
        // Warn here, and not only at startup, because the cluster may have become secure since the
        // agent started.
        self.warn_of_exposure();
        secure::is_on() && self.can_hide()
    }

    fn can_hide(&self) -> bool {
        // Hiding also requires a PID namespace. Without one, a task could reach the files of the
        // same user's other tasks through `/proc`.
        self.has(Isolator::PrivateFiles) && self.has(Isolator::PidNamespace)
    }

    /// Whether files must be hidden, but mounts cannot do it.
    fn needs_landlock(&self) -> bool {
        secure::is_on() && self.has(Isolator::PrivateFiles) && !self.can_hide()
    }

    /// What Landlock must hide from a program without an image. `None` if mounts hide the files, or
    /// if nothing is hidden. The caller adds the directories that stay visible.
    ///
    /// # Errors
    /// If this host cannot hide the files. The program must not start then.
    pub(in crate::container) fn hiding(&self) -> Result<Option<Hiding>, String> {
        if !self.needs_landlock() {
            return Ok(None);
        }
        if !fence::is_available() {
            return Err(String::from(CANNOT_HIDE));
        }
        Ok(Some(Hiding {
            hidden: self.options.hidden.iter().map(|path| real(path)).collect(),
            visible: Vec::new(),
        }))
    }

    /// Logs, once, which private files the tasks of a secure cluster can still access.
    pub fn warn_of_exposure(&self) {
        static WARNED: AtomicBool = AtomicBool::new(false);
        if !secure::is_on() || WARNED.swap(true, Ordering::Relaxed) {
            return;
        }
        if self.needs_landlock() && !fence::is_available() {
            tracing::error!("{CANNOT_HIDE}");
        }
        if geteuid().is_root() && self.trusts_tasks() {
            tracing::warn!(
                "tasks that run as root can read this host's keys, and the files and secrets of \
                 all other tasks: give few principals the user root, or remove --task_users=root"
            );
        }
        if !self.has(Isolator::PrivateFiles) {
            tracing::warn!(
                "tasks can read the files and secrets of other tasks with the same user, and any \
                 keys that this user can read: remove private_files from --no_isolation"
            );
        }
    }

    /// The canonical paths of the hidden files and directories that exist now. Omits those that are
    /// inside another hidden directory.
    fn hidden(&self) -> Vec<PathBuf> {
        let mut real: Vec<PathBuf> = self
            .options
            .hidden
            .iter()
            .flat_map(fs::canonicalize)
            .collect();
        real.sort();
        real.dedup_by(|inner, outer| inner.starts_with(outer));
        real
    }

    /// Checks that a canonical host path is neither inside a hidden directory nor a parent of a
    /// hidden path.
    pub(in crate::container) fn allow_path(&self, path: &Path) -> Result<(), String> {
        if !secure::is_on() || self.options.off.contains(&Isolator::PrivateFiles) {
            return Ok(());
        }
        // Also check the hidden paths that do not exist yet, because they may be created while the
        // container runs.
        let mut all = self.hidden().into_iter().chain(self.options.hidden.clone());
        match all.find(|hidden| path.starts_with(hidden) || hidden.starts_with(path)) {
            None => Ok(()),
            Some(hidden) => Err(format!(
                "tasks of a secure cluster may not reach {}: choose a path that is neither \
                 inside it nor a parent of it",
                hidden.display()
            )),
        }
    }

    /// If the host directory `path` is hidden, returns where to mount it so that a container still
    /// finds it under `path`. `None` if it is not hidden.
    pub(in crate::container) fn mount_point(&self, path: &Path) -> Option<PathBuf> {
        let hidden = self.hidden();
        let is_hidden = |path: &PathBuf| hidden.iter().any(|directory| path.starts_with(directory));
        // If `path` is already inside a hidden directory, use it unchanged, because any symlinks in
        // that directory are hidden too. Otherwise resolve its symlinks, which may lead into a
        // hidden directory.
        let given = Some(path.to_owned()).filter(is_hidden);
        given.or_else(|| path.canonicalize().ok().filter(is_hidden))
    }

    /// The mounts that hide the private files, with empty directories at the given mount points.
    pub(in crate::container) fn covers(&self, points: &[PathBuf]) -> Vec<Mount> {
        let cover = |target: PathBuf| {
            let below = points.iter().flat_map(|point| point.strip_prefix(&target));
            let directories = below.map(Path::to_owned).collect();
            let text = String::new();
            match target.is_dir() {
                true => Mount::Cover {
                    target,
                    directories,
                },
                false => Mount::Text { target, text },
            }
        };
        self.hidden().into_iter().map(cover).collect()
    }
}

/// Resolves the symlinks in the part of an absolute path that exists.
fn real(path: &Path) -> PathBuf {
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Ok(found), _) => found,
        (Err(_), Some((parent, name))) => real(parent).join(name),
        (Err(_), None) => path.to_owned(),
    }
}
