//! Decides whether a result is current. Reports are renewed once for each release, so that no edit
//! between two releases costs a measurement.

use crate::setup::git;
use toml::Table;

/// Whether `commit` has the version of the checkout's last commit. A commit that ends in `+` had
/// uncommitted changes and is not a valid revision, so its results are never current.
pub(crate) fn is_of_this_release(commit: &str) -> bool {
    version_at(commit).is_some_and(|version| Some(version) == version_at("HEAD"))
}

fn version_at(commit: &str) -> Option<String> {
    let manifest = git(&["show", &format!("{commit}:Cargo.toml")])?;
    let manifest: Table = toml::from_str(&manifest).ok()?;
    let package = manifest.get("workspace")?.get("package")?;
    Some(package.get("version")?.as_str()?.to_owned())
}
