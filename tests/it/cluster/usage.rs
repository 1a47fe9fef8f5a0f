//! What the processes of a cluster use of the machine.

use super::{Cluster, Process};
use std::time::Duration;

impl Cluster {
    /// What all processes together have computed so far.
    pub fn processor_time(&self) -> Duration {
        self.coordinators.iter().chain(&self.nodes).flatten().map(Process::processor_time).sum()
    }

    /// As [`Process::low_priority_time`], of the coordinators and of the nodes.
    pub fn low_priority_times(&self, name: &str) -> [Duration; 2] {
        [&self.coordinators, &self.nodes]
            .map(|processes| processes.iter().flatten().map(|process| process.low_priority_time(name)).sum())
    }

    /// As [`Process::wake_ups`], of all processes together.
    pub fn wake_ups(&self, name: &str) -> u64 {
        self.coordinators.iter().chain(&self.nodes).flatten().map(|process| process.wake_ups(name)).sum()
    }

    /// What all processes together have now.
    pub fn memory_mib(&self) -> u64 {
        self.coordinators.iter().chain(&self.nodes).flatten().map(Process::memory_mib).sum()
    }

    /// Of all processes together.
    pub fn open_files(&self) -> u64 {
        self.coordinators.iter().chain(&self.nodes).flatten().map(Process::open_files).sum()
    }

    /// Of the logs of all members.
    pub fn log_bytes(&self) -> u64 {
        let bytes = |member| {
            let files = std::fs::read_dir(self.data_dir(member).join("log")).into_iter().flatten().flatten();
            // One that goes meanwhile counts no more.
            files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>()
        };
        self.members().into_iter().map(bytes).sum()
    }

    /// The most that any of the processes ever had.
    pub fn peak_memory_mib(&self) -> u64 {
        self.coordinators.iter().chain(&self.nodes).flatten().map(Process::peak_memory_mib).max().unwrap_or(0)
    }
}
