//! Reads the order in which tasks arrive, and the order in which machines with equal scores are
//! chosen.

use super::text::read_text;
use crate::PlanError;
use crate::cluster::{Order, Workload};
use serde::Deserialize;
use std::path::Path;

#[derive(Deserialize)]
struct OrderFile {
    arrivals: Vec<usize>,
    nodes: Option<Vec<usize>>,
}

/// Reads a file that gives the order in which the workload's tasks arrive, and optionally the order
/// of its machines.
///
/// # Errors
/// If the file is invalid, or belongs to another workload.
pub fn read_order(path: &Path, workload: &Workload) -> Result<Order, PlanError> {
    let file = read_order_file(path)?;
    let order = Order {
        arrivals: file.arrivals,
        machines: file
            .nodes
            .unwrap_or_else(|| (0..workload.machines.len()).collect()),
    };
    order.check(workload)?;
    Ok(order)
}

/// Reads only the order in which tasks arrive. Among machines with equal scores, the first one by
/// name is chosen.
///
/// # Errors
/// If the file is invalid, or belongs to another workload.
pub fn read_arrivals(path: &Path, workload: &Workload) -> Result<Order, PlanError> {
    let order = Order {
        arrivals: read_order_file(path)?.arrivals,
        ..Order::by_name(workload)
    };
    order.check(workload)?;
    Ok(order)
}

fn read_order_file(path: &Path) -> Result<OrderFile, PlanError> {
    let text = read_text(path)?;
    serde_json::from_str(&text).map_err(|error| PlanError::Line {
        path: path.display().to_string(),
        line: error.line(),
        problem: error.to_string(),
    })
}
