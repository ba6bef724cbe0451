//! The capacity of machines, and how much of it is free.

use super::shape::{Models, Shape, WHOLE_GPU_MILLI};
use serde::{Deserialize, Serialize};

/// The maximum number of GPUs of a machine.
pub const GPUS_MAX: usize = 16;

/// The total resources of a machine, which are all free when it runs no tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// The machine's CPUs, in thousandths of a CPU.
    pub cpu_milli: i64,
    /// The machine's memory, in MiB.
    pub memory_mib: i64,
    /// MiB of disk.
    pub disk_mib: i64,
    /// The number of ports.
    pub ports: i64,
    /// How many GPUs, at most [`GPUS_MAX`].
    pub gpus: usize,
    /// The model of the machine's GPUs: one bit, or no bit if the model is unknown.
    pub model: Models,
}

impl Capacity {
    /// The capacity of all GPUs together, in thousandths of a GPU.
    #[must_use]
    pub fn gpu_milli(&self) -> i64 {
        self.gpus as i64 * i64::from(WHOLE_GPU_MILLI)
    }
}

/// Counts the GPU tasks on a machine by kind. All tasks that use a fraction of a GPU are one kind.
/// Tasks that use whole GPUs are of the same kind if they use the same number of GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Kinds([u16; GPUS_MAX + 1]);

impl Kinds {
    fn of(shape: &Shape) -> Option<usize> {
        match shape.gpus {
            0 => None,
            1 if shape.is_share() => Some(0),
            gpus => Some(gpus as usize),
        }
    }

    /// Whether the machine runs a GPU task of the same kind as `shape`, and whether it runs one of
    /// another kind.
    #[must_use]
    pub fn like_and_unlike(&self, shape: &Shape) -> (bool, bool) {
        let own = Kinds::of(shape);
        let mut found = (false, false);
        for (kind, count) in self.0.iter().enumerate() {
            if *count > 0 && own == Some(kind) {
                found.0 = true;
            } else if *count > 0 {
                found.1 = true;
            }
        }
        found
    }
}

/// The amount of each resource that is still free on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Free {
    /// The free CPU capacity, in thousandths of a CPU.
    pub cpu_milli: i64,
    /// MiB of memory.
    pub memory_mib: i64,
    /// The free disk space, in MiB.
    pub disk_mib: i64,
    /// The number of free ports.
    pub ports: i64,
    /// The total free capacity of all GPUs, in thousandths of a GPU.
    pub gpu_milli: i64,
    /// The model of the machine's GPUs.
    pub model: Models,
    devices: [i32; GPUS_MAX],
    count: u8,
    /// The number of GPU tasks of each kind that run on the machine.
    pub kinds: Kinds,
}

/// The GPUs of a machine that a task uses: bit 0 stands for the first GPU, and so on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Devices(pub u32);

impl Free {
    /// A machine of this capacity without tasks.
    #[must_use]
    pub fn all_of(capacity: &Capacity) -> Free {
        assert!(capacity.gpus <= GPUS_MAX, "inputs are checked");
        let mut devices = [0; GPUS_MAX];
        devices[..capacity.gpus].fill(WHOLE_GPU_MILLI);
        Free {
            cpu_milli: capacity.cpu_milli,
            memory_mib: capacity.memory_mib,
            disk_mib: capacity.disk_mib,
            ports: capacity.ports,
            gpu_milli: capacity.gpu_milli(),
            model: capacity.model,
            devices,
            count: capacity.gpus as u8,
            kinds: Kinds::default(),
        }
    }

    /// The free capacity of each GPU, in thousandths.
    #[must_use]
    pub fn devices(&self) -> &[i32] {
        &self.devices[..usize::from(self.count)]
    }

    /// Whether a task fits.
    #[must_use]
    #[inline]
    pub fn fits(&self, shape: &Shape) -> bool {
        self.memory_mib >= shape.memory_mib
            && self.disk_mib >= shape.disk_mib
            && self.ports >= shape.ports
            && self.runs(shape)
    }

    /// Whether a task fits when only its cpus and GPUs are considered. The fragmentation measure
    /// uses this test.
    #[must_use]
    #[inline]
    pub fn runs(&self, shape: &Shape) -> bool {
        if self.cpu_milli < shape.cpu_milli {
            return false;
        }
        if shape.gpus == 0 {
            return true;
        }
        if !shape.models.allow(self.model) {
            return false;
        }
        let enough = |free: &&i32| **free >= shape.gpu_milli;
        self.devices().iter().filter(enough).count() >= shape.gpus as usize
    }

    /// The GPUs that a task receives unless the policy chooses others. A task that needs whole GPUs
    /// receives the first free ones. A task that needs a part of a GPU receives it from the GPU
    /// with the least free capacity that is enough.
    #[must_use]
    pub fn usual_devices(&self, shape: &Shape) -> Devices {
        if shape.gpus == 0 {
            return Devices::default();
        }
        let fitting = self
            .devices()
            .iter()
            .enumerate()
            .filter(|(_, free)| **free >= shape.gpu_milli);
        if shape.is_share() {
            let tightest = fitting.min_by_key(|(index, free)| (**free, *index));
            return tightest.map_or(Devices::default(), |(index, _)| Devices(1 << index));
        }
        let taken = fitting.take(shape.gpus as usize);
        Devices(taken.fold(0, |bits, (index, _)| bits | 1 << index))
    }

    /// Subtracts what a task uses.
    pub fn take(&mut self, shape: &Shape, devices: Devices) {
        assert_eq!(
            devices.0.count_ones(),
            shape.gpus,
            "as many GPUs as asked for"
        );
        self.change(shape, devices, 1);
        if let Some(kind) = Kinds::of(shape) {
            self.kinds.0[kind] += 1;
        }
    }

    /// Adds the resources of a task that has exited back to the machine's free resources.
    pub fn give_back(&mut self, shape: &Shape, devices: Devices) {
        self.change(shape, devices, -1);
        if let Some(kind) = Kinds::of(shape) {
            self.kinds.0[kind] -= 1;
        }
    }

    fn change(&mut self, shape: &Shape, devices: Devices, sign: i64) {
        self.cpu_milli -= sign * shape.cpu_milli;
        self.memory_mib -= sign * shape.memory_mib;
        self.disk_mib -= sign * shape.disk_mib;
        self.ports -= sign * shape.ports;
        self.gpu_milli -= sign * shape.gpu_milli_total();
        let mut bits = devices.0;
        while bits != 0 {
            let device = &mut self.devices[bits.trailing_zeros() as usize];
            *device -= sign as i32 * shape.gpu_milli;
            assert!(
                (0..=WHOLE_GPU_MILLI).contains(device),
                "no GPU is used twice"
            );
            bits &= bits - 1;
        }
        let least = self
            .cpu_milli
            .min(self.memory_mib)
            .min(self.disk_mib)
            .min(self.ports);
        assert!(least >= 0, "nothing is used twice");
    }
}
