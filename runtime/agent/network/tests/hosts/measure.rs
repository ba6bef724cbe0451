//! Times one change on a host with 100 apps and on one with 1,000.

use crate::bed::{Bed, is_available};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_network::{AppEntry, AppNames, Change, Settings, Tunnel};

const ROUNDS: usize = 101;

/// Each app has its own zone, and two instances on other hosts.
fn host_with_apps(count: u32) -> Bed {
    let mut bed = Bed::new(Tunnel::Vxlan, 1);
    let settings = bed.settings();
    for number in 0..count {
        let id = format!("/group{number}/app");
        let app = AppEntry {
            address: settings.virtual_subnet().address(2 + number).to_bits(),
            allowed: BTreeSet::new(),
            is_open: false,
            names: AppNames::default(),
        };
        bed.feed.publish(Change::App(Arc::from(&*id), Some(app)));
        for offset in [256, 4_096] {
            bed.set_ready(settings.subnet.address(offset + number), &id, true);
        }
    }
    bed.deliver();
    bed
}

#[test]
#[ignore = "a measurement"]
fn one_change_with_100_and_1000_apps() {
    if !is_available() {
        return;
    }
    let mut beds = [100, 1_000].map(host_with_apps);
    let mut times: [Vec<Duration>; 2] = Default::default();
    let address = Settings::DEFAULT_SUBNET.address(8_194);
    // The hosts take turns, so that other load affects both equally.
    for round in 0..ROUNDS {
        for (bed, times) in beds.iter_mut().zip(&mut times) {
            bed.set_ready(address, "/group0/app", round % 2 == 0);
            let began = Instant::now();
            bed.deliver();
            times.push(began.elapsed());
        }
    }
    beds.iter().for_each(Bed::assert_no_problems);
    let [few, many] = times.map(|mut times| {
        times.sort();
        times[ROUNDS / 2].as_secs_f64() * 1_000.0
    });
    let ratio = many / few;
    println!("median change: {few:.2} ms with 100 apps, {many:.2} ms with 1000, ratio {ratio:.2}");
    assert!(ratio < 2.0);
}
