//! What earlier releases have written opens whole. The nodes run on a clock of the test's own, since
//! the certificates in the folders expire, and in a network of their own, since addresses are stored.

mod data;
mod expired;
mod first;
mod second;
mod third;
