//! Bytes a second of each vector kernel and of its scalar twin, next to the memory bandwidth of one core.
//!
//! A kernel gets a page of values at a time, as in a scan: once the same page again and again, which stays in the processor's cache,
//! and once the pages of a buffer that is much larger than that. Bytes are those of the unpacked values.

use kernels::Kernels;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::hint::black_box;
use std::time::Instant;

const PAGE_VALUES: usize = 8192;
const BUFFER_BYTES: usize = 256 << 20;
/// A figure is the best of this many parts of the buffer, so that other processes hardly disturb it.
const PARTS_COUNT: usize = 16;

pub fn run() {
    let (name, _) = Kernels::available().pop().expect("every processor has an instruction set");
    println!("| GB/s on one core | scalar, cached | {name}, cached | scalar, from memory | {name}, from memory |");
    println!("|---|---:|---:|---:|---:|");
    let mut rng = StdRng::seed_from_u64(42);
    let mask = (0..PAGE_VALUES / 64).map(|_| rng.random()).collect::<Vec<u64>>();
    let (mut narrow, mut wide) = (vec![0u32; PAGE_VALUES], vec![0i64; PAGE_VALUES]);

    let mut longs = Pages::new(PAGE_VALUES, || rng.random_range(0..100_000i64));
    longs.measure("bandwidth: memcpy of a page", |_, page| black_box(&mut wide).copy_from_slice(page));
    longs.measure("compare bigint", |kernels, page| kernels.between_i64(page, 100, 50_000));
    longs.measure("min and max of bigint", |kernels, page| kernels.bounds_i64(page));
    longs.measure("decimals to floats", |kernels, page| kernels.unscale(page, 100.0));
    drop(longs);

    let mut floats = Pages::new(PAGE_VALUES, || f64::from(rng.random_range(1..100_000)) / 100.0);
    floats.measure("floats to decimals", |kernels, page| assert!(kernels.scale(page, 100.0, &mut wide)));
    floats.measure("compare floats", |kernels, page| kernels.between_f64(page, 1.0, 500.0));
    floats.measure("sum of floats", |kernels, page| kernels.sum_f64(page));
    floats.measure("min and max of floats", |kernels, page| kernels.bounds_f64(page));
    floats.measure("round floats", |kernels, page| kernels.floor(page));
    drop(floats);

    let mut integers = Pages::new(PAGE_VALUES, || rng.random::<i32>());
    integers.measure("compare integer", |kernels, page| kernels.between_i32(page, 0, 1 << 30));
    integers.measure("sum of integer", |kernels, page| kernels.sum_i32(page));
    drop(integers);

    let mut codes = Pages::new(PAGE_VALUES, || rng.random_range(0..50u32));
    codes.measure("compare dictionary codes", |kernels, page| kernels.among(page, mask[0]));
    codes.measure("filter half of 32-bit values", |kernels, page| kernels.filter_u32(page, &mask));
    drop(codes);

    let mut keys = Pages::new(PAGE_VALUES, || rng.random::<u64>());
    keys.measure("filter half of 64-bit values", |kernels, page| kernels.filter_u64(page, &mask));
    keys.measure("hash 64-bit keys", |kernels, page| kernels.hashes(page, &mut narrow));
    drop(keys);

    let mut bytes = Pages::new(PAGE_VALUES * 13 / 8 + 32, || rng.random::<u8>());
    bytes.measure("find the field ends of COPY", |kernels, page| kernels.find_bytes(page, *b",\n\r\""));
    bytes.counted_bytes = size_of_val(&narrow[..]);
    bytes.measure("unpack 13-bit codes", |kernels, page| kernels.unpack(page, 13, &mut narrow));
    bytes.counted_bytes = size_of_val(&wide[..]);
    bytes.measure("decode 13-bit differences", |kernels, page| kernels.unpack_sums(page, 13, -7, 0, &mut wide));
}

struct Pages<T> {
    values: Vec<T>,
    page_length: usize,
    /// What one page counts for.
    counted_bytes: usize,
}

impl<T: Copy> Pages<T> {
    fn new(page_length: usize, value: impl FnMut() -> T) -> Pages<T> {
        let page = std::iter::repeat_with(value).take(page_length).collect::<Vec<_>>();
        let counted_bytes = size_of_val(&page[..]);
        Pages { values: page.repeat(BUFFER_BYTES / counted_bytes), page_length, counted_bytes }
    }

    /// Prints a row of the table.
    fn measure<R>(&mut self, name: &str, mut kernel: impl FnMut(Kernels, &mut [T]) -> R) {
        let part_pages = self.values.len() / self.page_length / PARTS_COUNT;
        print!("| {name} |");
        for stride in [0, self.page_length] {
            for kernels in [Kernels::SCALAR, Kernels::best()] {
                let rates = (0..PARTS_COUNT).map(|part| {
                    let started = Instant::now();
                    for page in part * part_pages..(part + 1) * part_pages {
                        black_box(kernel(kernels, black_box(&mut self.values[page * stride..][..self.page_length])));
                    }
                    (part_pages * self.counted_bytes) as f64 / started.elapsed().as_secs_f64() / 1e9
                });
                print!(" {:.1} |", rates.fold(0.0, f64::max));
            }
        }
        println!();
    }
}
