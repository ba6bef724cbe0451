//! Groups.

use super::{Object, Timestamp};
use crate::marathon::request::GroupEmbed;
use tepui_services::{Definition, Group, PathId};

/// `app` writes the keys of one app. There is no `enforceRole`: marathon-python would fail on it.
pub fn group(
    json: &mut Object<'_>,
    own: &Group,
    embed: GroupEmbed,
    app: &dyn Fn(&mut Object<'_>, &Definition),
) {
    json.put("id", own.id.as_str());
    json.values("dependencies", own.dependencies.iter().map(PathId::as_str));
    json.put("version", Timestamp::from(own.version));
    json.empty_list("pods");
    // An empty list in place of one that was not requested would remove the members if the client
    // sent the answer back.
    if embed.apps {
        json.objects("apps", &own.apps, |json, definition| app(json, definition));
    }
    if embed.groups {
        json.objects("groups", &own.groups, |json, inner| {
            group(json, inner, embed, app);
        });
    }
}
