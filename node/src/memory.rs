//! How much memory this process can use, page cache included.

use std::path::Path;

/// Bytes of the machine's memory, or the limit of a container or a systemd unit if that is less. `None` if the kernel
/// does not tell.
pub fn total() -> Option<u64> {
    total_below(Path::new("/"))
}

fn total_below(root: &Path) -> Option<u64> {
    let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let kibibytes = |line: &str| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok();
    let of_machine = read("proc/meminfo").lines().find_map(kibibytes).map(|it| it * 1024);
    let groups = read("proc/self/cgroup");
    // A group without a limit has `max`.
    let limits = groups.lines().flat_map(limit_files).filter_map(|it| read(&it).trim().parse().ok());
    limits.chain(of_machine).min()
}

/// The files that limit the control group in a line of `/proc/self/cgroup`. The groups above it count too, and a
/// container may see its own as the root.
fn limit_files(line: &str) -> Vec<String> {
    let (mount, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
        // Version 1 has a hierarchy for each resource.
        [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
        _ => return Vec::new(),
    };
    Path::new(group).ancestors().map(|it| format!("{mount}{}/{file}", it.display())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_limit_of_machine_and_control_groups_counts() {
        for (groups, limits, wanted) in [
            ("", &[][..], 1_024_000),
            ("0::/\n", &[("memory.max", "max")], 1_024_000),
            ("0::/\n", &[("memory.max", "4096")], 4096),
            ("0::/pod/broker\n", &[("pod/memory.max", "8192"), ("pod/broker/memory.max", "max")], 8192),
            ("5:cpu:/a\n4:memory:/docker/1\n", &[("memory/memory.limit_in_bytes", "4096")], 4096),
            ("4:memory:/\n", &[("memory/memory.limit_in_bytes", "9223372036854771712")], 1_024_000),
        ] {
            let root = tempfile::tempdir().unwrap();
            let write = |path: &str, text: &str| {
                let path = root.path().join(path);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, text).unwrap();
            };
            write("proc/meminfo", "MemTotal:   1000 kB\nMemFree:   10 kB\n");
            write("proc/self/cgroup", groups);
            limits.iter().for_each(|(file, limit)| write(&format!("sys/fs/cgroup/{file}"), &format!("{limit}\n")));
            assert_eq!(total_below(root.path()), Some(wanted), "{groups} {limits:?}");
        }
    }
}
