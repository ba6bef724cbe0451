//! The applications and groups of one Marathon, as JSON.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// All apps and groups in a group tree, by id.
#[derive(Debug, Default)]
pub struct Definitions {
    pub apps: BTreeMap<String, Value>,
    /// The dependencies of each group.
    pub groups: BTreeMap<String, Value>,
    pub pods: BTreeMap<String, Value>,
}

impl Definitions {
    /// Reads the answer to `GET /v2/groups` or `GET /v2/apps`.
    pub fn of(root: Value) -> Option<Definitions> {
        root.get("apps").or(root.get("groups"))?;
        let id = |value: &Value| value["id"].as_str().unwrap_or("/").to_owned();
        let list = |group: &mut Value, key| match group.get_mut(key).map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        };
        let mut all = Definitions::default();
        let mut open = vec![root];
        while let Some(mut group) = open.pop() {
            open.extend(list(&mut group, "groups"));
            all.pods.extend(
                list(&mut group, "pods")
                    .into_iter()
                    .filter(Value::is_object)
                    .map(|pod| (id(&pod), pod)),
            );
            let apps = list(&mut group, "apps")
                .into_iter()
                .filter(Value::is_object);
            all.apps.extend(apps.map(|app| (id(&app), app)));
            let dependencies = list(&mut group, "dependencies");
            all.groups.insert(id(&group), Value::Array(dependencies));
        }
        Some(all)
    }

    /// Maps each service port to its app. Omits ports that the same app also has in `source`, since
    /// those were imported and may be shared on purpose.
    pub fn own_ports(&self, source: &Definitions) -> BTreeMap<u64, &str> {
        let mut owners = BTreeMap::new();
        for (id, app) in &self.apps {
            let imported = source.apps.get(id).map(service_ports).unwrap_or_default();
            let ports = service_ports(app);
            owners.extend(ports.difference(&imported).map(|port| (*port, id.as_str())));
        }
        owners
    }

    /// Finds one of `apps` that `app` depends on, directly or through a parent group.
    pub fn dependency_among<'a>(
        &self,
        app: &Value,
        apps: &'a BTreeSet<String>,
    ) -> Option<&'a String> {
        let id = app["id"].as_str()?;
        let above = id.match_indices('/').map(|(end, _)| &id[..end]);
        let of_groups = above.filter_map(|group| self.groups.get(group));
        let own = app.get("dependencies");
        let lists = of_groups.chain(own).filter_map(Value::as_array);
        // Marathon returns dependencies as absolute ids, so they need no resolving.
        lists.flatten().filter_map(Value::as_str).find_map(|named| {
            let below = format!("{named}/");
            let member = apps.range(below.clone()..).next();
            apps.get(named)
                .or(member.filter(|app| app.starts_with(&below)))
        })
    }
}

/// Returns the service ports in a definition, in the format of any Marathon version.
pub fn service_ports(app: &Value) -> BTreeSet<u64> {
    let places = [
        ("/ports", ""),
        ("/portDefinitions", "/port"),
        ("/container/portMappings", "/servicePort"),
        ("/container/docker/portMappings", "/servicePort"),
    ];
    let ports = places.into_iter().flat_map(|(list, key)| {
        let items = app.pointer(list).and_then(Value::as_array).into_iter();
        items
            .flatten()
            .filter_map(move |item| item.pointer(key)?.as_u64())
    });
    ports.filter(|port| *port != 0).collect()
}
