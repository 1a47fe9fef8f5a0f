//! How much memory a process may take, and how much of the disk when that is used up: the budget, and the flags that take their
//! defaults from it. Caches and buffers ask `proto::budget` for their shares.

use crate::{allocator, machine};
use anyhow::{Context, bail, ensure};
use proto::budget;
use proto::test_mode::Threshold;
use std::path::Path;
use storage::StoreOptions;

pub const SPILL_MIB: u64 = 8192;

/// The program's own code and an idle process take a good part of this.
const BUDGET_BYTES_MIN: usize = 256 << 20;
const HAS_SMALL_WINDOWS: Threshold<bool> = Threshold { usual: false, in_tests: true };
/// More memory is of more use as the operating system's cache of segments.
const DEFAULT_BUDGET_BYTES_MAX: usize = 8 << 30;
/// A restart replays what write memory held, so more would mostly make that slower.
const DEFAULT_WRITE_BYTES_MAX: usize = 1 << 30;
/// About so much of the program's code is resident.
const CODE_BYTES: usize = 100 << 20;

#[derive(clap::Args)]
pub struct Budget {
    /// Memory for the whole process, such as 4GiB; at least 256MiB. All other limits of memory follow from it [default: three
    /// quarters of the machine's memory, at most 8GiB]
    #[arg(long, env = "SERIATIM_MEMORY", value_name = "SIZE", value_parser = budget_bytes)]
    memory: Option<usize>,
}

impl Budget {
    /// It comes before everything that takes a share, and may start the program again. `config` is the file of `--config`.
    pub fn apply(&self, config: Option<&Path>, queries: Option<&QueryMemory>, writes: Option<&WriteMemory>) {
        allocator::fit_to(self.bytes(), config);
        budget::set(self.bytes());
        // Flags that raise a share add to the budget. A process may have two pools for queries.
        let raised_bytes = 2 * queries.map_or(0, QueryMemory::bytes).saturating_sub(default_query_memory_bytes())
            + writes.map_or(0, WriteMemory::bytes).saturating_sub(default_write_memory_bytes());
        // The rest of the extra quarter is for what grows without asking.
        let margin_bytes = (self.bytes() / 4).saturating_sub(CODE_BYTES) / 3;
        let bytes = self.bytes().saturating_add(raised_bytes + margin_bytes);
        budget::Limit { bytes, resident_bytes: || machine::anonymous_bytes().unwrap_or(0) as usize }.set();
    }

    pub fn bytes(&self) -> usize {
        self.memory.unwrap_or_else(|| default_budget_bytes(machine::memory_bytes()))
    }
}

#[derive(clap::Args)]
pub struct QueryMemory {
    /// Memory for sorts, joins, aggregates and unread results of all queries of this process, in MiB; the nodes of `embedded`
    /// and `server` have as much again [default: a quarter of --memory]
    #[arg(long, env = "SERIATIM_QUERY_MEMORY_MIB", value_name = "MIB")]
    query_memory_mib: Option<usize>,

    /// What these queries may put into the data directory's folder `spill` when that memory is used up, in MiB; 0: nothing,
    /// they fail
    #[arg(long, default_value_t = SPILL_MIB, env = "SERIATIM_SPILL_MIB", value_name = "MIB")]
    spill_mib: u64,
}

impl QueryMemory {
    pub fn bytes(&self) -> usize {
        match self.query_memory_mib {
            Some(mib) => mib << 20,
            None => default_query_memory_bytes(),
        }
    }

    pub fn spill_bytes_max(&self) -> u64 {
        self.spill_mib << 20
    }
}

#[derive(clap::Args)]
pub struct WriteMemory {
    /// Memory for rows that are not in segment files yet, those of open transactions included, in MiB; `embedded` shares
    /// it among its nodes [default: a quarter of --memory, at most 1024]
    #[arg(long, env = "SERIATIM_WRITE_MEMORY_MIB", value_name = "MIB", value_parser = clap::value_parser!(u32).range(16..=1 << 20))]
    write_memory_mib: Option<u32>,
}

impl WriteMemory {
    pub fn bytes(&self) -> usize {
        match self.write_memory_mib {
            Some(mib) => (mib as usize) << 20,
            None => default_write_memory_bytes(),
        }
    }
}

pub fn default_query_memory_bytes() -> usize {
    budget::share(4, 0..=usize::MAX)
}

pub fn default_write_memory_bytes() -> usize {
    budget::share(4, 0..=DEFAULT_WRITE_BYTES_MAX)
}

/// For each of the `stores_count` stores of this process, which share `write_bytes`.
pub fn store_options(write_bytes: usize, stores_count: usize) -> StoreOptions {
    let largest = StoreOptions::default();
    let share = |bytes_max: usize| budget::share(32 * stores_count, 0..=bytes_max);
    // In a large budget, write memory does not take all of its quarter.
    let spare_bytes = budget::share(4, 0..=usize::MAX).saturating_sub(write_bytes.max(DEFAULT_WRITE_BYTES_MAX));
    StoreOptions {
        delta_bytes_max: write_bytes / stores_count,
        // A seal or a compaction holds up to three times the segment that it writes.
        segment_bytes_max: share(largest.segment_bytes_max),
        // Memory is freed only when a seal ends, so it should not have many segments to write.
        seal_bytes: largest.seal_bytes.min(2 * share(largest.segment_bytes_max)),
        has_small_windows: HAS_SMALL_WINDOWS.get(),
        cache_bytes: 3 * share(largest.cache_bytes / 3) + spare_bytes / stores_count,
        borrowed_bytes_max: budget::share(2 * stores_count, 0..=usize::MAX),
        sealed_keys_bytes_max: budget::share(128 * stores_count, 0..=largest.sealed_keys_bytes_max),
        // A start reads one file of the log at a time.
        log_segment_bytes_max: share(largest.log_segment_bytes_max as usize) as u64,
        ..largest
    }
}

/// Resident memory may exceed the budget by a quarter, which must still fit into the machine.
fn default_budget_bytes(machine_bytes: Option<u64>) -> usize {
    let bytes = machine_bytes.map_or(DEFAULT_BUDGET_BYTES_MAX, |bytes| (bytes / 4 * 3) as usize);
    bytes.clamp(BUDGET_BYTES_MIN, DEFAULT_BUDGET_BYTES_MAX)
}

/// All units are powers of 1,024, as in PostgreSQL and systemd.
fn budget_bytes(text: &str) -> anyhow::Result<usize> {
    const FORM: &str = "write a whole number and a unit, such as 512MiB or 4GiB";
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).context(FORM)?);
    let unit_bytes: usize = match unit.trim().to_ascii_lowercase().as_str() {
        "m" | "mb" | "mi" | "mib" => 1 << 20,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        _ => bail!(FORM),
    };
    let bytes = number.parse::<usize>().context(FORM)?.checked_mul(unit_bytes).context("it is too large")?;
    ensure!(bytes >= BUDGET_BYTES_MIN, "a process needs at least {}MiB", BUDGET_BYTES_MIN >> 20);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_budget_is_a_part_of_the_machine_within_bounds() {
        let machines = [None, Some(128 << 20), Some(4 << 30), Some(1 << 40)];
        assert_eq!(machines.map(default_budget_bytes), [8 << 30, BUDGET_BYTES_MIN, 3 << 30, 8 << 30]);
    }

    #[test]
    fn a_budget_has_a_unit_and_a_minimum() {
        for text in ["1GiB", "1 GB", "1g", "1024Mi"] {
            assert_eq!(budget_bytes(text).unwrap(), 1 << 30, "{text}");
        }
        for text in ["", "1024", "GiB", "1.5GiB", "-1GiB", "100MiB", "99999999999999GiB"] {
            assert!(budget_bytes(text).is_err(), "{text}");
        }
    }
}
