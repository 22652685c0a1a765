//! Tests of the configuration with all capabilities.

mod conflicts;
mod mistakes;
mod reading;
mod secrets;
mod whole;
