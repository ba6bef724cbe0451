//! Checks which master a work directory belongs to. If two masters exchanged their directories, or
//! used copies of the same one, they would vote twice, and writes could be lost.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use tepui_process::cli::Failure;

/// The file that contains the number of the master to which the directory belongs.
const OWNER: &str = "master-id";

/// Whether a master has used this work directory.
#[must_use]
pub fn is_known(work_dir: &Path) -> bool {
    work_dir.join(OWNER).exists()
}

/// Checks that a work directory is new, or belongs to this master.
pub fn check(work_dir: &Path, id: u32) -> Result<(), Failure> {
    let path = work_dir.join(OWNER);
    let shown = work_dir.display();
    match fs::read_to_string(&path) {
        Ok(owner) if owner.trim() == id.to_string() => Ok(()),
        Ok(owner) => Err(Failure::usage(format!(
            "--work_dir={shown} is that of master {0}, not of master {id}: start it with \
             --id={0}, or give this master a directory of its own",
            owner.trim()
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let written = fs::write(&path, format!("{id}\n"));
            written
                .map_err(|error| Failure::run(format!("cannot write {}: {error}", path.display())))
        }
        Err(error) => Err(Failure::run(format!(
            "cannot read {}: {error}",
            path.display()
        ))),
    }
}
