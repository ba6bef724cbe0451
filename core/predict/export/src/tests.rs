//! Tests the format in which an export is stored. Creating exports is covered by the tests of
//! `tepui rehearse`, which export simulated clusters.

use crate::file::{self, FileError};
use crate::{Export, Gap, Jobs};
use serde_json::json;
use tepui_core::wire;
use tepui_jobs::{Job, JobName, Trigger};
use tepui_schema::Tracer;
use tepui_workload::{Container, ContainerKind, Mount};

#[test]
fn the_schema_only_grows() {
    // The setting for the order of agents is stored by its name, so the tracer's sample string must
    // be one of the valid names.
    let mut tracer = Tracer::json("random");
    tracer.trace::<Export>("export");
    let schema = tracer.schema(Some(wire::VERSION));
    schema.pin(env!("CARGO_MANIFEST_DIR"));
}

#[test]
fn a_file_opens_or_says_why_not() {
    let mut export = Export::default();
    export.gaps.insert(Gap::HiddenApps);
    let mut document = file::write(&export);
    assert_eq!(file::read(&document), Ok(export));
    document["export"] = "AAAA".into();
    assert!(matches!(file::read(&document), Err(FileError::Damaged(_))));
    let of_version = |version: u64| file::read(&json!({ "tepui_copy": version }));
    assert_eq!(of_version(1), Err(FileError::Described));
    assert_eq!(of_version(3), Err(FileError::Later(3)));
    assert_eq!(file::read(&json!([])), Err(FileError::NoCopy));
}

#[test]
fn the_check_of_parents_accepts_jobs_with_named_volumes() {
    let mut job = Job::new(JobName::new("dump").unwrap(), Trigger::Manual, "x");
    job.container = Some(Container {
        kind: ContainerKind::Mesos,
        mounts: alloc::vec![Mount {
            volume: "/shop/data".into(),
            container_path: "/data".into(),
            ..Mount::default()
        }],
        ..Container::default()
    });
    assert_eq!(Jobs::default().check_parents(&job, &[]), Ok(()));
}
