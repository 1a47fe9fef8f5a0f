//! Shrinks a failing list by leaving out parts of it, as in Zeller's delta debugging.

/// Leaves out halves, quarters and at last single items for as long as the rest `fails`. It works from the end, because later
/// statements depend on earlier ones.
pub fn shortened<T: Clone>(mut items: Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut width = items.len();
    loop {
        width = width.min(items.len()).div_ceil(2);
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(width);
            let rest = [&items[..start], &items[end..]].concat();
            if fails(&rest) {
                items = rest;
            }
            end = start;
        }
        if width <= 1 {
            return items;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::shortened;

    #[test]
    fn only_what_the_failure_needs_is_left() {
        for needed in [vec![], vec![0], vec![3, 4, 57, 99]] {
            assert_eq!(shortened((0..100).collect(), |rest| needed.iter().all(|item| rest.contains(item))), needed);
        }
    }
}
