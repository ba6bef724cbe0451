//! Errors in the description of a cluster or of tasks.

use alloc::boxed::Box;
use alloc::string::String;
use tepui_core::placement::Dimension;
use thiserror::Error;

/// Why a master's responses do not describe a cluster.
#[derive(Debug, Error)]
pub enum ReadError {
    /// A response cannot be parsed.
    #[error("{path}, line {line}: {problem}")]
    Line {
        /// The address of the response, or the path of the file in which it was saved.
        path: String,
        /// The number of the line, counted from 1.
        line: usize,
        /// What is invalid, and what is expected.
        problem: String,
    },
    /// A response is missing or invalid, or two responses do not match.
    #[error("{0}")]
    Mismatch(String),
    /// A value is invalid.
    #[error(transparent)]
    Value(#[from] InvalidValue),
}

/// Why a single value of the input is invalid. Callers add its file and line.
#[derive(Debug, Error)]
pub enum InvalidValue {
    /// Resources or a role cannot be parsed.
    #[error(transparent)]
    Syntax(Box<dyn core::error::Error + Send + Sync>),
    /// The planner does not support the resource with this name.
    #[error("the resource '{0}' is not supported: use cpus, mem, disk, ports or gpus")]
    UnknownResource(String),
    /// An amount is too large.
    #[error("{resource} must be at most {}", .resource.shown(*.max))]
    TooLarge {
        /// The resource.
        resource: Dimension,
        /// The largest allowed amount.
        max: i64,
    },
    /// A machine has too many GPUs, or a fraction of one.
    #[error("a machine has up to {max} whole GPUs, not {}", Dimension::Gpu.shown(*.milli))]
    Gpus {
        /// The machine's GPUs, in thousandths.
        milli: i64,
        /// The largest allowed number of GPUs.
        max: usize,
    },
    /// More of a resource is reserved than the machine has.
    #[error(
        "{} {resource} are reserved, but there are only {}",
        .resource.shown(*.reserved),
        .resource.shown(*.total)
    )]
    OverReserved {
        /// The resource of which too much is reserved.
        resource: Dimension,
        /// The sum of the reservations.
        reserved: i64,
        /// The amount that the machine has.
        total: i64,
    },
    /// This string is not a price.
    #[error("'{0}' is not a price: write a number such as 1.25")]
    Price(String),
    /// The input has too many GPU models.
    #[error("cannot add the GPU model '{name}': at most {max} models are supported")]
    TooManyModels {
        /// The first model over the limit.
        name: String,
        /// The maximum number of GPU models.
        max: usize,
    },
    /// The input has too many lines, machines or tasks.
    #[error("{count} {what} are over the limit of {max}")]
    TooManyItems {
        /// How many lines, machines or tasks the input has.
        count: usize,
        /// What there are too many of, as a plural noun for the error message.
        what: String,
        /// The maximum number of such items.
        max: usize,
    },
    /// The process cannot allocate the memory for the input.
    #[error("{count} {what} need about {mib} MiB, which is over this process' memory limit")]
    OutOfMemory {
        /// How many items, such as machines or tasks, the input needs memory for.
        count: usize,
        /// The kind of the items, as a plural noun.
        what: String,
        /// The estimated memory that the items would need, in MiB.
        mib: usize,
    },
    /// A shape has a role, an application or constraints, but the command ignores these.
    #[error("'{given}': only amounts and GPU models count here: write {plain}")]
    UnsupportedRules {
        /// The task shape, written as it would be in a flag's value.
        given: String,
        /// The value to suggest instead: the given task shape without its role, application and
        /// constraints.
        plain: String,
    },
    /// A shape has other constraints than the running application with this name.
    #[error("'{0}' runs with other constraints; leave them out to keep those")]
    ConflictingConstraints(String),
}
