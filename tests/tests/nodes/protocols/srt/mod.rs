//! Real encoders and players against an in-process SRT listener, on clean and lossy links.

mod listener;
mod programs;
mod proxy;

mod bad_input;
mod loss;
mod publish;
mod read;
