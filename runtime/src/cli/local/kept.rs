//! Decides whether the directory of a temporary cluster outlives it.

use std::io::ErrorKind;
use std::path::Path;
use std::{env, fs};
use tepui_process::cli::report;

/// Whether a volume of the agent with this work directory has contents, or may have some.
pub(super) fn has_data(work_dir: &Path) -> bool {
    // Both have two levels of directories above a volume's contents.
    let mut parents = ["volumes/roles", "volumes/orphaned"].into_iter();
    parents.any(|parent| has_entry(&work_dir.join(parent), 2))
}

fn has_entry(directory: &Path, depth: u32) -> bool {
    match fs::read_dir(directory) {
        Ok(mut entries) => entries.any(|entry| match entry {
            Ok(entry) if depth > 0 => has_entry(&entry.path(), depth - 1),
            _ => true,
        }),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    }
}

/// Prints the commands that resume and that delete the cluster in `directory`.
pub(super) fn announce(directory: &Path) {
    let directory = directory.to_string_lossy();
    let is_sudo = env::var_os("SUDO_UID").is_some() && nix::unistd::geteuid().is_root();
    let command = |words: &[&str]| {
        let sudo = is_sudo.then_some("sudo");
        let words = sudo.into_iter().chain(words.iter().copied());
        shlex::try_join(words).expect("arguments and paths contain no NUL")
    };
    // Repeat all flags, because the cluster needs the same masters, agents and resources.
    let given = env::args_os().map(|word| word.to_string_lossy().into_owned());
    let given: Vec<String> = given.collect();
    let mut resume: Vec<&str> = given.iter().map(String::as_str).collect();
    resume.extend(["--work-dir", &directory]);
    report(format_args!(
        "kept {directory}, because its volumes contain files. The system may delete it at the next \
         reboot.\n\n  \
         To resume:  {}\n  \
         To delete:  {}",
        command(&resume),
        command(&["rm", "-rf", &directory]),
    ));
}

#[test]
fn only_a_volume_with_contents_counts() {
    for parent in ["volumes/roles/services", "volumes/orphaned/0"] {
        let work_dir = tempfile::tempdir().unwrap();
        assert!(!has_data(work_dir.path()));
        let volume = work_dir.path().join(parent).join("db");
        fs::create_dir_all(&volume).unwrap();
        assert!(!has_data(work_dir.path()));
        fs::write(volume.join(".rows"), "").unwrap();
        assert!(has_data(work_dir.path()));
    }
}
