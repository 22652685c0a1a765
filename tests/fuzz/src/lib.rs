//! What the targets share.

use std::path::PathBuf;

/// Writes valid inputs into the corpus, which libFuzzer then reads. That is the folder in the first
/// argument; without one, as when a crash is replayed, nothing is written.
pub fn seed_corpus(samples: &[Vec<u8>]) {
    let first_argument = std::env::args_os().nth(1).map(PathBuf::from);
    let Some(corpus) = first_argument.filter(|path| path.is_dir()) else { return };
    for (number, sample) in samples.iter().enumerate() {
        std::fs::write(corpus.join(format!("sample-{number}")), sample).expect("a writable corpus");
    }
}
