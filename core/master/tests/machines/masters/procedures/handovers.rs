//! The jobs of a release, on a scheduler's connection. One scheduler plays both sides.

use super::bench::{Bench, SCHEDULER};
use tepui_core::access::Rights;
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::message::replicated::{Part, ToMaster, Transaction, Value};
use tepui_core::wire;

fn write(bench: &mut Bench, number: u64, key: String, value: Option<Vec<u8>>) {
    let writes = vec![(key, value.map(|bytes| Value(bytes.into())))];
    bench.send(ToMaster::Write(Part {
        term: 1,
        number,
        bytes: wire::encode(&Transaction { writes }).into(),
        is_last: true,
    }));
}

#[test]
fn each_leader_passes_on_a_handover_until_it_has_a_result() {
    let mut bench = Bench::start();
    let id = 7;
    let handover = JobHandover {
        id,
        project: "/shop".into(),
        number: 1,
        scheduler: SCHEDULER.into(),
        author: String::new(),
        rights: Rights::all(),
        is_complete: true,
        jobs: Vec::new(),
    };
    let key = format!("{}/shop", JobHandover::KEY_PREFIX);
    write(&mut bench, 1, key.clone(), Some(wire::encode(&handover)));
    bench.run_until(|bench| bench.directives.handovers.len() == 1);
    bench.directives.handovers.clear();
    bench.fail_over();
    bench.run_until(|bench| bench.directives.handovers.len() == 1);

    let adoption = wire::encode(&Adoption { id, refusal: None });
    write(&mut bench, 2, Adoption::key(id), Some(adoption));
    bench.run_until(|bench| bench.directives.adoptions.len() == 1);
    assert_eq!(bench.directives.handovers, []);
    write(&mut bench, 3, key, None);
    bench.run_until(|bench| bench.directives.adoptions.is_empty());
}
