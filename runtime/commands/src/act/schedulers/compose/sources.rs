//! Tells whether the sources of an image have changed, without asking the builder.

use ring::digest::{Context, SHA256};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tepui_compose::Build;

/// The limits of a context that is read. A larger one is left to the builder's cache.
const FILES_MAX: usize = 20_000;
const BYTES_MAX: u64 = 256 << 20;

/// For each build, a digest of its context, its Dockerfile, its flags, and the sources of its
/// bases. `None` if they cannot all be read.
pub(super) fn digests(builds: &[Build]) -> Vec<Option<String>> {
    let mut digests = Vec::new();
    for build in builds {
        digests.push(digest(build, &digests));
    }
    digests
}

/// The same for one build. `earlier` has the digests of the builds that its bases refer to.
pub(super) fn digest(build: &Build, earlier: &[Option<String>]) -> Option<String> {
    let mut sum = Context::new(&SHA256);
    let mut add = |bytes: &[u8]| {
        sum.update(&(bytes.len() as u64).to_be_bytes());
        sum.update(bytes);
    };
    add(build.repository.as_bytes());
    build.flags.iter().for_each(|flag| add(flag.as_bytes()));
    for &base in &build.bases {
        add(earlier[base].as_ref()?.as_bytes());
    }
    let root = Path::new(&build.context);
    match &build.dockerfile {
        Some(path) => add(&small_file(Path::new(path))?),
        None => add(build.inline.as_ref()?.as_bytes()),
    }
    let ignored = ignored(root, build.dockerfile.as_deref().unwrap_or_default());
    let (mut count, mut bytes) = (0, 0);
    let mut unvisited = vec![PathBuf::new()];
    while let Some(relative) = unvisited.pop() {
        let path = root.join(&relative);
        let found = fs::symlink_metadata(&path).ok()?;
        bytes += found.len();
        if count > FILES_MAX || bytes > BYTES_MAX {
            return None;
        }
        add(relative.as_os_str().as_encoded_bytes());
        // The mode includes the kind of file. That of the context itself is not copied.
        if path != root {
            add(&found.permissions().mode().to_be_bytes());
        }
        if found.is_dir() {
            let mut members = Vec::new();
            for entry in fs::read_dir(&path).ok()?.take(FILES_MAX + 1) {
                members.push(relative.join(entry.ok()?.file_name()));
            }
            count += members.len();
            members.retain(|member| !ignored.contains(member));
            members.sort();
            unvisited.extend(members);
        } else if found.is_symlink() {
            add(fs::read_link(&path).ok()?.as_os_str().as_encoded_bytes());
        } else if found.is_file() {
            add(&fs::read(&path).ok()?);
        }
    }
    let sum = sum.finish();
    Some(tepui_security::bytes::hex(&sum.as_ref()[..16]))
}

fn small_file(path: &Path) -> Option<Vec<u8>> {
    let found = fs::metadata(path).ok()?;
    (found.is_file() && found.len() <= 1 << 20).then(|| fs::read(path).ok())?
}

/// The paths that every builder leaves out. Patterns are skipped, so the digest may cover more than
/// the builder reads, but never less.
fn ignored(root: &Path, dockerfile: &str) -> Vec<PathBuf> {
    let own = ["dockerignore", "containerignore"].map(|end| format!("{dockerfile}.{end}").into());
    let mut others = own.into_iter().chain([root.join(".containerignore")]);
    let bytes = small_file(&root.join(".dockerignore")).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = || text.lines().map(str::trim);
    if others.any(|other| other.exists()) || lines().any(|line| line.starts_with('!')) {
        return Vec::new();
    }
    let names =
        lines().filter(|line| !line.is_empty() && !line.contains(['#', '*', '?', '[', '\\']));
    names
        .map(|name| name.trim_start_matches("./").trim_matches('/').into())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_follows_what_the_builder_reads() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        let mut build = Build {
            context: directory.path().display().to_string(),
            dockerfile: Some(directory.path().join("Dockerfile").display().to_string()),
            ..Build::default()
        };
        let digest = |build: &Build| digest(build, &[]);
        assert_eq!(digest(&build), None);
        write("Dockerfile", "FROM a");
        write(".dockerignore", "notes\r\n");
        let first = digest(&build).unwrap();
        write("notes", "ignored");
        assert_eq!(digest(&build).unwrap(), first);
        write("main.py", "print()");
        let second = digest(&build).unwrap();
        assert_ne!(second, first);
        let private = fs::Permissions::from_mode(0o400);
        fs::set_permissions(directory.path().join("main.py"), private).unwrap();
        assert_ne!(digest(&build).unwrap(), second);
        let second = digest(&build).unwrap();
        build.flags.push("--target=test".into());
        assert_ne!(digest(&build).unwrap(), second);
        write(".dockerignore", "notes\n!notes");
        let third = digest(&build);
        write("notes", "read");
        assert_ne!(digest(&build), third);
        let mut on_top = build.clone();
        on_top.bases = vec![0];
        let before = digests(&[build.clone(), on_top.clone()]);
        build.flags.clear();
        assert_ne!(digests(&[build, on_top])[1], before[1]);
    }
}
