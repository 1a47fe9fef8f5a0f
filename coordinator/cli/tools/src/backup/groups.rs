//! A small file costs a round trip or an fsync rather than its bytes, so several are handled at once.

/// How many files, or chunks, are handled at once.
pub const COUNT_MAX: usize = 16;
/// Of each of them. A larger one goes alone.
pub const SMALL_BYTES_MAX: u64 = 1 << 20;
/// The same two limits for larger chunks that nodes take side by side. They all need room in `TMPDIR`.
const MEDIUM_COUNT_MAX: usize = 4;
const MEDIUM_BYTES_MAX: u64 = 128 << 20;

/// Splits the items into runs that may be handled at once.
pub fn of<T>(items: &[T], bytes: impl Fn(&T) -> u64) -> Vec<&[T]> {
    let runs = items.chunk_by(|one, next| bytes(one).max(bytes(next)) <= SMALL_BYTES_MAX);
    runs.flat_map(|run| run.chunks(COUNT_MAX)).collect()
}

/// As `of`, but a few items of medium size go together too.
pub fn side_by_side<T>(items: &[T], bytes: impl Fn(&T) -> u64) -> Vec<&[T]> {
    let count_max = |item: &T| match bytes(item) {
        size if size <= SMALL_BYTES_MAX => COUNT_MAX,
        size if size <= MEDIUM_BYTES_MAX => MEDIUM_COUNT_MAX,
        _ => 1,
    };
    let runs = items.chunk_by(|one, next| count_max(one) == count_max(next));
    runs.flat_map(|run| run.chunks(count_max(&run[0]))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_item_goes_alone() {
        let sizes = [&[1; COUNT_MAX + 2][..], &[u64::MAX, SMALL_BYTES_MAX + 1, 0, 0]].concat();
        let counts = of(&sizes, |bytes| *bytes).iter().map(|group| group.len()).collect::<Vec<_>>();
        assert_eq!(counts, [COUNT_MAX, 2, 1, 1, 2]);
    }
}
