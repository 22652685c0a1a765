//! Real encoders and players against an in-process SRT listener, on clean and lossy links.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod programs;
mod proxy;
mod world;

mod bad_input;
mod loss;
mod publish;
mod read;
