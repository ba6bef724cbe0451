//! The host's WireGuard key.

use crate::programs::WG;
use crate::{Problem, file_problem};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use tepui_isolation::network::Children;
use tepui_network::host::is_key;

const FILE: &str = "wireguard.key";

/// Both keys are in Base64. There is no `Debug`, which keeps the private key out of logs.
pub struct KeyPair {
    pub private: String,
    pub public: String,
}

impl KeyPair {
    /// Reads the key from the state directory, or creates it there.
    pub fn open(children: &dyn Children, directory: &Path) -> Result<KeyPair, Problem> {
        let path = directory.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let text = WG.run(children, "genkey", "")?;
                store(directory, &text).map_err(|error| file_problem(&path, &error))?;
                text
            }
            Err(error) => return Err(file_problem(&path, &error)),
        };
        let private = text.trim().to_owned();
        if !is_key(&private) {
            let reason = "it is not a WireGuard key. Delete it, and the agent creates a new one";
            return Err(file_problem(&path, &reason));
        }
        let public = WG.run(children, "pubkey", &private)?.trim().to_owned();
        Ok(KeyPair { private, public })
    }
}

fn store(directory: &Path, key: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let temporary = directory.join(format!("{FILE}.new"));
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(key.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(FILE))?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use tepui_isolation::network::OwnChildren;

    #[test]
    fn the_key_is_created_once_and_is_private() {
        if WG.require().is_err() {
            tepui_needs::skip("needs wg");
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let open = || KeyPair::open(&OwnChildren, directory.path()).map(|pair| pair.public);
        let public = open().unwrap();
        assert!(is_key(&public));
        assert_eq!(open().unwrap(), public);
        let path = directory.path().join(FILE);
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        fs::write(&path, "damaged").unwrap();
        assert!(open().unwrap_err().to_string().contains("Delete it"));
    }
}
