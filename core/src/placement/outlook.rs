//! Computes which resources of a live cluster are idle, and how much of them tasks of typical sizes
//! can use.

use super::amounts::Amounts;
use super::classes::Class;
use super::free::Free;
use super::headroom::on_machine;
use super::measure::Measure;
use super::mix::Mix;
use super::shape::Shape;
use alloc::vec::Vec;

/// The headroom is reported for this many of the most frequent task shapes.
pub const SHAPES_MAX: usize = 10;

/// For tasks of one shape, how many more fit into the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// The resources that each of these tasks requires.
    pub shape: Shape,
    /// The number of running tasks with this shape.
    pub tasks: i64,
    /// How many more tasks of this shape fit.
    pub fits: i64,
}

/// The cluster's idle resources, and how useful they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// All idle resources.
    pub idle: Amounts,
    /// The idle resources of the machines that cannot fit another task of any of the most frequent
    /// shapes.
    pub stranded: Amounts,
    /// The idle GPU capacity that a typical task cannot use, summed over all typical tasks, in
    /// thousandths of a GPU. Divide by [`Outlook::tasks`] for the mean.
    pub fragments: i64,
    /// The number of typical tasks over which `fragments` is summed.
    pub tasks: i64,
    /// How many more tasks fit, for each of the most frequent shapes. At most [`SHAPES_MAX`].
    pub rooms: Vec<Room>,
}

impl Outlook {
    /// Computes the outlook for machines with these free resources, if future tasks are like those
    /// of `mix`. Fragmentation is measured with at most `classes_max` classes of tasks.
    #[must_use]
    pub fn of(machines: &[Free], mix: &Mix, classes_max: usize) -> Outlook {
        let classes: Vec<Class> = mix.classes(classes_max);
        let measure = Measure::new(&classes, machines.iter().map(|free| free.model));
        let rooms = mix.commonest(SHAPES_MAX).into_iter();
        let mut outlook = Outlook {
            tasks: measure.count,
            rooms: rooms
                .map(|(shape, tasks)| Room {
                    shape,
                    tasks,
                    fits: 0,
                })
                .collect(),
            ..Outlook::default()
        };
        for free in machines {
            outlook.idle += Amounts::of_free(free);
            outlook.fragments += measure.of(free);
            let mut stranded = !outlook.rooms.is_empty();
            for room in &mut outlook.rooms {
                let (fits, _) = on_machine(free, &room.shape);
                // Use a saturating sum, because a shape that requests no resources fits `i64::MAX`
                // times on each machine.
                room.fits = room.fits.saturating_add(fits);
                stranded &= fits == 0;
            }
            if stranded {
                outlook.stranded += Amounts::of_free(free);
            }
        }
        outlook
    }

    /// How much of the cluster's idle GPU capacity a task cannot use, in thousandths of a GPU. This
    /// is the mean over all tasks.
    #[must_use]
    pub fn fragment_milli(&self) -> f64 {
        if self.tasks == 0 {
            return 0.0;
        }
        self.fragments as f64 / self.tasks as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::Capacity;

    #[test]
    fn what_fits_nowhere_is_stranded() {
        let machine = |text: &str| Free::all_of(&Capacity::of(&text.parse().unwrap()));
        let machines = [
            machine("cpus:2;mem:960;gpus:1"),
            machine("cpus:1;mem:1024;disk:7;ports:[1-2];gpus:2"),
        ];
        let mut mix = Mix::default();
        let nobody = Outlook::of(&machines, &mix, 9);
        assert_eq!(nobody.stranded, Amounts::default());
        assert_eq!(
            (nobody.idle.gpu_milli, nobody.fragment_milli()),
            (3_000, 0.0)
        );
        mix.add(Shape::of(&"cpus:2;mem:64;gpus:1".parse().unwrap()));
        let outlook = Outlook::of(&machines, &mix, 9);
        assert_eq!(outlook.fragment_milli(), 2_000.0);
        let stranded = Amounts {
            cpu_milli: 1_000,
            memory_mib: 1_024,
            disk_mib: 7,
            ports: 2,
            gpu_milli: 2_000,
        };
        assert_eq!(outlook.stranded, stranded);
        assert_eq!((outlook.rooms[0].fits, outlook.rooms[0].tasks), (1, 1));
        mix.add(Shape::of(&"cpus:0.5".parse().unwrap()));
        let outlook = Outlook::of(&machines, &mix, 9);
        assert_eq!(outlook.stranded, Amounts::default());
        // The task without GPUs cannot use any of the 3 free GPUs, and the other task cannot use 2
        // of them. The mean is 2.5 GPUs.
        assert_eq!(outlook.fragment_milli(), 2_500.0);
    }
}
