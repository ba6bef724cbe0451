//! Resources and names in words, for people: memory and disk in GiB where that is exact enough.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use tepui_core::placement::{Amounts, Dimension, Shape};

/// From this many MiB on, an amount is written in GiB.
const GIB: i64 = 1024;

/// Sizes of at least this many MiB are always written in GiB. They are rounded to a tenth of a GiB,
/// unless they are a multiple of 128 MiB.
const ROUNDED_FROM: i64 = 10 * GIB;

/// The maximum number of names that are listed in one sentence.
const NAMED_MAX: usize = 4;

/// Formats an amount of memory or disk space, given in MiB, as text such as `64 GiB`, `1.5 GiB` or
/// `500 MiB`.
#[must_use]
pub fn size_in_words(mib: i64) -> String {
    if mib < GIB || mib < ROUNDED_FROM && mib % 128 != 0 {
        return format!("{mib} MiB");
    }
    let gib = mib as f64 / GIB as f64;
    match mib % 128 {
        0 => format!("{gib} GiB"),
        _ => format!("{} GiB", libm::round(10.0 * gib) / 10.0),
    }
}

/// An amount without the name of its resource: `4`, `64 GiB`.
#[must_use]
pub fn amount_alone(resource: Dimension, amount: i64) -> String {
    match resource {
        Dimension::Memory | Dimension::Disk => size_in_words(amount),
        _ => resource.shown(amount).to_string(),
    }
}

/// An amount with the name of its resource: `4 cpus`, `64 GiB of memory`.
#[must_use]
pub fn amount_in_words(resource: Dimension, amount: i64) -> String {
    let alone = amount_alone(resource, amount);
    let is_one = alone == "1";
    let name = match resource {
        Dimension::Cpu if is_one => "cpu",
        Dimension::Cpu => "cpus",
        Dimension::Memory => "of memory",
        Dimension::Disk => "of disk",
        Dimension::Ports if is_one => "port",
        Dimension::Ports => "ports",
        Dimension::Gpu if is_one => "GPU",
        Dimension::Gpu => "GPUs",
    };
    format!("{alone} {name}")
}

/// What a task asks for: `8 cpus, 64 GiB, 100 GiB of disk, 1 GPU`.
#[must_use]
pub fn shape_in_words(shape: &Shape) -> String {
    let asked = Amounts::of_shape(shape);
    let mut words = vec![
        amount_in_words(Dimension::Cpu, shape.cpu_milli),
        size_in_words(shape.memory_mib),
    ];
    let others = [Dimension::Disk, Dimension::Ports].into_iter();
    let others = others.filter(|resource| asked[*resource] > 0);
    words.extend(others.map(|resource| amount_in_words(resource, asked[resource])));
    if shape.is_share() {
        words.push(format!("{} milli of a GPU", shape.gpu_milli));
    } else if shape.gpus > 0 {
        words.push(amount_in_words(Dimension::Gpu, asked[Dimension::Gpu]));
    }
    words.join(", ")
}

/// Formats a list of names for a message: the first few, followed by the number of those left out.
#[must_use]
pub fn some_of(names: &[&str]) -> String {
    let shown = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_in_gib_where_that_says_the_same() {
        let sizes = [0, 500, 1024, 1500, 1536, 65_536, 100_000];
        let words = [
            "0 MiB", "500 MiB", "1 GiB", "1500 MiB", "1.5 GiB", "64 GiB", "97.7 GiB",
        ];
        assert_eq!(sizes.map(size_in_words), words);
        let shape = Shape {
            cpu_milli: 1_000,
            memory_mib: 4_096,
            disk_mib: 102_400,
            gpus: 2,
            gpu_milli: 1_000,
            ..Shape::default()
        };
        let words = "1 cpu, 4 GiB, 100 GiB of disk, 2 GPUs";
        assert_eq!(shape_in_words(&shape), words);
    }
}
