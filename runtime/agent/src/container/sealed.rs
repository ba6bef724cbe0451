//! Decrypts the variables and files of a task, and turns the files into mounts.

use tepui_core::access::contents::{Contents, Entry, Mounted};
use tepui_isolation::spec::{self, Directory, Mount, Secret};
use tepui_mesos::v1::container_options::Sealed;
use tepui_mesos::v1::{self, environment, secret};
use tepui_security::seal::ClusterKey;

/// Replaces the sealed values in a description whose secrets are resolved. The variables become
/// secret variables of the command. The files stay in the options, decrypted.
///
/// # Errors
/// If the values cannot be decrypted, or lack one that the definition lists.
pub(super) fn open(task: &mut v1::TaskInfo) -> Result<(), String> {
    let options = task.container.as_mut().and_then(|one| one.options.as_mut());
    let Some(options) = options else {
        return Ok(());
    };
    let Some(mut sealed) = options.sealed.take() else {
        return Ok(());
    };
    let mut contents = decrypt(&sealed).ok_or(
        "sealed: the values were sealed for another app or cluster: deploy the original file \
         with `tepui run`",
    )?;
    let missing = |name: &str| format!("sealed: the data has no '{}'", name.escape_debug());
    let command = task.command.get_or_insert_default();
    let variables = &mut command.environment.get_or_insert_default().variables;
    for name in &sealed.variables {
        let value = contents.variables.remove(name);
        let value = value.ok_or_else(|| missing(name))?;
        options.default_variables.retain(|other| other != name);
        variables.retain(|other| other.name.as_ref() != Some(name));
        variables.push(environment::Variable {
            name: Some(name.clone()),
            r#type: Some(environment::variable::Type::Secret),
            secret: Some(secret_with(value.into_bytes())),
            value: None,
        });
    }
    let mut files = Contents::default();
    for path in &sealed.paths {
        let mounted = contents.mounts.remove(path).ok_or_else(|| missing(path))?;
        files.mounts.insert(path.clone(), mounted);
    }
    if !files.mounts.is_empty() {
        sealed.opened_files = Some(secret_with(files.encode()));
        options.sealed = Some(sealed);
    }
    Ok(())
}

fn decrypt(sealed: &Sealed) -> Option<Contents> {
    let key = str::from_utf8(value_of(sealed.key.as_ref()?)?).ok()?;
    Contents::decode(&ClusterKey::read(key)?.unseal_for_app(sealed.data.as_ref()?)?)
}

fn value_of(secret: &v1::Secret) -> Option<&[u8]> {
    secret.value.as_ref()?.data.as_deref()
}

/// A secret that has its value.
pub(super) fn secret_with(data: Vec<u8>) -> v1::Secret {
    v1::Secret {
        r#type: Some(secret::Type::Value),
        value: Some(secret::Value { data: Some(data) }),
        reference: None,
    }
}

/// The mounts for the files that [`open`] has decrypted. `root` is the host's id of the
/// container's root.
///
/// # Errors
/// If the files were not decrypted.
pub(super) fn mounts(sealed: &Sealed, root: u32) -> Result<Vec<Mount>, String> {
    let files = sealed.opened_files.as_ref().and_then(value_of);
    let files = (files.and_then(Contents::decode))
        .ok_or("container.options.sealed: only the container of a task can have it")?;
    let mounts = files
        .mounts
        .into_iter()
        .map(|(path, mounted)| match mounted {
            Mounted::File { bytes, mode, owner } => Mount::Secret(Secret {
                target: path.into(),
                contents: bytes,
                owner: Some(if owner.is_empty() {
                    "0:0".into()
                } else {
                    owner
                }),
                mode: Some(mode),
            }),
            Mounted::Directory {
                is_scratch,
                entries,
            } => Mount::Directory(Directory {
                target: path.into(),
                entries: Vec::from_iter(entries.into_iter().map(entry)),
                owner: root,
                is_writable: is_scratch,
            }),
        });
    Ok(mounts.collect())
}

fn entry((path, entry): (String, Entry)) -> (String, spec::Entry) {
    let entry = match entry {
        Entry::Directory => spec::Entry::Directory,
        Entry::File(bytes) => spec::Entry::File(bytes),
        Entry::Program(bytes) => spec::Entry::Program(bytes),
        Entry::Link(target) => spec::Entry::Link(target),
    };
    (path, entry)
}
