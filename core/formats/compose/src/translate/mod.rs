//! Turns the model of a project into a group. It continues after a refusal, to report all of them.

mod build_order;
mod builds;
mod environment;
mod extension;
mod health;
mod jobs;
mod keys;
mod mounts;
mod names;
mod order;
mod ports;
mod resources;
mod restart;
mod scalars;
mod settings;
mod storage;

pub(crate) use names::label;

use crate::budget::{Budget, NAME_BYTES_MAX};
use crate::files::Scope;
use crate::jobs::JobSettings;
use crate::load::{Model, Usage};
use crate::node::Node;
use crate::options::Options;
use crate::project::{Deployed, Project, Service};
use crate::remark::{Remark, quoted};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SERVICES_MAX: usize = 500;

/// The most bytes in the group's JSON. Escapes make a valid group up to six times as large.
const JSON_BYTES_MAX: usize = 8 << 20;

/// What an entry of a service costs if it is looked for on the disk, or among all services.
const LOOKUP_BYTES: usize = 4 << 10;

/// One service on its way to an app.
struct Draft {
    node: Node,
    /// The last part of the app's id.
    id: String,
    facts: Service,
    app: Value,
    /// The places of the app's keys, with advice for a scheduler's error there.
    origins: BTreeMap<String, Remark>,
    /// Set if the service becomes a job.
    job: Option<JobSettings>,
}

impl Draft {
    /// Sets a key of the app from the value `origin`.
    fn set(&mut self, key: &str, value: Value, origin: &Node) {
        self.app[key] = value;
        self.origins.insert(format!("/{key}"), origin.remark(""));
    }

    /// Appends to a list of the app. Returns the item's path.
    fn push(&mut self, key: &str, item: Value, origin: &Node) -> String {
        if !self.app[key].is_array() {
            self.set(key, json!([]), origin);
        }
        let list = self.app[key]
            .as_array_mut()
            .expect("it was just made a list");
        let path = format!("/{key}({})", list.len());
        list.push(item);
        self.origins.insert(path.clone(), origin.remark(""));
        path
    }

    fn is_step(&self) -> bool {
        self.app["step"] == true
    }

    /// A native key under `x-tepui`.
    fn native(&self, key: &str) -> Option<&Node> {
        self.node.get("x-tepui")?.get(key)
    }
}

/// What the parts of the translation read, and what they report.
struct Context<'a> {
    model: &'a Model,
    scope: &'a Scope<'a>,
    options: &'a Options,
    deployed: &'a Deployed,
    usage: Usage,
    budget: Budget,
    files: Vec<String>,
    notes: Vec<Remark>,
    changes: Vec<Remark>,
    refusals: Vec<Remark>,
    left_out_jobs: BTreeMap<String, Remark>,
}

impl Context<'_> {
    fn check<T>(&mut self, result: Result<T, Remark>) -> Option<T> {
        result.map_err(|refusal| self.refusals.push(refusal)).ok()
    }

    fn note(&mut self, node: &Node, text: impl std::fmt::Display) {
        self.notes.push(node.remark(text));
    }

    /// Refuses something that a flag would decide. A prediction continues without it.
    fn ask(&mut self, question: Remark) {
        if self.options.is_prediction {
            self.notes.push(Remark {
                text: format!("left out of the prediction: {}", question.text),
                ..question
            });
        } else {
            self.refusals.push(question);
        }
    }

    /// The place of refusals that concern the whole project.
    fn whole(&self) -> &Node {
        self.model.root.get("services").unwrap_or(&self.model.root)
    }

    /// The definition under which a service runs now.
    fn running(&self, draft: &Draft) -> Option<&Value> {
        self.deployed
            .apps
            .get(&format!("{}/{}", self.model.id, draft.id))
    }
}

pub(crate) fn translate(
    model: &Model,
    scope: &Scope<'_>,
    options: &Options,
    deployed: &Deployed,
) -> Project {
    let cx = &mut Context {
        model,
        scope,
        options,
        deployed,
        usage: model.usage.clone(),
        budget: Budget::default(),
        changes: Vec::new(),
        files: model.files.clone(),
        notes: model.notes.clone(),
        refusals: Vec::new(),
        left_out_jobs: BTreeMap::new(),
    };
    let checked = keys::of_project(cx);
    cx.check(checked);
    let drafted = drafts(cx);
    let mut drafts = cx.check(drafted).unwrap_or_default();
    jobs::prepare(&mut drafts, cx);
    order::add_pre_start(&mut drafts, cx);
    drafts.sort_by_key(|draft| draft.job.is_some());
    let paid = drafts.iter().try_for_each(|draft| pay_for(draft, cx));
    if cx.check(paid).is_none() {
        drafts.clear();
    }
    for draft in &mut drafts {
        for part in [
            keys::of_service,
            settings::apply,
            resources::apply,
            environment::apply,
        ] {
            let applied = part(draft, cx);
            cx.check(applied);
        }
    }
    order::apply(&mut drafts, cx);
    names::apply(&mut drafts, cx);
    let builds = builds::apply(&mut drafts, cx);
    let volumes = storage::apply(&mut drafts, cx);
    ports::apply(&mut drafts, cx);
    environment::record_variables(&mut drafts, cx);
    let app_count = app_count(&drafts);
    let (apps, jobs) = drafts.split_at_mut(app_count);
    for draft in jobs {
        let applied = extension::apply(draft, cx);
        cx.check(applied);
    }
    for draft in apps {
        for part in [health::apply, extension::apply, restart::apply] {
            let applied = part(draft, cx);
            cx.check(applied);
        }
    }
    check_identity(&drafts, cx);
    let mut origins = BTreeMap::from([(String::new(), cx.whole().remark(""))]);
    origins.extend(
        model
            .root
            .get("volumes")
            .map(|node| ("/volumes".into(), node.remark(""))),
    );
    for (index, draft) in drafts.iter().enumerate() {
        let start = match index.checked_sub(app_count) {
            Some(index) => format!("/jobs/apps({index})"),
            None => format!("/apps({index})"),
        };
        let own = draft.origins.iter();
        origins.extend(own.map(|(path, place)| (format!("{start}{path}"), place.clone())));
    }
    let jobs = jobs::finish(&mut drafts[app_count..], cx);
    let (mut apps, services): (Vec<Value>, _) = drafts
        .into_iter()
        .map(|draft| (draft.app, draft.facts))
        .unzip();
    apps.truncate(app_count);
    let mut group = json!({ "id": model.id, "apps": apps, "volumes": volumes });
    let extended = extension::apply_to_group(&mut group, &model.root);
    cx.check(extended);
    check_size(&group, cx);
    check_size(&jobs.group, cx);
    Project {
        group,
        jobs,
        has_own_name: model.has_own_name,
        files: std::mem::take(&mut cx.files),
        services,
        builds,
        notes: in_order(std::mem::take(&mut cx.notes)),
        changes: std::mem::take(&mut cx.changes),
        refusals: in_order(std::mem::take(&mut cx.refusals)),
        origins,
    }
}

/// How many drafts become apps. They precede the jobs.
fn app_count(drafts: &[Draft]) -> usize {
    drafts.partition_point(|draft| draft.job.is_none())
}

/// Refuses a group that no scheduler would accept, before it is printed or copied.
fn check_size(group: &Value, cx: &mut Context<'_>) {
    let mut buffer = vec![0; JSON_BYTES_MAX];
    if cx.refusals.is_empty() && serde_json::to_writer(buffer.as_mut_slice(), group).is_err() {
        let refusal = cx.whole().remark(
            "is too large: a group can have 1 MiB with its variables and files. Copy large files \
             into the image with `build`, or split the project",
        );
        cx.refusals.push(refusal);
    }
}

/// Pays for the work that a service's own keys cause.
fn pay_for(draft: &Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    cx.budget.spend_on(&draft.node)?;
    for key in [
        "volumes", "secrets", "configs", "env_file", "links", "tmpfs",
    ] {
        // A value of another type is refused where it is read.
        let count = draft.node.items_of(key).unwrap_or_default().len();
        cx.budget.spend(count * LOOKUP_BYTES, &draft.node)?;
    }
    let networks = cx.model.root.get("networks");
    let joined = draft.node.entries_of("networks").unwrap_or_default();
    for name in joined.iter().map(|(name, _)| *name).chain(["default"]) {
        if let Some(network) = networks.and_then(|all| all.get(name)) {
            cx.budget.spend_on(network)?;
        }
    }
    Ok(())
}

/// Sorts remarks by their places. A key that services share by an anchor is named once.
fn in_order(mut remarks: Vec<Remark>) -> Vec<Remark> {
    remarks.sort_by(|a, b| (&a.file, a.line, &a.text).cmp(&(&b.file, b.line, &b.text)));
    remarks.dedup_by(|a, b| (&a.file, a.line, &a.text) == (&b.file, b.line, &b.text));
    remarks
}

/// The services of the active profiles.
fn drafts(cx: &mut Context<'_>) -> Result<Vec<Draft>, Remark> {
    let model = cx.model;
    let services = model.root.entries_of("services")?;
    if services.len() > SERVICES_MAX {
        return Err(cx
            .whole()
            .remark(format!("must have at most {SERVICES_MAX} entries")));
    }
    for (name, node) in services.iter().chain(&model.root.entries_of("networks")?) {
        if name.len() > NAME_BYTES_MAX {
            let why = format!("must have a name of at most {NAME_BYTES_MAX} bytes");
            return Err(node.remark(why));
        }
    }
    if let Some(once) = &cx.options.once {
        return Ok(vec![jobs::only(once, cx)?]);
    }
    let mut drafts = Vec::new();
    for (name, node) in services {
        let profiles = node.items_of("profiles")?;
        let mut is_active = profiles.is_empty() || model.profiles.contains("*");
        for profile in profiles {
            is_active |= model.profiles.contains(profile.text()?);
        }
        if is_active {
            drafts.push(draft(name, node.clone()));
            continue;
        }
        let flag = format!("--profile {}", quoted(profiles[0].text()?));
        let id = format!("{}/{}", model.id, names::app_name(name));
        if cx.deployed.apps.contains_key(&id) {
            cx.refusals.push(node.remark(format!(
                "is deployed, but its profile is not active. To keep it, add `{flag}`. To remove \
                 it, run `tepui destroy {id}` first"
            )));
        } else {
            jobs::leave_out(&names::app_name(name), node, &flag, cx);
            cx.note(node, format!("is left out. To run it, add `{flag}`"));
        }
    }
    if drafts.is_empty() {
        return Err(cx
            .whole()
            .remark("has no service to run. To remove a project, use `tepui destroy --group`"));
    }
    Ok(drafts)
}

fn draft(name: &str, node: Node) -> Draft {
    let id = names::app_name(name);
    Draft {
        app: json!({ "id": id, "networks": [{ "mode": "container" }] }),
        origins: BTreeMap::from([(String::new(), node.remark(""))]),
        facts: Service {
            name: name.into(),
            ..Service::default()
        },
        id,
        node,
        job: None,
    }
}

/// Refuses to replace a group that seems to be another project with the same name.
fn check_identity(drafts: &[Draft], cx: &mut Context<'_>) {
    let is_known = |draft: &Draft| cx.running(draft).is_some();
    let Some(other) = cx.deployed.apps.keys().next() else {
        return;
    };
    let may_replace = cx.options.may_replace || cx.options.once.is_some();
    if !may_replace && !drafts.is_empty() && !drafts.iter().any(is_known) {
        let refusal = cx.whole().remark(format!(
            "the group {} runs other apps, such as {other}, and none of these services. Choose \
             another name with `--project NAME`, or remove those apps with `--replace`",
            cx.model.id
        ));
        cx.refusals.push(refusal);
    }
}
