//! Real encoders and players against an in-process SRT listener, on clean and lossy links.

mod programs;
mod proxy;
mod world;

mod bad_input;
mod loss;
mod publish;
mod read;
