//! What the routes need for named volumes: their names in requests, and the conditions for them.

use super::call::Call;
use crate::cli::SERVICE;
use crate::marathon::error::Error;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{PathId, Services, VolumeState};
use tepui_core::access::Action;
use tepui_core::model::NAMED_VOLUMES_MAX;
use tepui_http::excerpt;

/// Which copy of a named volume a name stands for.
#[derive(Clone, Copy)]
pub enum Meant {
    /// The attached or unused copy, or else the only other one.
    Current,
    /// The only copy that is not attached.
    Unattached,
}

/// Parses a volume's full name. An invalid one is reported as not found.
pub fn volume_id(name: &str) -> Result<PathId, Error> {
    PathId::of_volume_name(name).ok_or_else(|| {
        Error::not_found(format!(
            "Volume '{}' does not exist: give its full name, such as /shop/data",
            excerpt(name)
        ))
    })
}

/// The keys of the copies of a named volume that fit `meant`.
fn keys(services: &Services, id: &PathId, meant: Meant) -> Vec<Arc<str>> {
    if matches!(meant, Meant::Current) {
        let found = services
            .named_volumes()
            .into_iter()
            .find(|one| one.id == *id);
        // The name of a defined volume never stands for an earlier copy, even if it has no other.
        if let Some(view) = found {
            return Vec::from_iter(view.key);
        }
    }
    let mut keys = Vec::new();
    for view in services.volumes() {
        let is_detached = matches!(view.state, VolumeState::Kept | VolumeState::Replaced);
        if view.definition.app.id == *id && is_detached {
            keys.push(view.key);
        }
    }
    let strays = services.strays().into_iter();
    keys.extend(strays.filter(|one| one.owner.id() == id).map(|one| one.key));
    keys
}

/// The apps and named volumes with these names, since both can have one name. `field` is where the
/// names come from.
pub fn owners<'a>(
    field: &str,
    names: impl Iterator<Item = &'a str>,
) -> Result<BTreeSet<PathId>, Error> {
    let mut owners = BTreeSet::new();
    for name in names.take(NAMED_VOLUMES_MAX) {
        let Ok(id) = PathId::parse(name) else {
            return Err(Error::bad_request(format!(
                "{field} must be a name such as /shop/data, not '{}'.",
                excerpt(name)
            )));
        };
        owners.extend(PathId::of_volume_name(id.as_str()));
        owners.insert(id);
    }
    Ok(owners)
}

impl Call {
    /// The key of the copy that a volume's name stands for, if the caller may manage its data.
    pub async fn key_of(&self, name: &str, meant: Meant) -> Result<Arc<str>, Error> {
        let id = volume_id(name)?;
        self.require(Action::ManageData, &id)?;
        let name = id.shown();
        let found = self.read(move |all, _| keys(all, &id, meant)).await?;
        let message = match (&found[..], meant) {
            ([only], _) => return Ok(Arc::clone(only)),
            ([], Meant::Current) => format!("Volume '{name}' does not exist on any host"),
            ([], Meant::Unattached) => format!("Volume '{name}' has no copy that is not in use"),
            (several, _) => {
                let ids = several.join(", ");
                let text = format!("{name} has several copies. Give the id of one of them: {ids}.");
                return Err(Error::invalid_at("/volumes", text));
            }
        };
        Err(Error::not_found(message))
    }

    /// The owners that the parameter `startEmpty` names.
    pub fn start_empty(&self) -> Result<BTreeSet<PathId>, Error> {
        owners("The parameter 'startEmpty'", self.query.all("startEmpty"))
    }

    /// Fails unless the masters accept this scheduler's named volumes.
    pub fn require_named_volumes(&self) -> Result<(), Error> {
        if self.is_default_scheduler() {
            return Ok(());
        }
        let name = &self.api.settings.framework_name;
        let text = format!(
            "This scheduler has the framework name '{name}', but only the `tepui service` with the \
             default name '{}' can have named volumes. Send the request there.",
            SERVICE.api
        );
        Err(Error::invalid_at("/volumes", text))
    }
}
