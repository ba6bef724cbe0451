//! Tests what-if simulations and offers on cases that can be checked by hand.

use std::num::NonZeroUsize;
use tepui_core::allocator::AgentOrder;
use tepui_core::placement::{Amounts, Capacity, Devices, Dimension, Free, Policy, Shape};
use tepui_core::resources::Role;
use tepui_plan::cluster::offered::Reserved;
use tepui_plan::cluster::roles::RoleSettings;
use tepui_plan::cluster::{Machine, Order, Running, Snapshot, Task, Workload};
use tepui_plan::replay::offers::{LaunchMode, Offers};
use tepui_plan::replay::{replay, replay_offers};
use tepui_plan::{PlanError, budget::Budget, input::Platform};
use tepui_what_if::{Answer, AnyLoss, Changes, Settings, Simulator, State};

fn what_if(
    now: (&Snapshot, &[Task]),
    changes: &Changes,
    settings: &Settings,
) -> Result<Answer, PlanError> {
    Simulator::new(now, Platform::Tepui, &Budget::default())?.what_if(changes, settings)
}

fn free(cpu_milli: i64, memory_mib: i64, gpus: usize) -> Free {
    Free::all_of(&Capacity {
        cpu_milli,
        memory_mib,
        gpus,
        ..Capacity::default()
    })
}

fn shape(cpu_milli: i64, memory_mib: i64) -> Shape {
    Shape {
        cpu_milli,
        memory_mib,
        ..Shape::default()
    }
}

/// Ghodsi et al., "Dominant Resource Fairness", NSDI 2011, section 4.1: of 9 cpus and 18 GB, user A
/// with tasks of 1 cpu and 4 GB gets three, user B with tasks of 3 cpus and 1 GB gets two.
fn paper(launch_mode: LaunchMode, seed: u64) -> Vec<usize> {
    let shapes = [shape(1000, 4096), shape(3000, 1024)];
    let roles = ["a", "b"].map(|role| Role::new(role).unwrap());
    let none = Reserved::new();
    let machine = vec![(free(9000, 18 * 1024, 0), &none)];
    let mut offers = Offers::new(machine, &roles, &shapes, launch_mode, seed).unwrap();
    for _ in 0..10 {
        offers.arrive(0, 0);
        offers.arrive(1, 1);
    }
    let mut tasks = vec![0, 0];
    let given_up = offers.settle(|launch, _| tasks[launch.framework] += 1);
    assert_eq!(given_up + tasks[0] + tasks[1], 20);
    tasks
}

#[test]
fn dominant_resource_fairness_is_as_in_the_paper() {
    for seed in 1..=5 {
        assert_eq!(paper(LaunchMode::OneTask, seed), [3, 2]);
        // If a framework launches as many tasks as fit on the only offer, the other framework gets
        // only the leftovers, and the shares are uneven.
        assert_eq!(paper(LaunchMode::AllThatFits, seed), [4, 1]);
    }
}

/// A role with twice the weight gets twice the dominant share.
#[test]
fn weights_count_among_offers() {
    let shapes = [shape(1000, 1024)];
    let roles = ["a", "b"].map(|role| Role::new(role).unwrap());
    let none = Reserved::new();
    let machine = vec![(free(9000, 9 * 1024, 0), &none)];
    let mut offers = Offers::new(machine, &roles, &shapes, LaunchMode::OneTask, 1).unwrap();
    let two = tepui_core::resources::Scalar::from_units(2);
    offers.allocator().set_weight(&roles[0], two).unwrap();
    for _ in 0..9 {
        offers.arrive(0, 0);
        offers.arrive(1, 0);
    }
    let mut tasks = [0, 0];
    offers.settle(|launch, _| tasks[launch.framework] += 1);
    assert_eq!(tasks, [6, 3]);
}

/// Ten machines with four GPUs each, and tasks of three applications in two roles.
fn small_workload() -> Workload {
    let machines = (0..10).map(|number| Machine {
        name: format!("m{number}"),
        capacity: Capacity {
            cpu_milli: 16_000,
            memory_mib: 65_536,
            gpus: 4,
            ..Capacity::default()
        },
        ..Machine::default()
    });
    let tasks = (0..120).map(|number| {
        let (gpus, gpu_milli) = [(0, 0), (1, 300), (1, 1000), (2, 1000)][number % 4];
        Task {
            name: format!("t{number:03}"),
            application: ["web", "train", "batch"][number % 3].into(),
            role: ["front", "back"][number % 2].into(),
            shape: Shape {
                cpu_milli: 1000,
                memory_mib: 2048,
                gpus,
                gpu_milli,
                ..Shape::default()
            },
            ..Task::default()
        }
    });
    Workload::new(machines.collect(), tasks.collect(), Vec::new())
}

#[test]
fn offers_place_all_that_fits_and_the_same_for_a_seed() {
    let workload = small_workload();
    let order = Order::by_name(&workload);
    let measure = workload.measure();
    let burst = |count| NonZeroUsize::new(count).unwrap();
    for count in [1, 7, 120] {
        let run = |seed| replay_offers(&workload, &order, &measure, burst(count), seed).unwrap();
        let first = run(3);
        let again = run(3);
        assert_eq!(first, again);
        assert_eq!(first.arrivals, 120);
        // There are 40 GPUs. 30 tasks request 0.3 of a GPU, 30 request one, and 30 request two. So
        // all GPUs are allocated, except for parts that no remaining task can use.
        assert!(
            first.failed > 0 && first.allocated_gpu_milli > 36_000,
            "{first:?}"
        );
        assert!(first.allocated_gpu_milli <= 40_000);
    }
    // If all tasks fit, offers and direct placement allocate the same amount.
    let few = Order {
        arrivals: (0..40).collect(),
        ..order
    };
    let offered = replay_offers(&workload, &few, &measure, burst(5), 1).unwrap();
    let placed = replay(&workload, &few, &measure, Policy::FirstFit, 1);
    assert_eq!((offered.failed, placed.failed), (0, 0));
    assert_eq!(offered.allocated_gpu_milli, placed.allocated_gpu_milli);
    assert!(offered.loads.keys().eq(placed.loads.keys()));
}

/// A machine in a rack, with 1 GiB of memory for each cpu.
fn racked(name: &str, rack: &str, cpus: i64) -> Machine {
    Machine {
        name: name.to_owned(),
        capacity: Capacity {
            cpu_milli: 1000 * cpus,
            memory_mib: 1024 * cpus,
            ..Capacity::default()
        },
        attributes: [("rack".to_owned(), rack.to_owned())].into(),
        ..Machine::default()
    }
}

/// `count` tasks on a machine, with one cpu each.
fn tasks(role: &str, application: &str, machine: usize, count: usize) -> Vec<Running> {
    let task = |number: usize| Running {
        task: Task {
            name: format!("{role}-{application}-{machine}-{number}"),
            role: role.into(),
            application: application.into(),
            shape: shape(1000, 1024),
            ..Task::default()
        },
        machine,
        devices: Devices::default(),
        pinned: false,
    };
    (0..count).map(task).collect()
}

fn snapshot(machines: Vec<Machine>, running: &[Vec<Running>]) -> Snapshot {
    let mut running = running.concat();
    running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
    Snapshot {
        machines,
        running,
        ..Snapshot::default()
    }
}

fn settings() -> Settings {
    Settings {
        policy: Policy::FirstFit,
        agent_order: AgentOrder::default(),
        seed: 1,
        shapes: vec![shape(1000, 1024)],
    }
}

fn losing(rack: &str) -> Changes {
    Changes {
        lose: vec![format!("rack={rack}").parse().unwrap()],
        ..Changes::default()
    }
}

/// How many tasks of a role run.
fn runs(state: &State, role: &str) -> usize {
    let of = state.applications.iter().filter(|one| one.role == role);
    of.map(|one| one.runs).sum()
}

/// There are three racks of two machines with one cpu each. After the loss of any rack, four cpus
/// are left.
#[test]
fn what_fits_without_any_one_rack_survives() {
    let cluster = |count: usize| {
        let machines = (0..6).map(|n| racked(&format!("m{n}"), &format!("r{}", n / 2 + 1), 1));
        let running = (0..count).map(|machine| tasks("*", "web", machine, 1));
        snapshot(machines.collect(), &running.collect::<Vec<_>>())
    };
    for (count, more) in [(4, 0), (5, 1), (6, 2)] {
        let snapshot = cluster(count);
        let any = AnyLoss {
            field: "rack".to_owned(),
            times: 1,
            draws: None,
            seeds: 1..=1,
        };
        let budget = Budget::default();
        let simulator = Simulator::new((&snapshot, &[]), Platform::Tepui, &budget).unwrap();
        let racks = simulator
            .losses(&any, &Changes::default(), &settings())
            .unwrap();
        assert_eq!(racks.sets.len(), 3);
        for lose in racks.sets {
            let changes = Changes {
                lose,
                ..Changes::default()
            };
            let answer = what_if((&snapshot, &[]), &changes, &settings()).unwrap();
            assert_eq!(answer.before().runs, count);
            assert_eq!(answer.before().headroom[0].fit_more, 6 - count as i64);
            assert_eq!(answer.more_waiting(), more, "{}", answer.lost);
            assert_eq!(answer.survives, more == 0);
            assert_eq!(answer.after().machines, 4);
            if more > 0 {
                let why = &answer.after().waiting[0];
                assert_eq!((why.tasks, &why.short_on), (more, &[("cpus", 4)].into()));
                assert!(why.words().contains("cpus is short on 4 machines"));
            }
        }
    }
}

/// Two tasks of each role run on rack r2. Two machines with one cpu each are free.
fn two_roles() -> Snapshot {
    let machines = vec![
        racked("m0", "r1", 2),
        racked("m1", "r1", 1),
        racked("m2", "r1", 1),
        racked("m3", "r2", 4),
    ];
    let running = [
        tasks("a", "x", 0, 1),
        tasks("b", "y", 0, 1),
        tasks("a", "x", 3, 2),
        tasks("b", "y", 3, 2),
    ];
    snapshot(machines, &running)
}

/// Each of two roles loses a task. If the small machines are offered first, both tasks run there.
/// If the large machine is offered first, one task runs on it, and no large task fits any more.
#[test]
fn the_order_in_which_agents_are_offered_decides_what_still_fits() {
    let machines = [
        ("m0", "r1", 1),
        ("m1", "r1", 1),
        ("m2", "r1", 4),
        ("m3", "r2", 2),
    ];
    let machines = machines.map(|(name, rack, cpus)| racked(name, rack, cpus));
    let running = [tasks("a", "x", 3, 1), tasks("b", "y", 3, 1)];
    let snapshot = snapshot(machines.to_vec(), &running);
    let large = |order: &str| {
        let settings = Settings {
            policy: Policy::BestFit,
            agent_order: order.parse().unwrap(),
            shapes: vec![shape(4000, 1024)],
            ..settings()
        };
        let answer = what_if((&snapshot, &[]), &losing("r2"), &settings).unwrap();
        assert!(answer.survives);
        answer.after().headroom[0].fit_more
    };
    assert_eq!([large("bestfit"), large("worstfit")], [1, 0]);
}

#[test]
fn guarantees_and_reservations_decide_who_keeps_its_tasks() {
    let fair = what_if((&two_roles(), &[]), &losing("r2"), &settings()).unwrap();
    assert_eq!((runs(fair.after(), "a"), runs(fair.after(), "b")), (2, 2));
    for (role, other) in [("a", "b"), ("b", "a")] {
        let changes = Changes {
            quotas: vec![format!("{role}:cpus=3").parse().unwrap()],
            ..losing("r2")
        };
        let answer = what_if((&two_roles(), &[]), &changes, &settings()).unwrap();
        assert_eq!(answer.refused, Vec::<String>::new());
        let after = answer.after();
        assert_eq!((runs(after, role), runs(after, other)), (3, 1), "{role}");
        let state = after.roles.iter().find(|one| one.role == role).unwrap();
        assert_eq!(state.guarantee_met, Some(true));

        let mut reserved = two_roles();
        let mut one = Amounts::default();
        (one[Dimension::Cpu], one[Dimension::Memory]) = (1000, 1024);
        for machine in [1, 2] {
            reserved.machines[machine].reserved = [(role.into(), one)].into();
        }
        let answer = what_if((&reserved, &[]), &losing("r2"), &settings()).unwrap();
        let after = answer.after();
        assert_eq!((runs(after, role), runs(after, other)), (3, 1), "{role}");
        assert!(!answer.survives && answer.more_waiting() == 2);
    }
    // The master rejects a guarantee that is larger than the cluster.
    let changes = Changes {
        quotas: vec!["a:cpus=30".parse().unwrap()],
        ..Changes::default()
    };
    let answer = what_if((&two_roles(), &[]), &changes, &settings()).unwrap();
    assert!(!answer.survives && answer.refused.len() == 1, "{answer:?}");
}

#[test]
fn weights_decide_who_gets_how_much_of_what_is_left() {
    let mut machines: Vec<Machine> = (0..6).map(|n| racked(&format!("m{n}"), "r1", 1)).collect();
    machines.push(racked("m6", "r2", 12));
    let snapshot = snapshot(machines, &[tasks("a", "x", 6, 6), tasks("b", "y", 6, 6)]);
    for (weight, share) in [("a=1", (3, 3)), ("a=2", (4, 2)), ("b=5", (1, 5))] {
        let changes = Changes {
            weights: vec![weight.parse().unwrap()],
            ..losing("r2")
        };
        let answer = what_if((&snapshot, &[]), &changes, &settings()).unwrap();
        let after = answer.after();
        assert_eq!((runs(after, "a"), runs(after, "b")), share, "{weight}");
    }
}

/// Tasks that were waiting start on an added machine. If they wait again after another machine is
/// lost, the cluster counts as not surviving, although no more tasks wait than at the start.
#[test]
fn what_new_machines_gave_can_be_lost_again() {
    let machines = vec![racked("m0", "r1", 2), racked("m1", "r2", 2)];
    let running = [tasks("*", "web", 0, 2), tasks("*", "web", 1, 2)];
    let snapshot = snapshot(machines, &running);
    let waiting: Vec<Task> = tasks("*", "cart", 0, 2)
        .into_iter()
        .map(|r| r.task)
        .collect();
    let changes = Changes {
        add: vec!["cpus=2,mem=2048*1".parse().unwrap()],
        ..losing("r1")
    };
    let answer = what_if((&snapshot, &waiting), &changes, &settings()).unwrap();
    let waits: Vec<usize> = answer
        .stages
        .iter()
        .map(|stage| stage.state.waits)
        .collect();
    assert_eq!(waits, [2, 0, 2]);
    assert_eq!((answer.survives, answer.more_waiting()), (false, 2));
    assert_eq!(answer.hit, 2);
}

#[test]
fn applications_grow_into_what_is_free_or_added() {
    let machines = vec![racked("m0", "r1", 2), racked("m1", "r2", 2)];
    let snapshot = snapshot(
        machines,
        &[tasks("*", "web", 0, 2), tasks("*", "web", 1, 1)],
    );
    let grown = |grow: &str, add: &[&str]| {
        let changes = Changes {
            grow: vec![grow.parse().unwrap()],
            add: add.iter().map(|text| text.parse().unwrap()).collect(),
            ..Changes::default()
        };
        what_if((&snapshot, &[]), &changes, &settings()).unwrap()
    };
    assert!(grown("web+1", &[]).survives);
    let answer = grown("web*2", &[]);
    assert_eq!((answer.survives, answer.more_waiting()), (false, 2));
    assert!(grown("web*2", &["m0*1"]).survives);
    assert!(grown("web*2", &["cpus=1,mem=1024*2"]).survives);
    assert!(!grown("web*2", &["cpus=1,mem=1023*2"]).survives);
    let nobody = Changes {
        grow: vec!["shop+1".parse().unwrap()],
        ..Changes::default()
    };
    let error = what_if((&snapshot, &[]), &nobody, &settings())
        .unwrap_err()
        .to_string();
    assert!(error.contains("'shop'") && error.contains("web"), "{error}");
    let error = what_if((&snapshot, &[]), &losing("r9"), &settings()).unwrap_err();
    assert!(error.to_string().contains("r1, r2"), "{error}");
}

#[test]
fn constraints_and_single_gpus_count() {
    let machines = vec![racked("m0", "r1", 4), racked("m1", "r2", 4)];
    let running = [tasks("*", "db", 0, 1), tasks("*", "db", 1, 1)];
    let mut unique = snapshot(machines, &running);
    let constraint = "hostname:UNIQUE".parse().unwrap();
    unique.constraints = [("db".into(), vec![constraint])].into();
    let answer = what_if((&unique, &[]), &losing("r2"), &settings()).unwrap();
    let why = &answer.after().waiting[0];
    assert_eq!(why.forbidden_on, [("hostname:UNIQUE".to_owned(), 1)].into());

    // Half of each of two GPUs is free. The sum is a whole GPU, but a task with 0.6 of a GPU does
    // not fit.
    let mut machines = vec![racked("m0", "r1", 4), racked("m1", "r2", 4)];
    machines[0].capacity.gpus = 2;
    machines[1].capacity.gpus = 1;
    let share = |name: &str, machine, device: u32, gpu_milli| Running {
        task: Task {
            name: name.to_owned(),
            shape: Shape {
                gpus: 1,
                gpu_milli,
                ..shape(100, 100)
            },
            ..Task::default()
        },
        machine,
        devices: Devices(1 << device),
        pinned: false,
    };
    let held = vec![share("t0", 0, 0, 500), share("t1", 0, 1, 500)];
    for (asked, survives) in [(500, true), (600, false)] {
        let running = [held.clone(), vec![share("t2", 1, 0, asked)]];
        let snapshot = snapshot(machines.clone(), &running);
        let answer = what_if((&snapshot, &[]), &losing("r2"), &settings()).unwrap();
        assert_eq!(answer.survives, survives, "{answer:?}");
    }
}

#[test]
fn waiting_tasks_heed_closed_machines_and_limits() {
    let mut closed = racked("m1", "r2", 4);
    closed.closed = true;
    let closed = snapshot(vec![racked("m0", "r1", 4), closed], &[]);
    let mut large: Vec<Task> = tasks("*", "web", 0, 2)
        .into_iter()
        .map(|r| r.task)
        .collect();
    large
        .iter_mut()
        .for_each(|task| task.shape.cpu_milli = 4000);
    let answer = what_if((&closed, &large), &losing("r2"), &settings()).unwrap();
    let waits = |answer: &Answer| {
        answer
            .stages
            .iter()
            .map(|s| s.state.waits)
            .collect::<Vec<_>>()
    };
    assert_eq!((waits(&answer), answer.survives), (vec![1, 1], true));

    let mut limited = snapshot(vec![racked("m0", "r1", 16)], &[]);
    let limit = RoleSettings {
        limits: [(Dimension::Cpu, 4000)].into(),
        ..RoleSettings::default()
    };
    limited.roles.0.insert("web".into(), limit);
    let small: Vec<Task> = tasks("web", "x", 0, 8)
        .into_iter()
        .map(|r| r.task)
        .collect();
    let answer = what_if((&limited, &small), &Changes::default(), &settings()).unwrap();
    assert_eq!((runs(answer.before(), "web"), waits(&answer)), (4, vec![4]));
}

#[test]
fn the_same_question_has_the_same_answer() {
    let run = || what_if((&two_roles(), &[]), &losing("r2"), &settings()).unwrap();
    assert_eq!(run(), run());
}
