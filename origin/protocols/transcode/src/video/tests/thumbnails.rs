//! Thumbnails without ffmpeg.

use super::*;
use crate::video::{ThumbnailError, Thumbnails};

/// The size in a JPEG's baseline frame header.
fn size_of_jpeg(jpeg: &[u8]) -> Resolution {
    let header = jpeg.windows(2).position(|marker| marker == [0xff, 0xc0]).unwrap();
    let side = |at: usize| u16::from_be_bytes([jpeg[header + at], jpeg[header + at + 1]]).into();
    Resolution { width: side(7), height: side(5) }
}

#[tokio::test]
async fn a_thumbnail_is_made_once_for_each_keyframe_and_is_no_larger_than_the_video() {
    let thumbnails = Thumbnails::new(&without_ffmpeg());
    let mut source = Source::new();
    source.write_groups(1);
    let get = || thumbnails.get(&source.broadcast);
    let (first, second) = tokio::try_join!(get(), get()).unwrap();
    assert_eq!(size_of_jpeg(&first), SIZE);
    assert_eq!(first.as_ptr(), second.as_ptr());
    source.write_groups(1);
    assert_ne!(thumbnails.get(&source.broadcast).await.unwrap(), first);
}

#[tokio::test]
async fn each_cause_of_a_missing_thumbnail_is_told_and_lasts_only_until_a_good_keyframe() {
    const HIGH_10: u8 = 110;
    let thumbnails = Thumbnails::new(&without_ffmpeg());
    let mut source = Source::new();
    assert!(matches!(thumbnails.get(&source.broadcast).await, Err(ThumbnailError::NoKeyframe)));
    source.write_group(|_, frame| frame.payload = DAMAGED.into());
    assert!(matches!(thumbnails.get(&source.broadcast).await, Err(ThumbnailError::Failed(_))));
    let usual = std::mem::replace(&mut source.profile, HIGH_10);
    source.write_groups(1);
    assert!(matches!(thumbnails.get(&source.broadcast).await, Err(ThumbnailError::NeedsFfmpeg)));
    source.profile = usual;
    source.write_groups(1);
    thumbnails.get(&source.broadcast).await.unwrap();
}
