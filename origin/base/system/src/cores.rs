//! How many cores this process may use, which in a container can be a fraction of one.

use std::num::NonZeroUsize;
use std::path::Path;

use crate::memory::own_group;

/// The cores that it may run on, or the lower quota of its control group or of one above that.
#[must_use]
pub fn usable() -> f64 {
    let whole = std::thread::available_parallelism().map_or(1, NonZeroUsize::get) as f64;
    lowest_quota(|file| std::fs::read_to_string(file).ok()).min(whole)
}

/// Infinite if `read` finds no quota.
fn lowest_quota(read: impl Fn(&Path) -> Option<String>) -> f64 {
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mount = Path::new("/sys/fs/cgroup");
    let version_2 = own_group(&memberships, "").ancestors().filter_map(|group| {
        let both = read(&mount.join(group).join("cpu.max"))?;
        let (time, period) = both.split_once(' ')?;
        quota(time, period)
    });
    let version_1 = own_group(&memberships, "cpu").ancestors().filter_map(|group| {
        let folder = mount.join("cpu").join(group);
        quota(&read(&folder.join("cpu.cfs_quota_us"))?, &read(&folder.join("cpu.cfs_period_us"))?)
    });
    version_2.chain(version_1).fold(f64::INFINITY, f64::min)
}

/// A `time` of `max` or `-1` stands for no quota.
fn quota(time: &str, period: &str) -> Option<f64> {
    let number = |text: &str| Some(text.trim().parse::<NonZeroUsize>().ok()?.get() as f64);
    Some(number(time)? / number(period)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_quota_counts_in_both_versions_of_control_groups() {
        const PERIOD: (&str, &str) = ("/sys/fs/cgroup/cpu/a/cpu.cfs_period_us", "100000\n");
        let cases: [(&[(&str, &str)], &str); 5] = [
            (&[], "inf"),
            (&[("/sys/fs/cgroup/a/b/cpu.max", "max 100000\n")], "inf"),
            (&[("/sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "-1\n"), PERIOD], "inf"),
            (&[("/sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "25000\n"), PERIOD], "0.25"),
            (
                &[
                    ("/sys/fs/cgroup/a/b/cpu.max", "200000 100000\n"),
                    ("/sys/fs/cgroup/a/cpu.max", "50000 100000\n"),
                ],
                "0.5",
            ),
        ];
        for (files, expected) in cases {
            let groups = [("/proc/self/cgroup", "2:cpu,cpuacct:/a\n0::/a/b\n")];
            let read = |wanted: &Path| {
                let found = files.iter().chain(&groups).find(|(file, _)| Path::new(file) == wanted);
                found.map(|(_, text)| (*text).to_owned())
            };
            assert_eq!(lowest_quota(read).to_string(), expected, "{files:?}");
        }
    }
}
