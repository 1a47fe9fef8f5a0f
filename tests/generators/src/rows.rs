//! Says how two lists of rows differ.

use crate::connection::Row;
use std::collections::BTreeMap;

/// A message shows so many rows of each side.
const SHOWN_MAX: usize = 3;

/// `None` if the lists are equal, including their order.
pub fn difference(expected: &[Row], found: &[Row]) -> Option<String> {
    if expected == found {
        return None;
    }
    let mut surplus = BTreeMap::<&Row, isize>::new();
    for (rows, sign) in [(expected, -1), (found, 1)] {
        rows.iter().for_each(|row| *surplus.entry(row).or_default() += sign);
    }
    let shown = |row: &Row| row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|");
    let [missing, extra] = [-1, 1].map(|sign| {
        let rows = surplus.iter().filter(|(_, count)| count.signum() == sign);
        rows.take(SHOWN_MAX).map(|(row, _)| format!(" <{}>", shown(row))).collect::<String>()
    });
    if missing.is_empty() && extra.is_empty() {
        let (expected, found) = expected.iter().zip(found).find(|(expected, found)| expected != found)?;
        return Some(format!("<{}> comes before <{}>", shown(found), shown(expected)));
    }
    Some(format!("{} rows for {} expected; missing:{missing}; extra:{extra}", found.len(), expected.len()))
}
