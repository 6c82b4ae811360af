//! Finds the memory limit of the process's control group on Linux, with cgroup v1 or v2.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Returns the lowest limit of the process's group and of the groups above it; `None` on a system without any.
pub(crate) fn memory_limit() -> Option<u64> {
    memory_limit_below(Path::new("/"))
}

fn memory_limit_below(root: &Path) -> Option<u64> {
    let read = |name: &str| fs::read_to_string(root.join("proc/self").join(name)).ok();
    let (groups, mounts) = (read("cgroup")?, read("mountinfo")?);
    let mut limits = Vec::new();
    for mount in mounts.lines().filter_map(Mount::parse) {
        let Some(group) = groups.lines().find_map(|line| mount.group_in(line)) else {
            continue;
        };
        // A container may see only its own group, at the mount point.
        let below = Path::new(group).strip_prefix(mount.group);
        for dir in below.into_iter().flat_map(Path::ancestors) {
            let dir = root.join(mount.point.trim_start_matches('/')).join(dir);
            limits.extend(mount.files().iter().filter_map(|it| number(dir.join(it))));
        }
    }
    limits.into_iter().min()
}

/// Without a limit, a file of v2 has `max`, and one of v1 a number that no machine reaches.
fn number(file: PathBuf) -> Option<u64> {
    let bytes: u64 = fs::read_to_string(file).ok()?.trim().parse().ok()?;
    (bytes < 1 << 62).then_some(bytes)
}

/// A mounted hierarchy that may limit memory.
struct Mount<'a> {
    is_v2: bool,
    /// The group that appears at the mount point.
    group: &'a str,
    point: &'a str,
}

impl<'a> Mount<'a> {
    /// Parses a line of `/proc/self/mountinfo`.
    fn parse(line: &'a str) -> Option<Self> {
        let (place, file_system) = line.split_once(" - ")?;
        let (mut place, mut file_system) = (place.split(' '), file_system.split(' '));
        let is_v2 = match (file_system.next()?, file_system.nth(1)?) {
            ("cgroup2", _) => true,
            ("cgroup", options) if names_memory(options) => false,
            _ => return None,
        };
        Some(Self {
            is_v2,
            group: place.nth(3)?,
            point: place.next()?,
        })
    }

    /// Returns the process's group if a line of `/proc/self/cgroup` concerns this hierarchy.
    fn group_in<'b>(&self, line: &'b str) -> Option<&'b str> {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let is_this = match self.is_v2 {
            true => controllers.is_empty(),
            false => names_memory(controllers),
        };
        is_this.then_some(group)
    }

    /// Above `memory.high` the kernel does not kill a process, but all but stops it.
    const fn files(&self) -> &'static [&'static str] {
        match self.is_v2 {
            true => &["memory.max", "memory.high"],
            false => &["memory.limit_in_bytes"],
        }
    }
}

fn names_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str =
        "30 25 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    /// The files are below `/sys/fs/cgroup`.
    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |dir: &str, (name, text): (&str, &str)| {
            let path = root.path().join(dir).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/self", ("cgroup", groups));
        write("proc/self", ("mountinfo", mounts));
        files.iter().for_each(|it| write("sys/fs/cgroup", *it));
        memory_limit_below(root.path())
    }

    #[test]
    fn container_with_its_own_namespace_has_its_limit_at_the_mount_point() {
        assert_eq!(limit("0::/", V2, &[("memory.max", "4096")]), Some(4096));
        assert_eq!(limit("0::/", V2, &[("memory.max", "max")]), None);
    }

    #[test]
    fn lowest_limit_of_a_service_and_its_slice_counts() {
        let mut files = vec![
            ("other/memory.max", "1"),
            ("slice/unit/memory.max", "max"),
            ("slice/memory.max", "8192"),
        ];
        assert_eq!(limit("0::/slice/unit", V2, &files), Some(8192));
        files.push(("slice/unit/memory.high", "4096"));
        assert_eq!(limit("0::/slice/unit", V2, &files), Some(4096));
    }

    #[test]
    fn container_under_v1_sees_the_hosts_name_of_its_group() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/";
        let mounts = "37 36 0:33 /other /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
            40 36 0:36 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n\
            46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw";
        let with = |text| limit(groups, mounts, &[("memory/memory.limit_in_bytes", text)]);
        assert_eq!(with("134217728"), Some(128 << 20));
        assert_eq!(with("9223372036854771712"), None);
    }

    #[test]
    fn system_without_control_groups_has_no_limit() {
        assert_eq!(
            memory_limit_below(tempfile::tempdir().unwrap().path()),
            None
        );
    }
}
