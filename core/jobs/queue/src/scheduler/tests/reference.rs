//! Compares the queue with EASY backfilling as the literature states it, on one pool of processors.

use super::*;
use tepui_core::rng::Rng;
use tepui_core::time::Time;

const PROCESSORS: u32 = 8;
const USERS: usize = 3;
const DAY: u64 = 24 * 3600;

#[derive(Clone, Copy)]
struct Job {
    id: SubmissionId,
    user: usize,
    size: u32,
    submitted: u64,
    limit: u64,
    run: u64,
    started: u64,
}

#[derive(Default)]
struct Reference {
    is_fair: bool,
    now: u64,
    usage: [f64; USERS],
    waiting: Vec<Job>,
    running: Vec<Job>,
}

impl Reference {
    fn advance(&mut self, now: u64) {
        let mean_life = (7 * DAY) as f64 / core::f64::consts::LN_2;
        let kept = libm::exp(-((now - self.now) as f64) / mean_life);
        self.usage = self.usage.map(|usage| usage * kept);
        for job in &self.running {
            self.usage[job.user] += f64::from(job.size) * mean_life * (1.0 - kept);
        }
        self.now = now;
    }

    fn free(&self) -> u32 {
        PROCESSORS - self.running.iter().map(|job| job.size).sum::<u32>()
    }

    fn start(&mut self, job: Job) {
        self.waiting.retain(|other| other.id != job.id);
        let started = self.now;
        self.running.push(Job { started, ..job });
    }

    fn decide(&mut self) {
        if self.is_fair {
            self.waiting.sort_by_key(|job| {
                let is_old = self.now - job.submitted >= DAY;
                ((!is_old).then_some(self.usage[job.user] as u64), job.id)
            });
        }
        while let Some(head) = self.waiting.first().filter(|head| head.size <= self.free()) {
            self.start(*head);
        }
        let Some((head, rest)) = self.waiting.split_first() else {
            return;
        };
        let room_at = |time: u64| {
            let later = self.running.iter();
            let later = later.filter(|job| job.started + job.limit > time);
            PROCESSORS - later.map(|job| job.size).sum::<u32>()
        };
        let ends = self.running.iter().map(|job| job.started + job.limit);
        let shadow = ends.filter(|end| room_at(*end) >= head.size).min().unwrap();
        let mut extra = room_at(shadow) - head.size;
        let mut rest = rest.to_vec();
        if self.is_fair {
            rest.sort_by_key(|job| job.limit);
        }
        for job in rest {
            if job.size > self.free() {
                continue;
            }
            if self.now + job.limit <= shadow {
                self.start(job);
            } else if job.size <= extra {
                extra -= job.size;
                self.start(job);
            }
        }
    }
}

fn draw_jobs(seed: u64) -> Vec<Job> {
    let mut rng = Rng::from_seed(seed, "jobs");
    let mut submitted = 0;
    let draw = |id| {
        submitted += 1 + rng.below(DAY / 8);
        let limit = [DAY / 24, DAY / 4, DAY][rng.below(3) as usize];
        Job {
            id,
            user: rng.below(USERS as u64) as usize,
            size: [1, 1, 2, 3, 5, PROCESSORS][rng.below(6) as usize],
            submitted,
            limit,
            run: 1 + rng.below(limit),
            started: 0,
        }
    };
    let mut jobs: Vec<Job> = (1..=60).map(draw).collect();
    // Let each user start with a job that runs at once. Between users without any usage, the
    // milliseconds between two offers would decide, and the reference has no offers.
    for (user, job) in jobs.iter_mut().take(USERS).enumerate() {
        job.user = user;
        job.size = 1;
    }
    jobs
}

fn compare(seed: u64, order: Order, as_gangs: bool) {
    let config = Config {
        order,
        ..Config::default()
    };
    let mut world = if as_gangs {
        World::with(&config, &[1; PROCESSORS as usize])
    } else {
        World::with(&config, &[PROCESSORS])
    };
    let mut reference = Reference {
        is_fair: order == Order::Fair,
        ..Reference::default()
    };
    let mut arrivals = draw_jobs(seed).into_iter().peekable();
    loop {
        let ends = reference.running.iter();
        let end = ends.map(|job| (job.started + job.run, job.id)).min();
        let arrival = arrivals.next_if(|job| end.is_none_or(|(at, _)| job.submitted <= at));
        let Some(now) = arrival.map(|job| job.submitted).or(end.map(|(at, _)| at)) else {
            return;
        };
        reference.advance(now);
        let at = Time::ZERO + seconds(now) + Duration::from_millis(10);
        world.wait(at.since(world.now.mono));
        if let Some(job) = arrival {
            reference.waiting.push(job);
            let owner = job.user.to_string();
            world.submit(if as_gangs {
                gang(&owner, job.size, Some(job.limit))
            } else {
                work(&owner, job.size, Some(job.limit))
            });
        } else if let Some((_, id)) = end {
            reference.running.retain(|job| job.id != id);
            world.finish(id);
        }
        reference.decide();
        let mut expected: Vec<_> = reference.running.iter().map(|job| job.id).collect();
        expected.sort_unstable();
        assert_eq!(world.running(), expected, "seed {seed}, {order:?}, {now} s");
    }
}

#[test]
fn single_tasks_start_as_in_the_reference() {
    for seed in 0..4 {
        compare(seed, Order::Arrival, false);
        compare(seed, Order::Fair, false);
    }
}

#[test]
fn gangs_start_as_in_the_reference() {
    for seed in 10..13 {
        compare(seed, Order::Arrival, true);
        compare(seed, Order::Fair, true);
    }
}
