//! Writes groups of apps in the JSON format of Marathon's API.

use super::{Object, Timestamp, pod};
use crate::marathon::request::GroupEmbed;
use tepui_apps::{Definition, Group, PathId};
use tepui_formats::marathon::write::group_volumes;

/// Writes a group as JSON. The callback `app` writes the keys of each of its apps. `enforceRole` is
/// left out unless it is set, because marathon-python would fail on it. For the same reason,
/// `volumes` needs `embed=tepui`.
pub fn group(
    json: &mut Object<'_>,
    own: &Group,
    embed: GroupEmbed,
    app: &dyn Fn(&mut Object<'_>, &Definition),
) {
    json.put("id", own.id.as_str());
    json.values("dependencies", own.dependencies.iter().map(PathId::as_str));
    json.put("version", Timestamp::from(own.version));
    json.put_some("enforceRole", own.enforce_role.then_some(true));
    if embed.of_apps.tepui && !own.volumes.is_empty() {
        group_volumes(json, &own.volumes);
    }
    let of_kind = |is_pod| (own.apps.iter()).filter(move |one| one.app.pod.is_some() == is_pod);
    let pods: Vec<_> = if embed.pods {
        of_kind(true).collect()
    } else {
        Vec::new()
    };
    json.objects("pods", pods, |json, one| pod::definition(json, one));
    // Omit a list that was not requested. An empty list would delete the members if the client
    // posted the response back.
    if embed.apps {
        json.objects("apps", of_kind(false), |json, definition| {
            app(json, definition);
        });
    }
    if embed.groups {
        json.objects("groups", &own.groups, |json, inner| {
            group(json, inner, embed, app);
        });
    }
}
