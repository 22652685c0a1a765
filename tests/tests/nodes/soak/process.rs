//! Resource usage of a process, from `/proc`.

use std::time::Duration;

/// A process's memory and descriptors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// Resident memory in KiB.
    pub(crate) resident_kib: u64,
    /// Open descriptors.
    pub(crate) descriptors: usize,
    /// User and system time in milliseconds.
    #[expect(dead_code, reason = "printed")]
    pub(crate) cpu_ms: u64,
}

impl Usage {
    pub(crate) fn of(pid: u32) -> std::io::Result<Self> {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let resident = resident.and_then(|text| text.split_whitespace().next()?.parse().ok());
        let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
        // Skip the name, which may contain spaces. The 12th and 13th fields after it are user and
        // system time.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).filter_map(|t| t.parse::<u64>().ok()).sum();
        // Clock ticks are hundredths of a second on every Linux.
        Ok(Self { resident_kib: resident.unwrap_or(0), descriptors, cpu_ms: ticks * 10 })
    }
}

/// Waits until the descriptor count is back at its earlier level, or 30 s; returns the usage.
pub(crate) async fn settled(pid: u32, before: Usage) -> Usage {
    let settle = async {
        loop {
            let now = Usage::of(pid).expect("the node runs");
            if now.descriptors <= before.descriptors {
                return now;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    match tokio::time::timeout(Duration::from_secs(30), settle).await {
        Ok(usage) => usage,
        Err(_) => Usage::of(pid).expect("the node runs"),
    }
}

/// Reports memory growth after a two-minute warm-up: the last quarter's median must be within 5 %
/// of the first quarter's.
pub(crate) fn growth(usage: &[(Duration, Usage)]) -> Option<String> {
    let warm: Vec<u64> = usage
        .iter()
        .filter(|(at, _)| *at > Duration::from_secs(120))
        .map(|(_, usage)| usage.resident_kib)
        .collect();
    let quarter = warm.len() / 4;
    if quarter == 0 {
        return Some("the run is too short to measure memory growth".to_owned());
    }
    let median = |part: &[u64]| {
        let mut part = part.to_vec();
        part.sort_unstable();
        part[part.len() / 2]
    };
    let (first, last) = (median(&warm[..quarter]), median(&warm[warm.len() - quarter..]));
    let (least, most) = (warm.iter().min()?, warm.iter().max()?);
    println!("memory after two minutes: {first} KiB, at the end {last} KiB, {least} to {most}");
    (last * 100 > first * 105).then(|| format!("memory grew from {first} to {last} KiB"))
}
