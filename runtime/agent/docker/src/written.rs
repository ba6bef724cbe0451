//! Finds the host directories in which Docker Engine stores the files that a container writes
//! outside of its sandbox and its volumes.

use bollard::models::ContainerInspectResponse;
use std::fs;
use std::path::PathBuf;

/// The host directories that hold a container's changes to its image, and the anonymous volumes
/// that the image declares. The files that the engine mounts in the container's `/etc` are
/// included. `pid` is the container's first process, if this agent can see it.
pub(crate) fn directories(inspected: &ContainerInspectResponse, pid: Option<i64>) -> Vec<PathBuf> {
    let host = inspected.host_config.iter();
    let requested = host.flat_map(|host| host.mounts.iter().flatten());
    let named: Vec<&String> = requested.flat_map(|mount| &mount.source).collect();
    let mounts = inspected.mounts.iter().flatten();
    let unnamed = mounts
        .filter(|mount| {
            let name = mount.name.as_ref();
            name.is_some_and(|name| !name.is_empty() && !named.contains(&name))
        })
        .filter_map(|mount| mount.source.as_ref().map(PathBuf::from));
    // Not every version of the engine reports the writable layer's directory, so look for it in the
    // container's mount table.
    let table = pid.and_then(|pid| fs::read(format!("/proc/{pid}/mountinfo")).ok());
    let changes = table.and_then(|table| changes(&String::from_utf8_lossy(&table)));
    let reported = || {
        let driver = serde_json::to_value(&inspected.graph_driver).ok()?;
        driver["Data"]["UpperDir"].as_str().map(PathBuf::from)
    };
    let etc = [
        &inspected.hosts_path,
        &inspected.hostname_path,
        &inspected.resolv_conf_path,
    ];
    let etc = etc.into_iter().flatten().filter(|path| !path.is_empty());
    let directories = unnamed.chain(reported().or(changes));
    directories.chain(etc.map(PathBuf::from)).collect()
}

/// Finds the writable layer of the root file system in the text of a mount table.
fn changes(table: &str) -> Option<PathBuf> {
    let is_root = |line: &&str| line.split(' ').nth(4) == Some("/");
    let mut options = table.lines().find(is_root)?.rsplit(' ').next()?.split(',');
    let directory = options.find_map(|option| option.strip_prefix("upperdir="))?;
    Some(PathBuf::from(directory)).filter(|directory| directory.is_absolute())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_unnamed_volumes_count() {
        let text = r#"{"GraphDriver": {"Name": "overlay2", "Data": {"UpperDir": "/diff"}},
            "HostsPath": "/hosts", "HostnamePath": "",
            "HostConfig": {"Mounts": [{"Source": "db"}, {"Source": "/sandbox"}]},
            "Mounts": [{"Name": "db", "Source": "/v/db"}, {"Name": "0f", "Source": "/v/0f"},
                {"Source": "/sandbox"}]}"#;
        let found = directories(&serde_json::from_str(text).unwrap(), None);
        assert_eq!(found, ["/v/0f", "/diff", "/hosts"].map(PathBuf::from));
        let table = "9 8 0:5 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/u,workdir=/w\n";
        assert_eq!(changes(table), Some(PathBuf::from("/u")));
    }
}
