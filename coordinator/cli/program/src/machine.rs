//! What the machine has: memory, as far as this process may take of it (a figure for defaults, never a promise), and
//! files that it may hold open.

use nix::time::ClockId;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The smaller of the machine's memory and the limits of the control groups this process is in. `None` where the system
/// does not say.
pub fn memory_bytes() -> Option<u64> {
    if cfg!(target_os = "macos") {
        return printed_number("/usr/sbin/sysctl", &["-n", "hw.memsize"]);
    }
    memory(|path| std::fs::read_to_string(path).ok())
}

/// The memory that this process occupies. `None` where the system does not say.
pub fn resident_bytes() -> Option<u64> {
    if cfg!(target_os = "macos") {
        return printed_number("/bin/ps", &["-o", "rss=", "-p", &std::process::id().to_string()])?.checked_mul(1024);
    }
    field_bytes(&std::fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The same without the program's code. It is asked for too often to start a program, so it is known only on Linux.
pub fn anonymous_bytes() -> Option<u64> {
    field_bytes(&std::fs::read_to_string("/proc/self/status").ok()?, "RssAnon:")
}

/// The processor time that all threads of this process have used.
pub fn processor_time() -> Option<Duration> {
    ClockId::CLOCK_PROCESS_CPUTIME_ID.now().ok().map(Duration::from)
}

/// Segments, connections and what queries spill are open files. Most systems give a process few unless it asks for more.
pub fn allow_open_files() {
    if let Err(error) = rlimit::increase_nofile_limit(u64::MAX) {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}

fn memory(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let total = field_bytes(&read(Path::new("/proc/meminfo"))?, "MemTotal:")?;
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(|line| {
        // `0::/a/b` in version 2; in version 1 a line per set of controllers, `5:memory:/a/b`.
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, group) = (fields.next()?, fields.next()?);
        let (root, files) = match controllers.split(',').any(|controller| controller == "memory") {
            true => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..]),
            // Above `memory.high` a process is not killed, but throttled until it hardly runs.
            false if controllers.is_empty() => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            false => return None,
        };
        // A group is bound by its ancestors too. In a container the names may be the host's and the root our own group.
        let within = Path::new(root).join(group.trim_start_matches('/'));
        let groups = within.ancestors().take_while(|path| path.starts_with(root));
        let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
        paths.filter_map(|path| read(&path)?.trim().parse::<u64>().ok()).min()
    });
    Some(limits.fold(total, u64::min))
}

/// macOS has no `/proc`, and its system calls would need unsafe code.
fn printed_number(program: &str, arguments: &[&str]) -> Option<u64> {
    let output = Command::new(program).args(arguments).output().ok()?;
    String::from_utf8(output.stdout).ok()?.trim().parse().ok()
}

/// `MemTotal:       16307800 kB`
fn field_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory_of(files: &[(&str, &str)]) -> Option<u64> {
        memory(|path| {
            let found = files.iter().find(|(name, _)| path == Path::new(name));
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    const MEMINFO: (&str, &str) = ("/proc/meminfo", "MemFree:  1 kB\nMemTotal:       1000 kB\nMemFree: 5 kB\n");

    #[test]
    fn the_machine_says_what_it_has() {
        assert_eq!(memory_of(&[MEMINFO]), Some(1_024_000));
        assert_eq!(memory_of(&[]), None);
        assert_eq!(memory_of(&[("/proc/meminfo", "nothing")]), None);
    }

    #[test]
    fn memory_is_known_on_this_system() {
        assert!((1 << 20..memory_bytes().unwrap()).contains(&resident_bytes().unwrap()));
    }

    #[test]
    fn a_group_and_its_ancestors_limit_it() {
        let group = ("/proc/self/cgroup", "0::/a/b\n");
        let limit = |path, text| memory_of(&[MEMINFO, group, ("/sys/fs/cgroup/a/b/memory.max", "max\n"), (path, text)]);
        assert_eq!(limit("/sys/fs/cgroup/a/memory.max", "4096\n"), Some(4096));
        assert_eq!(limit("/sys/fs/cgroup/memory.max", "8192\n"), Some(8192));
        assert_eq!(limit("/sys/fs/cgroup/a/b/memory.high", "1024\n"), Some(1024));
        assert_eq!(limit("/sys/fs/memory.max", "1\n"), Some(1_024_000), "that is no group");
        assert_eq!(limit("/sys/fs/cgroup/a/memory.max", "99999999999\n"), Some(1_024_000));
        let old = ("/proc/self/cgroup", "7:cpu,cpuacct:/x\n5:memory:/x\n");
        let limit = ("/sys/fs/cgroup/memory/x/memory.limit_in_bytes", "2048\n");
        assert_eq!(memory_of(&[MEMINFO, old, limit]), Some(2048));
    }
}
