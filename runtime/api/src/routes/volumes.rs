//! The handlers that list volumes and backups.

use crate::answer::{Context, Stop};
use crate::schedulers::storage::{Backups, ListBackups, ListVolumes, Listed};
use crate::schedulers::{Api, Connection};

pub fn list(context: &Context<'_>) -> Result<Listed, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let after = Some(context.parameters.get("after").to_string());
    Ok(Listed {
        framework_id: to.scheduler().framework_id.clone(),
        ..to.query(&ListVolumes { after })?
    })
}

pub fn backups(context: &Context<'_>) -> Result<Backups, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let names = context.parameters.all("name").filter(|one| !one.is_empty());
    to.query(&ListBackups {
        names: names.map(String::from).collect(),
        after: Some(context.parameters.get("after").to_string()),
    })
}
