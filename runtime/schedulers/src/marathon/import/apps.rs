//! Imports apps and groups. Tepui's API accepts the formats of Marathon 0.13 to 1.9, so definitions
//! are passed on unchanged.

use super::Flags;
use super::definitions::{Definitions, service_ports};
use super::server::{Server, Source};
use super::table::{Row, Verdict};
use axum::http::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tepui_core::words::counted;

/// Keys that are not a part of the definition. Marathon 1.9 adds its own role to every app.
const STATUS_KEYS: [&str; 6] = [
    "role",
    "tasks",
    "deployments",
    "lastTaskFailure",
    "version",
    "versionInfo",
];

/// The definitions in the source Marathon, and those that already exist in this cluster.
pub struct Import<'a> {
    flags: &'a Flags,
    target: Server,
    source: Definitions,
    here: Definitions,
}

/// A definition to send, and the table row to print if it is accepted.
type Change = (Value, Row);

impl<'a> Import<'a> {
    pub(crate) async fn read(
        source: &Source,
        target: Server,
        flags: &'a Flags,
    ) -> Result<Import<'a>, String> {
        let source = Definitions::of(source.read(&["/v2/groups"]).await?);
        let source = source.ok_or("--marathon: its JSON has neither 'apps' nor 'groups'")?;
        // Verify the target first: a real Marathon would ignore `dryRun` and create the apps.
        let info = target.get(&["/v2/info"]).await?;
        if !info["buildref"]
            .as_str()
            .is_some_and(|build| build.starts_with("tepui"))
        {
            return Err(target.failed("this is not `tepui service`. Check the address."));
        }
        let here = Definitions::of(target.get(&["/v2/groups"]).await?).unwrap_or_default();
        Ok(Import {
            flags,
            target,
            source,
            here,
        })
    }

    pub(crate) async fn apply(&self, rows: &mut Vec<Row>) -> Result<(), String> {
        // Create the groups first, because their dependencies determine the order in which their
        // apps start.
        self.create_groups(rows).await?;
        self.create_pods(rows).await?;
        let mut changes = Vec::new();
        for (id, app) in self.source.apps.iter().filter(|(id, _)| self.is_chosen(id)) {
            match self.change_of(id, app) {
                Some(change) => changes.push(change),
                None => rows.push(Row::new("app", id, Verdict::Exists, "exists here")),
            }
        }
        self.refuse_taken_ports(&mut changes, rows);
        let mut accepted = self.send(changes, true, rows).await?;
        let kept = self.keep_definitions(rows);
        accepted.extend(self.send(kept, true, rows).await?);
        self.refuse_dependents(&mut accepted, rows);
        let accepted = match self.flags.dry_run {
            true => accepted,
            false => self.send(accepted, false, rows).await?,
        };
        rows.extend(accepted.into_iter().map(|(_, row)| row));
        Ok(())
    }

    /// Refuses apps whose service ports are already taken in this cluster. Conflicts are likely
    /// because every Marathon assigns ports from the same range, and a load balancer can route a
    /// port to only one app.
    fn refuse_taken_ports(&self, changes: &mut Vec<Change>, rows: &mut Vec<Row>) {
        let taken = self.here.own_ports(&self.source);
        changes.retain(|(app, row)| {
            let ports = service_ports(app);
            let Some((port, owner)) = ports.iter().find_map(|port| taken.get_key_value(port))
            else {
                return true;
            };
            let note = format!("{owner} has the service port {port} here: change one of the two");
            rows.push(Row::new("app", &row.name, Verdict::Refused, note));
            false
        });
    }

    /// With `--resume`, scales up the apps whose new definitions were refused, and keeps their
    /// existing definitions. The old cluster is already stopped, so these apps would otherwise run
    /// nowhere.
    fn keep_definitions(&self, rows: &mut Vec<Row>) -> Vec<Change> {
        let keep = |row: &Row| {
            let here = self.here.apps.get(&row.name)?;
            let source = self.source.apps.get(&row.name)?;
            // Send the whole existing definition back. A partial update would need a separate
            // request, and dependencies only order the start within one request.
            let mut app = definition_of(here)?;
            app["instances"] = json!(instances_of(source));
            let note = format!("kept the definition here: {}", row.note);
            Some((app, Row::new("app", &row.name, Verdict::Resumed, note)))
        };
        let mut kept = Vec::new();
        rows.retain(|row| {
            let is_refused = row.kind == "app" && row.verdict == Verdict::Refused;
            let Some(change) = is_refused.then(|| keep(row)).flatten() else {
                return true;
            };
            kept.push(change);
            false
        });
        kept
    }

    /// Refuses the dependents of refused apps, which would otherwise start without their
    /// dependency.
    fn refuse_dependents(&self, changes: &mut Vec<Change>, rows: &mut Vec<Row>) {
        let is_refused = |row: &&Row| row.kind == "app" && row.verdict == Verdict::Refused;
        let refused = rows.iter().filter(is_refused);
        let mut latest: BTreeSet<String> = refused.map(|row| row.name.clone()).collect();
        while !latest.is_empty() {
            let refused = std::mem::take(&mut latest);
            changes.retain(|(app, row)| {
                let Some(other) = self.source.dependency_among(app, &refused) else {
                    return true;
                };
                let note = format!("it depends on {other}, which was refused");
                rows.push(Row::new("app", &row.name, Verdict::Refused, note));
                latest.insert(row.name.clone());
                false
            });
        }
    }

    fn is_chosen(&self, id: &str) -> bool {
        let is_within = |prefix: &String| {
            let prefix = prefix.trim_matches('/');
            let rest = id.trim_start_matches('/').strip_prefix(prefix);
            prefix.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.flags.only.is_empty() || self.flags.only.iter().any(is_within)
    }

    async fn create_groups(&self, rows: &mut Vec<Row>) -> Result<(), String> {
        for (id, dependencies) in &self.source.groups {
            let has_dependencies = *dependencies != json!([]);
            let below = format!("{id}/");
            let first_below = self.source.apps.range(below.clone()..).next();
            let has_apps = first_below.is_some_and(|(app, _)| app.starts_with(&below));
            // Skip the root group and groups that were not selected. Also skip a group that has
            // apps but no dependencies, because creating an app also creates its parent groups.
            if id == "/" || !self.is_chosen(id) || (has_apps && !has_dependencies) {
                continue;
            }
            // The group may already exist without its dependencies, because importing an app also
            // creates its parent groups. In that case, still set the dependencies.
            let here = self.here.groups.get(id);
            if here.is_some_and(|here| !has_dependencies || *here != json!([])) {
                rows.push(Row::new("group", id, Verdict::Exists, "exists here"));
                continue;
            }
            let path = format!("/v2/groups{id}?dryRun={}", self.flags.dry_run);
            let body = json!({ "dependencies": dependencies });
            let note = match has_dependencies {
                true => format!("depends on {dependencies}"),
                false => String::from("empty"),
            };
            rows.push(match self.target.change(Method::PUT, &path, &body).await? {
                Ok(_) => Row::new("group", id, Verdict::Created, note),
                Err(reason) => Row::new("group", id, Verdict::Refused, reason),
            });
        }
        Ok(())
    }

    async fn create_pods(&self, rows: &mut Vec<Row>) -> Result<(), String> {
        let instances = |pod: &Value| instances_of(&pod["scaling"]);
        for (id, pod) in self.source.pods.iter().filter(|(id, _)| self.is_chosen(id)) {
            let verdict = match self.here.pods.get(id) {
                None => Verdict::Created,
                Some(here) if self.flags.resume && instances(here) == 0 && instances(pod) > 0 => {
                    Verdict::Resumed
                }
                Some(_) => {
                    rows.push(Row::new("pod", id, Verdict::Exists, "exists here"));
                    continue;
                }
            };
            let mut note = counted(&instances(pod), "instance");
            let mut pod = definition_of(pod).unwrap_or_default();
            if self.flags.suspended {
                pod["scaling"] = json!({ "kind": "fixed", "instances": 0 });
                note = format!("suspended; {note} in Marathon");
            }
            let mut volumes = pod["volumes"].as_array().into_iter().flatten();
            if volumes.any(|volume| volume["persistent"].is_object()) {
                note.push_str("; its volumes start empty: copy the data");
            }
            let path = format!("/v2/pods{id}?dryRun={}", self.flags.dry_run);
            rows.push(match self.target.change(Method::PUT, &path, &pod).await? {
                Ok(_) => Row::new("pod", id, verdict, note),
                Err(reason) => Row::new("pod", id, Verdict::Refused, reason),
            });
        }
        Ok(())
    }

    fn change_of(&self, id: &str, app: &Value) -> Option<Change> {
        let instances = instances_of(app);
        let mut note = format!(
            "{instances} instance{}",
            if instances == 1 { "" } else { "s" }
        );
        let here = self.here.apps.get(id);
        let resumes = |here: &Value| self.flags.resume && here["instances"] == 0 && instances > 0;
        if !here.is_none_or(resumes) {
            return None;
        }
        let mut app = definition_of(app)?;
        if self.flags.suspended {
            app["instances"] = json!(0);
            note = format!("suspended; {note} in Marathon");
        }
        // Send the whole definition again, because it may have changed since the first import.
        if here.is_some() {
            return Some((app, Row::new("app", id, Verdict::Resumed, note)));
        }
        let volumes = app["container"]["volumes"].as_array().into_iter().flatten();
        if volumes
            .into_iter()
            .any(|volume| volume["persistent"].is_object())
        {
            note.push_str("; its volumes start empty: copy the data");
        }
        Some((app, Row::new("app", id, Verdict::Created, note)))
    }

    /// Sends all changes as one deployment, so that dependencies determine the start order. A
    /// refused list is bisected to find the refused apps. Returns the accepted changes.
    async fn send(
        &self,
        changes: Vec<Change>,
        dry_run: bool,
        rows: &mut Vec<Row>,
    ) -> Result<Vec<Change>, String> {
        let path = format!("/v2/apps?partialUpdate=false&dryRun={dry_run}&embed=tepui");
        let mut accepted = Vec::new();
        let mut lists = vec![changes];
        while let Some(mut list) = lists.pop().filter(|list| !list.is_empty()) {
            let body = list.iter().map(|(app, _)| app.clone()).collect();
            match (
                self.target.change(Method::PUT, &path, &body).await?,
                &list[..],
            ) {
                (Ok(hints), _) => {
                    // Collect the hints from only one of the two requests, because the real request
                    // returns the same hints as the dry run.
                    if dry_run == self.flags.dry_run {
                        for (_, row) in &mut list {
                            add_hints(row, &hints);
                        }
                    }
                    accepted.append(&mut list);
                }
                (Err(reason), [(_, row)]) => {
                    rows.push(Row::new("app", &row.name, Verdict::Refused, reason));
                }
                (Err(_), _) => lists.extend([list.split_off(list.len() / 2), list]),
            }
        }
        Ok(accepted)
    }
}

fn instances_of(app: &Value) -> u64 {
    app["instances"].as_u64().unwrap_or(1)
}

/// Appends the hints about the row's app to its note.
fn add_hints(row: &mut Row, hints: &[String]) {
    let start = format!("{}: ", row.name);
    for hint in hints.iter().filter_map(|hint| hint.strip_prefix(&start)) {
        row.note = format!("{}; {}", row.note, hint.trim_end_matches('.'));
    }
}

/// Returns an app's definition, without its status fields.
fn definition_of(app: &Value) -> Option<Value> {
    let mut keys = app.as_object()?.clone();
    // Marathon 0.13 stores an empty command to mean the image's own command.
    keys.retain(|key, value| !STATUS_KEYS.contains(&key.as_str()) && (key != "cmd" || value != ""));
    Some(Value::Object(keys))
}
