//! Imports jobs of Chronos 2.4 and 3.0, parents before their children.

use super::Flags;
use super::server::{Refusal, Server, Source};
use super::table::{Row, Verdict};
use axum::http::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const LISTS: [&str; 2] = ["/scheduler/jobs", "/v1/scheduler/jobs"];

/// The jobs in the source Chronos, and those that already exist in this cluster, by name.
pub struct Import<'a> {
    flags: &'a Flags,
    target: Server,
    source: BTreeMap<String, Value>,
    here: BTreeMap<String, Value>,
}

impl<'a> Import<'a> {
    pub(crate) async fn read(
        source: &Source,
        target: Server,
        flags: &'a Flags,
    ) -> Result<Import<'a>, String> {
        let source = by_name(source.read(&LISTS).await?);
        let mut source = source.ok_or("--chronos: its JSON is not a list of jobs")?;
        let is_chosen = |name: &str| flags.only.iter().any(|start| name.starts_with(start));
        source.retain(|name, _| flags.only.is_empty() || is_chosen(name));
        let here = by_name(target.get(&LISTS[..1]).await?);
        let here = here.ok_or_else(|| target.failed("its answer is not a list of jobs"))?;
        Ok(Import {
            flags,
            target,
            source,
            here,
        })
    }

    pub(crate) async fn apply(&self, rows: &mut Vec<Row>) -> Result<(), String> {
        let mut present: BTreeSet<&str> = self.here.keys().map(String::as_str).collect();
        for name in parents_first(&self.source) {
            let job = &self.source[name];
            let verdict = match self.here.get(name) {
                None => Verdict::Created,
                Some(here) if self.flags.resume && is_disabled(here) && !is_disabled(job) => {
                    Verdict::Resumed
                }
                Some(_) => {
                    rows.push(Row::new("job", name, Verdict::Exists, "exists here"));
                    continue;
                }
            };
            let result = match parents(job).find(|parent| !present.contains(parent)) {
                Some(parent) => Err(format!("its parent '{parent}' does not exist here")),
                None => self.send(job).await?,
            };
            if result.is_ok() {
                present.insert(name);
            }
            rows.push(match result {
                Ok(()) => Row::new("job", name, verdict, self.note(name, job, verdict)),
                Err(reason) => Row::new("job", name, Verdict::Refused, reason),
            });
        }
        Ok(())
    }

    async fn send(&self, job: &Value) -> Result<Result<(), Refusal>, String> {
        let mut job = job.clone();
        if self.flags.suspended {
            job["disabled"] = json!(true);
        }
        if self.flags.dry_run {
            return Ok(crate::chronos::check(&job));
        }
        let path = match parents(&job).next() {
            Some(_) => "/scheduler/dependency",
            None => "/scheduler/iso8601",
        };
        let answer = self.target.change(Method::POST, path, &job).await?;
        Ok(answer.map(drop))
    }

    fn note(&self, name: &str, job: &Value, verdict: Verdict) -> String {
        let parents: Vec<&str> = parents(job).collect();
        let mut when = match parents.is_empty() {
            true => job["schedule"].as_str().unwrap_or("once").to_owned(),
            false => format!("after {}", parents.join(", ")),
        };
        let zone = job["scheduleTimeZone"].as_str();
        if let Some(zone) = zone.filter(|zone| !zone.is_empty() && parents.is_empty()) {
            when = format!("{when} in {zone}");
        }
        if self.flags.suspended || is_disabled(job) {
            return format!("disabled; {when}");
        }
        // Chronos advances a schedule's start after each run, so a start in the past means that the
        // source never ran that scheduled time.
        let Some(due) = crate::chronos::skipped_start(job, verdict == Verdict::Resumed) else {
            return when;
        };
        let command = tepui_api::text::command(["run", "--job", name]);
        format!("{when}; was due at {due}: {command}")
    }
}

fn by_name(list: Value) -> Option<BTreeMap<String, Value>> {
    let Value::Array(jobs) = list else {
        return None;
    };
    let named = |job: Value| Some((job.get("name")?.as_str()?.to_owned(), job));
    jobs.into_iter().map(named).collect()
}

fn is_disabled(job: &Value) -> bool {
    job["disabled"] == true
}

fn parents(job: &Value) -> impl Iterator<Item = &str> {
    let parents = job["parents"].as_array().into_iter().flatten();
    parents.filter_map(Value::as_str)
}

/// Sorts the job names so that each comes after its parents. Jobs in a dependency cycle come last.
fn parents_first(jobs: &BTreeMap<String, Value>) -> Vec<&str> {
    let mut children: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut waiting: BTreeMap<&str, usize> = BTreeMap::new();
    let mut ready = VecDeque::new();
    for (name, job) in jobs {
        for parent in parents(job).filter(|parent| jobs.contains_key(*parent)) {
            children.entry(parent).or_default().push(name);
            *waiting.entry(name).or_default() += 1;
        }
        if !waiting.contains_key(name.as_str()) {
            ready.push_back(name.as_str());
        }
    }
    let mut order = Vec::new();
    while let Some(name) = ready.pop_front() {
        order.push(name);
        for child in children.remove(name).unwrap_or_default() {
            let count = waiting.entry(child).or_insert(1);
            *count -= 1;
            if *count == 0 {
                waiting.remove(child);
                ready.push_back(child);
            }
        }
    }
    order.extend(waiting.into_keys());
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parents_come_before_their_children_and_cycles_last() {
        let jobs = by_name(json!([
            { "name": "a", "parents": ["c", "d"] },
            { "name": "b", "parents": ["b"] },
            { "name": "c", "parents": ["d", "elsewhere"] },
            { "name": "d" },
        ]));
        assert_eq!(parents_first(&jobs.unwrap()), ["d", "c", "a", "b"]);
    }
}
