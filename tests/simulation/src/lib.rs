//! Simulated clusters with faults, in virtual time. It has tests only.

#[cfg(test)]
mod sim;
