//! Solves small linear programs with the simplex method on a dense table (Dantzig 1947; Bland's
//! rule against cycles).

/// Values up to this count as zero, because of rounding errors.
const EPSILON: f64 = 1e-9;

/// The maximum number of steps of the solver. If it stops at this limit, its solution meets all
/// constraints, but may not be optimal.
const STEPS_MAX: usize = 2000;

/// After this many steps, Bland's rule chooses the columns: it is slower, but cannot cycle.
const GREEDY_STEPS: usize = 1000;

/// The solution of a linear program.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Solved {
    /// The value of each variable at the maximum.
    pub(super) variables: Vec<f64>,
    /// The price of each constraint: the variables of the dual program.
    pub(super) prices: Vec<f64>,
}

/// Maximises the sum of `gain` times variables. No variable is negative, and for each constraint,
/// the sum of factors times variables is at most its limit. Limits must not be negative. Returns
/// `None` if there is no maximum.
pub(super) fn maximise(gain: &[f64], constraints: &[(Vec<f64>, f64)]) -> Option<Solved> {
    let columns = gain.len();
    let rows = constraints.len();
    // Variables are numbered: first those of `gain`, then one slack variable per constraint. In the
    // table, each basic variable has a row, and each other variable has a column. The last column
    // holds the limits, and the last row holds the objective.
    let goal = gain.iter().map(|gain| -gain).chain([0.0]).collect();
    let mut table: Vec<Vec<f64>> = constraints
        .iter()
        .map(|(factors, limit)| [&factors[..], &[*limit]].concat())
        .chain([goal])
        .collect();
    let mut others: Vec<usize> = (0..columns).collect();
    let mut basis: Vec<usize> = (columns..columns + rows).collect();
    for step in 0..STEPS_MAX {
        let goal = &table[rows];
        let gaining = (0..columns).filter(|column| goal[*column] < -EPSILON);
        let greed = if step < GREEDY_STEPS { 1.0 } else { 0.0 };
        let Some(entering) = gaining.min_by(|left, right| {
            let by_gain = (greed * goal[*left]).total_cmp(&(greed * goal[*right]));
            by_gain.then(others[*left].cmp(&others[*right]))
        }) else {
            break;
        };
        let leaving = leaving(&table[..rows], &basis, entering)?;
        pivot(&mut table, leaving, entering);
        std::mem::swap(&mut basis[leaving], &mut others[entering]);
    }
    let mut variables = vec![0.0; columns + rows];
    let mut prices = vec![0.0; columns + rows];
    (0..rows).for_each(|row| variables[basis[row]] = table[row][columns].max(0.0));
    (0..columns).for_each(|column| prices[others[column]] = table[rows][column].max(0.0));
    variables.truncate(columns);
    let prices = prices.split_off(columns);
    Some(Solved { variables, prices })
}

fn leaving(table: &[Vec<f64>], basis: &[usize], entering: usize) -> Option<usize> {
    let mut best: Option<(f64, usize)> = None;
    for (row, line) in table.iter().enumerate() {
        if line[entering] <= EPSILON {
            continue;
        }
        let ratio = line[line.len() - 1] / line[entering];
        let better = best.is_none_or(|(least, other)| {
            ratio < least - EPSILON || ratio <= least + EPSILON && basis[row] < basis[other]
        });
        if better {
            best = Some((ratio, row));
        }
    }
    best.map(|(_, row)| row)
}

fn pivot(table: &mut [Vec<f64>], row: usize, column: usize) {
    let mut line = std::mem::take(&mut table[row]);
    let by = std::mem::replace(&mut line[column], 1.0);
    line.iter_mut().for_each(|value| *value /= by);
    for other in table.iter_mut() {
        if let Some(factor) = other.get_mut(column).map(std::mem::take)
            && factor != 0.0
        {
            (other.iter_mut().zip(&line)).for_each(|(value, used)| *value -= factor * used);
        }
    }
    table[row] = line;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_textbook_program_is_solved() {
        // The textbook example from Hillier and Lieberman: maximise 3x + 5y, with x <= 4, 2y <= 12
        // and 3x + 2y <= 18.
        let constraints = [
            (vec![1.0, 0.0], 4.0),
            (vec![0.0, 2.0], 12.0),
            (vec![3.0, 2.0], 18.0),
        ];
        let solved = maximise(&[3.0, 5.0], &constraints).unwrap();
        let near = |found: &[f64], wanted: &[f64]| {
            found
                .iter()
                .zip(wanted)
                .all(|(found, wanted)| (found - wanted).abs() < 1e-6)
        };
        assert!(near(&solved.variables, &[2.0, 6.0]), "{solved:?}");
        assert!(near(&solved.prices, &[0.0, 1.5, 1.0]), "{solved:?}");
        assert_eq!(maximise(&[1.0, 0.0], &[(vec![-1.0, 1.0], 1.0)]), None);
    }
}
