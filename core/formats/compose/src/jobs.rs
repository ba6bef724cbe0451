//! The services that run as jobs.

use crate::project::BUILD_LABEL;
use crate::remark::Remark;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tepui_core::time::Wall;

/// The keys of an app that [`crate::sealing::take`] removes.
const UNSEALED: [&str; 2] = ["sealedEnv", "sealedFiles"];

/// The services with a schedule, or the one that runs once.
#[derive(Clone, Debug, PartialEq)]
pub struct Jobs {
    /// The services as the apps of a group that is never deployed. In this form, they get their
    /// images and are sealed as the project's apps are.
    pub group: Value,
    /// The jobs whose profiles are not active, by their names. If one of them exists, its remark
    /// refuses the project, as for an app.
    pub left_out: BTreeMap<String, Remark>,
    /// One for each of those apps.
    pub(crate) settings: Vec<JobSettings>,
}

/// What a service's job has besides the keys of an app.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct JobSettings {
    /// Keys of a job, with its `name`.
    pub keys: Map<String, Value>,
    /// The service's place.
    pub place: Remark,
}

impl Jobs {
    /// Whether no service is a job.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.settings.is_empty()
    }

    /// A key of the job with this index, such as `name` or `schedule`. Empty if it has none.
    #[must_use]
    pub fn setting(&self, index: usize, key: &str) -> &str {
        let value = self.settings[index].keys.get(key);
        value.and_then(Value::as_str).unwrap_or_default()
    }

    /// The jobs' definitions in the long form. Until [`Self::group`] is sealed, they have
    /// `sealedEnv` and `sealedFiles`, which no scheduler accepts.
    ///
    /// A job whose image was built has the variable [`BUILD_LABEL`], because jobs have no labels.
    ///
    /// # Errors
    /// The first service that is no valid job.
    pub fn definitions(&self) -> Result<Vec<Value>, Remark> {
        let mut definitions = Vec::new();
        for (index, settings) in self.settings.iter().enumerate() {
            let refusal = |text| Remark {
                text,
                ..settings.place.clone()
            };
            definitions.push(self.definition(index).map_err(refusal)?);
        }
        Ok(definitions)
    }

    fn definition(&self, index: usize) -> Result<Value, String> {
        let mut written = self.group["apps"][index].clone();
        let ids = [&self.group["id"], &written["id"]].map(|id| id.as_str().unwrap_or_default());
        written["id"] = json!(ids.join("/"));
        let keys = written.as_object_mut().expect("it has an id");
        let unsealed = UNSEALED.map(|key| keys.remove_entry(key));
        let mut apps = tepui_formats::apps(&written).map_err(|error| error.to_string())?;
        let app = apps.pop().expect("an app was read");
        if app.is_resident() {
            return Err("is a job, which has no persistent volume: use a named volume".into());
        }
        let own = Value::Object(self.settings[index].keys.clone());
        let (mut job, _) = tepui_formats::job(&own, Wall(0)).map_err(|error| error.to_string())?;
        job.command = app.cmd.clone().unwrap_or_default();
        job.arguments.clone_from(&app.args);
        job.gpus = app.gpus;
        job.limits = app.limits;
        let digest = app.labels.get(BUILD_LABEL).cloned();
        let mut job = tepui_formats::job_like_app(job, app);
        job.environment
            .extend(digest.map(|digest| (BUILD_LABEL.into(), digest)));
        job.validate().map_err(|error| error.to_string())?;
        let mut definition = tepui_formats::write_job(&job);
        for (key, value) in unsealed.into_iter().flatten() {
            definition[key] = value;
        }
        Ok(definition)
    }
}
