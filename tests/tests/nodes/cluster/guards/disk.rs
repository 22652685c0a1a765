//! A recording to a folder on the data folder's disk leaves the origin its reserve.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;

use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::cluster::{Clip, Trio, claims};
use headwater_tests::skip;

use super::support::{Scratch, answer_with, get, recording_of};

const DISK_BYTES: usize = 8 << 20;
/// What the test leaves for recording, beyond the reserve.
const ROOM_BYTES: usize = 512 << 10;

/// A small file system.
struct Mount(PathBuf);

impl Mount {
    fn at(folder: PathBuf) -> Option<Self> {
        std::fs::create_dir_all(&folder).expect("a folder");
        let arguments = ["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"];
        let status = Command::new("mount").args(arguments).arg(&folder).status();
        status.is_ok_and(|status| status.success()).then(|| Self(folder))
    }

    fn free_bytes(&self) -> usize {
        let df = Command::new("df").args(["-B1", "--output=avail"]).arg(&self.0).output();
        let text = String::from_utf8(df.expect("df runs").stdout).expect("text");
        text.split_whitespace().last().and_then(|free| free.parse().ok()).expect("a number")
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // The node may still have files open there.
        let ended = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(ended.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_store_leaves_a_quarter_of_a_small_disk_to_the_cluster() {
    let mut trio = Trio::new("reserve", &[]).expect("ports");
    let node = &mut trio.members[0];
    let Some(disk) = Mount::at(node.data()) else {
        return skip::or_fail("no file system can be mounted here (root)");
    };
    let store = Scratch(disk.0.join("store"));
    node.configure(&store.record()).expect("a file");
    node.restart().await.expect("the node starts");
    let filler = vec![1; disk.free_bytes() - DISK_BYTES / 4 - ROOM_BYTES];
    let mut file = std::fs::File::create(disk.0.join("filler")).expect("a file");
    file.write_all(&filler).expect("it fits");

    let clip = Clip::create().await.expect("a clip");
    let _encoder = clip.publish(&node.rtmp_url("cam")).expect("an encoder");
    recording_of(&node.client(), "cam").await;
    answer_with(&node.client(), "/api/v1/streams/cam", "[recording] reserve").await;
    assert!(disk.free_bytes() >= DISK_BYTES / 4 - ROOM_BYTES / 2, "{}", disk.free_bytes());
    claims::until_granted(&node.client(), "more", TIMEOUT).await.expect("the log still grows");
    assert_eq!(get(&node.client(), "/readyz").await.0, 200);
    assert!(!node.logged("cannot record").is_empty());
}
