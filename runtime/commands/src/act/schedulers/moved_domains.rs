//! Lets one file move a domain from one of its apps to another.

use crate::act::service::Service;
use crate::session::Session;
use crate::things::schedulers::Scheduler;
use serde_json::Value;
use tepui_api::change::Change;
use tepui_api::schedulers::Domains;
use tepui_core::words::some_of;

fn definition(change: &mut Change) -> Option<&mut Value> {
    match change {
        Change::PutApp { definition } => Some(definition),
        _ => None,
    }
}

/// Takes the addresses that move out of `changes`. Returns the changes that add them afterwards,
/// each with a sentence for the user.
pub(super) fn stage(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    changes: &mut [Change],
) -> Vec<(Change, String)> {
    let mut apps = Vec::from_iter(changes.iter_mut().filter_map(definition));
    if apps.len() < 2 || apps.iter().all(|app| app["publish"].is_null()) {
        return Vec::new();
    }
    // Without the list, the file is deployed as it is, and the scheduler reports any conflict.
    let listed = Service::named(session, of.framework.as_deref())
        .and_then(|mut service| service.get(session, "/v2/domains"));
    let Ok(Domains { domains }) = listed else {
        return Vec::new();
    };
    let publisher = |address: &str| {
        let found = domains.iter().find(|one| one.address == address);
        found.map(|one| one.app.clone())
    };
    let mut staged = Vec::from_iter(apps.iter().map(|app| Value::clone(app)));
    let moves = tepui_formats::stage_moves(&mut staged, &publisher);
    for (app, first) in apps.iter_mut().zip(staged) {
        **app = first;
    }
    let described = moves.into_iter().map(|one| {
        let addresses = one.addresses.iter();
        let taken = some_of(addresses.map(|(address, from)| format!("{address} from {from}")));
        let definition = one.definition;
        let change = Change::PutApp { definition };
        let text = format!("Last, {} takes over {taken}.", change.name());
        (change, text)
    });
    described.collect()
}
