//! Keeps the values of secrets out of everything but containers.
//!
//! Task descriptions pass through the agent's state machine, which stores and displays them. Secret
//! values are therefore encrypted on arrival, and decrypted only for the container. The key is in
//! the run directory, which, like the containers, does not survive a reboot.
//!
//! A description can also reference a secret that is a file on the agent's host. `cluster_secrets`
//! resolves references that match no file.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::model::{ExecutorInfo, TaskInfo};
use tepui_mesos::reflect::Message;
use tepui_mesos::secrets::Secrets;
use tepui_mesos::v1::secret::{Reference, Type, Value};
use tepui_mesos::v1::{self, Secret};
use tepui_mesos::{protobuf, v1::executor::Event};

/// The first bytes of an encrypted value.
const MARK: &[u8] = b"encrypted by this agent:";

/// The bytes that replace a description that cannot be decoded. They are never a valid protobuf
/// message, because there is no field number 0.
const INVALID: &[u8] = &[0];

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;

/// The maximum size, in bytes, of a file from which the agent reads a secret.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The agent's vault, set at startup. It is a global because messages are decrypted in many places,
/// and a process runs only one agent.
static VAULT: OnceLock<Vault> = OnceLock::new();

/// Encrypts and decrypts secret values, and reads the secrets that are stored in files.
#[derive(Debug)]
struct Vault {
    key: LessSafeKey,
    /// The key that derives a nonce from a value, so that equal values have equal ciphertexts. The
    /// agent can then tell that a later task describes the same executor.
    nonces: hmac::Key,
    /// The directory with secrets in files.
    directory: Option<PathBuf>,
}

/// Reads the key, or generates one. `directory` contains the secrets that tasks can reference.
///
/// # Errors
/// If the key can be neither read nor stored.
pub fn start(key_file: &Path, directory: Option<PathBuf>) -> io::Result<()> {
    let bytes = match fs::read(key_file) {
        Ok(bytes) if bytes.len() == KEY_BYTES => bytes,
        Ok(_) => make_key(key_file)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => make_key(key_file)?,
        Err(error) => return Err(error),
    };
    // Tests may start several agents in one process. They share the first one's key.
    let _ = VAULT.set(Vault::new(&bytes, directory));
    Ok(())
}

fn make_key(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; KEY_BYTES];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| io::Error::other("the system has no random numbers"))?;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(path)?.write_all(&bytes)?;
    Ok(bytes)
}

impl Vault {
    fn new(key: &[u8], directory: Option<PathBuf>) -> Vault {
        let unbound =
            UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has the right length");
        Vault {
            key: LessSafeKey::new(unbound),
            nonces: hmac::Key::new(hmac::HMAC_SHA256, key),
            directory,
        }
    }

    fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let tag = hmac::sign(&self.nonces, plain);
        let mut nonce = [0; NONCE_BYTES];
        nonce.copy_from_slice(&tag.as_ref()[..NONCE_BYTES]);
        let mut sealed = plain.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.key
            .seal_in_place_append_tag(unique, Aad::empty(), &mut sealed)
            .expect("secrets are far smaller than the limit of this cipher");
        [MARK, &nonce, &sealed].concat()
    }

    /// Decrypts `sealed`. `None` if it was encrypted with another key. Bytes that are not encrypted
    /// are returned unchanged.
    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let Some(rest) = sealed.strip_prefix(MARK) else {
            return Some(sealed.to_vec());
        };
        let (nonce, rest) = rest.split_first_chunk::<NONCE_BYTES>()?;
        let mut plain = rest.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.key.open_in_place(nonce, Aad::empty(), &mut plain);
        let length = opened.ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}

/// Encrypts the secrets in a message for the agent.
#[must_use]
pub fn sealed(message: ToAgent) -> ToAgent {
    match (message, VAULT.get()) {
        (
            ToAgent::Run {
                framework,
                tasks,
                group,
            },
            Some(vault),
        ) => ToAgent::Run {
            framework,
            tasks: tasks.into_iter().map(|task| vault.sealed(task)).collect(),
            group,
        },
        (message, _) => message,
    }
}

impl Vault {
    fn sealed(&self, task: Arc<TaskInfo>) -> Arc<TaskInfo> {
        let verbatim = self.rewritten::<v1::TaskInfo>(&task.verbatim, &Vault::seal_one);
        // Encrypt the executor's secrets separately, because a task group's executor is not part of
        // its tasks' encoded descriptions.
        let previous = task.executor.as_ref();
        let executor = previous.map(|info| self.executor(Arc::clone(info), &Vault::seal_one));
        let is_same = executor
            .as_ref()
            .zip(previous)
            .is_none_or(|(new, old)| Arc::ptr_eq(new, old));
        if verbatim.is_none() && is_same {
            return task;
        }
        Arc::new(TaskInfo {
            verbatim: verbatim.unwrap_or_else(|| Arc::clone(&task.verbatim)),
            executor,
            ..TaskInfo::clone(&task)
        })
    }

    fn executor(
        &self,
        info: Arc<ExecutorInfo>,
        change: &dyn Fn(&Vault, &mut Secret),
    ) -> Arc<ExecutorInfo> {
        match self.rewritten::<v1::ExecutorInfo>(&info.verbatim, change) {
            Some(verbatim) => Arc::new(ExecutorInfo {
                verbatim,
                ..ExecutorInfo::clone(&info)
            }),
            None => info,
        }
    }

    /// Applies a function to each secret in an encoded description, and encodes the result. `None`
    /// if the description has no secrets.
    fn rewritten<M: Message + Secrets>(
        &self,
        verbatim: &[u8],
        change: &dyn Fn(&Vault, &mut Secret),
    ) -> Option<Arc<[u8]>> {
        let Ok(mut info) = super::kind::decode::<M>(verbatim) else {
            // The secrets in an undecodable description cannot be located, so store none of it. The
            // launch fails either way.
            return Some(Arc::from(INVALID));
        };
        let mut found = false;
        info.each(&mut |secret| {
            found = true;
            change(self, secret);
        });
        found.then(|| protobuf::encode(&info).into())
    }

    fn seal_one(&self, secret: &mut Secret) {
        if let Some(data) = secret.value.as_mut().and_then(|value| value.data.as_mut()) {
            *data = self.seal(data);
        }
    }

    /// Decrypts a secret's value in place. Removes the value if it was encrypted with another key.
    fn open_one(&self, secret: &mut Secret) {
        if let Some(value) = &mut secret.value {
            let opened = value.data.as_deref().and_then(|data| self.open(data));
            match opened {
                Some(data) => value.data = Some(data),
                None => secret.value = None,
            }
        }
    }

    /// Replaces a reference to a secret with its value, if the secrets directory has a file for it.
    fn resolve_one(&self, secret: &mut Secret) {
        let directory = self.directory.as_deref();
        let named = secret.reference.as_ref().zip(directory);
        let found = named.and_then(|(reference, directory)| read(directory, reference));
        if let Some(data) = found {
            *secret = Secret {
                r#type: Some(Type::Value),
                value: Some(Value { data: Some(data) }),
                reference: None,
            };
        }
    }
}

/// Decrypts the secrets of the executors in a reregistration message. A new leader needs the plain
/// values, because it compares these executors with those of later tasks.
#[must_use]
pub fn opened(message: ToMaster) -> ToMaster {
    match (message, VAULT.get()) {
        (ToMaster::Reregister(mut message), Some(vault)) if !message.executors.is_empty() => {
            for info in &mut Arc::make_mut(&mut message).executors {
                *info = vault.executor(Arc::clone(info), &Vault::open_one);
            }
            ToMaster::Reregister(message)
        }
        (message, _) => message,
    }
}

/// Decrypts the secrets in a container's description, and resolves references to secret files. A
/// secret that cannot be decrypted is left without a value.
pub fn reveal(info: &mut impl Secrets) {
    if let Some(vault) = VAULT.get() {
        info.each(&mut |secret| {
            vault.open_one(secret);
            vault.resolve_one(secret);
        });
    }
}

/// Decrypts the secrets in an event for a custom executor.
pub fn reveal_event(event: &mut Event) {
    let Some(vault) = VAULT.get() else {
        return;
    };
    let mut open = |secret: &mut Secret| vault.open_one(secret);
    if let Some(subscribed) = &mut event.subscribed {
        subscribed.executor_info.each(&mut open);
    }
    if let Some(launch) = &mut event.launch {
        launch.task.each(&mut open);
    }
    let group = event.launch_group.as_mut();
    if let Some(group) = group.and_then(|launch| launch.task_group.as_mut()) {
        group.tasks.each(&mut open);
    }
}

/// Stores environment variables encrypted, for `#[serde(with)]`.
pub mod encrypted {
    use super::VAULT;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Variables = Vec<(String, String)>;

    /// Encrypts the variables, if this process has a key.
    ///
    /// # Errors
    /// Returns the serializer's errors.
    pub fn serialize<S: Serializer>(plain: &Variables, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = serde_json::to_vec(plain).map_err(serde::ser::Error::custom)?;
        let sealed = VAULT.get().map(|vault| vault.seal(&bytes));
        STANDARD
            .encode(sealed.unwrap_or(bytes))
            .serialize(serializer)
    }

    /// Decrypts the variables. A process without the key does not need them, and gets an empty
    /// list.
    ///
    /// # Errors
    /// If the value was not written by [`serialize`].
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Variables, D::Error> {
        let text = match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::String(text) => text,
            // Older container records stored the variables as an unencrypted list.
            plain => return serde_json::from_value(plain).map_err(Error::custom),
        };
        let bytes = STANDARD.decode(text).map_err(Error::custom)?;
        let opened = match VAULT.get() {
            Some(vault) => vault.open(&bytes),
            None => Some(bytes).filter(|bytes| !bytes.starts_with(super::MARK)),
        };
        let variables = opened.map(|bytes| serde_json::from_slice(&bytes).map_err(Error::custom));
        Ok(variables.transpose()?.unwrap_or_default())
    }
}

/// Reads `directory/name`, or `directory/name/key` if there is a key. `None` if the file does not
/// exist. Name and key may contain slashes, and the name may start with one, as in Mesos.
fn read(directory: &Path, reference: &Reference) -> Option<Vec<u8>> {
    let name = reference.name.as_deref()?;
    let name = name.trim_prefix('/');
    let texts = [name].into_iter().chain(reference.key.as_deref());
    let mut path = directory.to_owned();
    for part in texts.flat_map(|text| text.split('/')) {
        if part.is_empty() || part.starts_with('.') {
            return None;
        }
        path.push(part);
    }
    let mut data = Vec::new();
    let file = File::open(path).ok()?;
    let read = file.take(FILE_BYTES_MAX + 1).read_to_end(&mut data).ok()?;
    (read as u64 <= FILE_BYTES_MAX).then_some(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_hidden_and_come_back() {
        let vault = Vault::new(&[1; KEY_BYTES], None);
        let sealed = vault.seal(b"password");
        assert!(!sealed.windows(8).any(|part| part == b"password"));
        assert_eq!(vault.seal(b"password"), sealed);
        assert_eq!(vault.open(&sealed).as_deref(), Some(&b"password"[..]));
        assert_eq!(vault.open(b"plain").as_deref(), Some(&b"plain"[..]));
        // A value that looks encrypted is encrypted again.
        assert_eq!(vault.open(&vault.seal(&sealed)), Some(sealed.clone()));
        let other = Vault::new(&[2; KEY_BYTES], None);
        assert_eq!(other.open(&sealed), None);
        assert_eq!(vault.open(&sealed[..sealed.len() - 1]), None);
        assert_eq!(vault.open(MARK), None);
    }

    #[test]
    fn an_invalid_description_stays_invalid_and_loses_its_secrets() {
        let vault = Vault::new(&[1; KEY_BYTES], None);
        let sealed = |bytes| vault.rewritten::<v1::TaskInfo>(bytes, &Vault::seal_one);
        let stored = sealed(b"\x3a\x7fpassword").unwrap();
        assert_eq!(*stored, *INVALID);
        assert!(super::super::kind::decode::<v1::TaskInfo>(&stored).is_err());
        assert_eq!(sealed(b""), None);
    }

    #[test]
    fn names_stay_within_the_directory() {
        let around = tempfile::tempdir().unwrap();
        fs::write(around.path().join("outside"), "x").unwrap();
        let directory = around.path().join("secrets");
        fs::create_dir_all(directory.join("db")).unwrap();
        fs::write(directory.join("db/password"), "p").unwrap();
        let find = |name: &str, key: Option<&str>| {
            let reference = Reference {
                name: Some(name.to_owned()),
                key: key.map(str::to_owned),
            };
            read(&directory, &reference)
        };
        for (name, key) in [
            ("db", Some("password")),
            ("/db", Some("password")),
            ("db/password", None),
            ("/db/password", None),
        ] {
            assert_eq!(
                find(name, key).as_deref(),
                Some(&b"p"[..]),
                "{name} {key:?}"
            );
        }
        let outside = around.path().join("outside");
        let outside = outside.to_str().unwrap();
        for (name, key) in [
            ("db", None),
            ("none", None),
            ("../outside", None),
            ("..", Some("outside")),
            ("", Some("db")),
            ("db/../../outside", None),
            ("db", Some("../../outside")),
            (outside, None),
            ("db", Some(outside)),
        ] {
            assert_eq!(find(name, key), None, "{name} {key:?}");
        }
    }
}
