//! Tests how the agent answers the leader's pings while its disk is slow.

use super::bench::*;
use crate::agent::{Effect, Input};
use crate::ids::Peer;
use crate::message::agent::{ToAgent, ToMaster};
use core::time::Duration;

fn answers(bench: &mut Bench, peer: Peer) -> bool {
    let said = bench.master(peer, ToAgent::Ping { registered: true });
    let message = ToMaster::Pong;
    said.contains(&Effect::ToMaster { peer, message })
}

#[test]
fn pings_are_answered_while_writes_wait_unless_the_disk_hangs_for_a_minute() {
    let (mut bench, master) = Bench::registered();
    assert_eq!(bench.node.answers_pings(), None, "no ping has arrived");
    assert!(answers(&mut bench, master));
    bench.instant = false;
    assert_eq!(launches(&bench.run(master, &[command_task("t")])), 0);
    for _ in 0..4 {
        assert!(answers(&mut bench, master));
        assert_eq!(bench.node.answers_pings(), Some(master));
        bench.advance(Duration::from_secs(15));
    }
    assert!(!answers(&mut bench, master));
    assert_eq!(bench.node.answers_pings(), None);
    assert_eq!(launches(&bench.persist_all()), 1);
    assert_eq!(bench.node.answers_pings(), Some(master));
    assert!(answers(&mut bench, master));
    bench.input(Input::Disconnected { peer: master });
    assert_eq!(bench.node.answers_pings(), None);
}
