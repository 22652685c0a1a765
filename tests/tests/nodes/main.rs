//! Tests with whole nodes and real programs. They share one binary, so that the node is linked
//! once. `tests/suites/tiers.sh` names those of the gate; the others are in the second tier.

mod access;
mod cluster;
mod low_latency;
mod protocols;
mod regions;
mod soak;
mod wan;
