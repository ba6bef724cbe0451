//! The report about named volumes, on the app scheduler's connection.

use super::bench::Bench;
use tepui_core::message::replicated::{Part, ToMaster, Transaction, Value};
use tepui_core::model::{NamedVolume, VolumeDirectory};
use tepui_core::resources::Role;
use tepui_core::wire;

#[test]
fn each_leader_reports_on_the_stored_directory() {
    let mut bench = Bench::start();
    assert_eq!(bench.directives.mounts, None);
    let row = NamedVolume {
        name: "/shop/data".into(),
        agent_id: bench.agents[0].clone(),
        role: Role::new("apps").unwrap(),
        persistence_id: "v1".into(),
        is_open: false,
        is_unsized: false,
    };
    let directory = VolumeDirectory {
        revision: 7,
        volumes: vec![row],
        ..VolumeDirectory::default()
    };
    let entry = Value(wire::encode(&directory).into());
    let writes = vec![(VolumeDirectory::KEY.into(), Some(entry))];
    bench.send(ToMaster::Write(Part {
        term: 1,
        number: 1,
        bytes: wire::encode(&Transaction { writes }).into(),
        is_last: true,
    }));
    let is_released = |bench: &Bench| {
        let report = bench.directives.mounts.as_ref();
        report.is_some_and(|report| report.is_released("/shop/data", 7))
    };
    bench.run_until(is_released);
    assert_eq!(bench.directives.volumes, None);

    bench.directives.mounts = None;
    bench.fail_over();
    bench.run_until(is_released);
}
