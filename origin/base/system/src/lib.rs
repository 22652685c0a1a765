//! The system calls that only Linux has, and what stands in for them on other systems.
//! `linux` and `portable` have the same items, and the same tests.
//!
//! Internal to Headwater: it is no stable API.
#![doc(hidden)]

pub mod buffers;
pub mod cores;
#[cfg(target_os = "linux")]
pub mod linux;
pub mod memory;
pub mod portable;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;

/// The CPU time of all threads of this process, in user and system mode.
#[must_use]
pub fn cpu_time() -> std::time::Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    time.try_into().unwrap_or_default()
}
