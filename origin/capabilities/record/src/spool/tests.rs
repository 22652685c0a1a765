//! The spool and its uploads on a disk that fills and fails, in virtual time.

mod links;

use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use headwater_media::WallTime;
use headwater_media::fmp4::Samples;
use rustix::io::Errno;

use super::*;
use crate::archive::Archive;
use crate::disk::Listed;
use crate::index::{Chunk, TrackKind};
use crate::recordings::owner::outlive_panic;
use crate::storage::StorageError;

const MEDIA_BYTES: usize = 10_000;
const ROOMY: Capacity = Capacity { spool: 1 << 30, reserve: 0 };
/// Virtual time.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Gives the error of an operation, by its number, its name and its path.
type Fault = Box<dyn FnMut(usize, &str, &Path) -> Option<Errno> + Send>;

/// A real folder, with the size and the faults that a test gives it.
struct TestDisk {
    folder: PathBuf,
    total: AtomicU64,
    /// The least free space so far.
    low_water: AtomicU64,
    operations: AtomicUsize,
    fault: Mutex<Option<Fault>>,
}

impl TestDisk {
    fn enter(&self, operation: &str, path: &Path) -> io::Result<()> {
        self.low_water.fetch_min(self.free(), Ordering::SeqCst);
        let number = self.operations.fetch_add(1, Ordering::SeqCst);
        let errno = self.fault.lock().as_mut().and_then(|fault| fault(number, operation, path));
        errno.map_or(Ok(()), |errno| Err(errno.into()))
    }

    fn free(&self) -> u64 {
        let sizes = files_below(&self.folder).into_iter().filter_map(|file| file.metadata().ok());
        self.total.load(Ordering::SeqCst).saturating_sub(sizes.map(|file| file.len()).sum())
    }
}

impl Disk for TestDisk {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.enter("create", folder)?;
        LocalDisk.create_folder(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Listed>> {
        self.enter("list", folder)?;
        LocalDisk.list(folder)
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.enter("read", file)?;
        LocalDisk.read(file)
    }

    /// A failed write leaves half of the file.
    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        LocalDisk.write(file, &bytes[..bytes.len() / 2])?;
        self.enter("write", file)?;
        LocalDisk.write(file, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.enter("rename", from)?;
        LocalDisk.rename(from, to)
    }

    fn remove_file(&self, file: &Path) -> io::Result<()> {
        self.enter("remove", file)?;
        LocalDisk.remove_file(file)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        self.enter("remove folder", folder)?;
        LocalDisk.remove_folder(folder)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.enter("space", path)?;
        Ok(Space { device: 1, total: self.total.load(Ordering::SeqCst), free: self.free() })
    }
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for listed in LocalDisk.list(folder).unwrap_or_default() {
        let path = folder.join(listed.name);
        files.extend(if listed.is_folder { files_below(&path) } else { vec![path] });
    }
    files.sort();
    files
}

/// A data folder with a spool and a folder store.
struct Rig {
    disk: Arc<TestDisk>,
    archive: Arc<Archive>,
    /// Whether the spool takes the store for a bucket, which needs no disk.
    is_bucket: AtomicBool,
    is_away: AtomicBool,
    panics_once: AtomicBool,
    is_ready_for_end: AtomicBool,
    finished: AtomicUsize,
}

impl Observer for Rig {
    fn archive(&self, _: &Destination) -> Result<Arc<Archive>, StorageError> {
        assert!(!self.panics_once.swap(false, Ordering::SeqCst));
        match self.is_away.load(Ordering::SeqCst) {
            true => Err(StorageError::Failed("the storage is away".into())),
            false => Ok(Arc::clone(&self.archive)),
        }
    }

    fn finished(&self, _: &Destination) {
        self.finished.fetch_add(1, Ordering::SeqCst);
    }

    fn location(&self, _: &Destination) -> String {
        match self.is_bucket.load(Ordering::SeqCst) {
            true => "s3://bucket".into(),
            false => self.path("store").display().to_string(),
        }
    }

    fn is_ready_for_end(&self, _: &Destination) -> bool {
        self.is_ready_for_end.load(Ordering::SeqCst)
    }
}

impl Rig {
    fn new() -> Arc<Self> {
        Self::with_archive(|folder| Archive::open(folder.to_str().unwrap(), &[]).unwrap())
    }

    fn with_archive(open: impl FnOnce(&Path) -> Archive) -> Arc<Self> {
        let name = format!("headwater-spool-{:016x}", getrandom::u64().unwrap());
        let folder = std::env::temp_dir().join(name);
        let archive = open(&folder.join("store"));
        let disk = TestDisk {
            folder,
            total: AtomicU64::new(1 << 40),
            low_water: AtomicU64::new(u64::MAX),
            operations: AtomicUsize::new(0),
            fault: Mutex::default(),
        };
        Arc::new(Self {
            disk: Arc::new(disk),
            archive: Arc::new(archive),
            is_bucket: AtomicBool::new(true),
            is_away: AtomicBool::new(false),
            panics_once: AtomicBool::new(false),
            is_ready_for_end: AtomicBool::new(true),
            finished: AtomicUsize::new(0),
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.folder.join(name)
    }

    fn open(self: &Arc<Self>, capacity: Capacity) -> Arc<Spool> {
        Spool::open_on(self.disk.clone(), self.path("spool"), capacity, self.clone())
    }

    fn set_away(&self, is_away: bool) {
        self.is_away.store(is_away, Ordering::SeqCst);
    }

    fn fail(&self, fault: impl FnMut(usize, &str, &Path) -> Option<Errno> + Send + 'static) {
        *self.disk.fault.lock() = Some(Box::new(fault));
    }

    /// Leaves a finished recording of three segments in the spool, and returns their files.
    fn leave_folder(&self) -> Vec<PathBuf> {
        let (root, name) = (self.path("spool"), "left-1".to_owned());
        let queue = Queue::new(Arc::new(LocalDisk), &root, name, destination("cam"));
        for seq in 0..3 {
            let (format, segment, data) = segment(seq);
            let (file, content) = segment_file::encode(&format, segment, &data).unwrap();
            queue.add(file, &content).unwrap();
        }
        queue.finish().unwrap();
        files_below(&root).into_iter().take(3).collect()
    }

    fn recording_folder(&self, stream: &str) -> PathBuf {
        self.path(&format!("store/{stream}/-/{}", destination(stream).recording))
    }

    /// The segments that the index lists. Checks that they are stored as they were written.
    fn stored(&self, stream: &str) -> Vec<u64> {
        let (folder, mut numbers) = (self.recording_folder(stream), BTreeSet::new());
        for index in files_below(&folder.join("index")) {
            let chunk: Chunk = serde_json::from_slice(&std::fs::read(index).unwrap()).unwrap();
            for entry in chunk.entries(destination(stream).recording).iter() {
                let read = |file: String| std::fs::read(folder.join(file)).unwrap();
                let init = read(entry.format.init_file());
                let media = read(entry.format.segment_file(&entry.segment));
                assert_eq!([init, media].concat(), segment(entry.segment.seq).2.to_bytes());
                numbers.insert(entry.segment.seq);
            }
        }
        numbers.into_iter().collect()
    }
}

impl Drop for TestDisk {
    fn drop(&mut self) {
        LocalDisk.remove_folder(&self.folder).unwrap();
    }
}

fn destination(stream: &str) -> Destination {
    let (stream, recording) = (StreamName::parse(stream).unwrap(), RecordingId::at(WallTime(0)));
    Destination { to: "store".into(), stream, recording }
}

fn segment(seq: u64) -> (Format, Segment, Rope) {
    let format = Format::example(TrackKind::Video);
    let start = seq as i64 * 1_000_000;
    let segment = Segment {
        seq,
        discontinuity: 0,
        date: start,
        start,
        lead: 0,
        duration: 1_000_000,
        bytes: MEDIA_BYTES as u64,
        independent: true,
    };
    let fragment = |bytes: usize| {
        let frame = Samples::repeat(vec![seq as u8; bytes].into(), seq * 90_000, 1, 90_000);
        frame.unwrap().into_fragment().unwrap()
    };
    let boxes_bytes = fragment(1).len() - 1;
    (format, segment, Rope::new([Bytes::from("init"), fragment(MEDIA_BYTES - boxes_bytes)]))
}

async fn write(writer: &SpoolWriter, numbers: std::ops::Range<u64>) {
    for (format, segment, data) in numbers.map(segment) {
        writer.write(format, segment, data).await;
    }
}

async fn flush(spool: &Spool) {
    tokio::time::timeout(TIMEOUT, spool.flush()).await.unwrap();
}

async fn until(mut condition: impl FnMut() -> bool) {
    let met = async {
        while !condition() {
            tokio::time::sleep(FLUSH_POLL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, met).await.unwrap();
}

fn problem(queue: &Queue) -> String {
    queue.status().problem.unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn whichever_operation_fails_once_each_segment_is_stored_or_counted_as_lost() {
    let mut failed = BTreeSet::new();
    for (errno, is_bucket) in [(Errno::NOSPC, true), (Errno::MFILE, false), (Errno::IO, true)] {
        for failing in 0.. {
            let (rig, hit) = (Rig::new(), Arc::new(Mutex::new(None)));
            rig.is_bucket.store(is_bucket, Ordering::SeqCst);
            let noted = Arc::clone(&hit);
            rig.fail(move |number, operation, _| {
                (number == failing).then(|| *noted.lock() = Some(operation.to_owned()))?;
                Some(errno)
            });
            let spool = rig.open(ROOMY);
            let writer = spool.writer(destination("cam"));
            let queue = Arc::clone(&writer.queue);
            for seq in 0..2 {
                let lost_before = queue.status().lost_segments;
                write(&writer, seq..seq + 1).await;
                if queue.status().lost_segments > lost_before {
                    assert!(problem(&queue).contains(&io::Error::from(errno).to_string()));
                    assert!(!rig.path("spool").join(&queue.name).join("partial").exists());
                }
            }
            writer.finish().await;
            flush(&spool).await;

            let (hit, lost) = (hit.lock().take(), queue.status().lost_segments);
            let case = format!("{errno} in operation {failing}, {hit:?}");
            assert!(lost <= 1, "{case}");
            assert_eq!(rig.stored("cam").len() as u64 + lost, 2, "{case}");
            assert_eq!((rig.finished.load(Ordering::SeqCst), spool.measure()), (1, 0), "{case}");
            let Some(operation) = hit else { break };
            let is_empty = files_below(&rig.path("spool")).is_empty();
            assert!(is_empty || operation == "remove folder", "{case}");
            failed.insert(operation);
        }
    }
    let all = ["create", "list", "read", "remove", "remove folder", "rename", "space", "write"];
    assert_eq!(Vec::from_iter(failed), all);
}

#[tokio::test(start_paused = true)]
async fn whichever_operation_fails_once_after_a_restart_nothing_is_lost() {
    for failing in 0.. {
        let rig = Rig::new();
        rig.leave_folder();
        rig.fail(move |number, _, _| (number == failing).then_some(Errno::MFILE));
        let spool = rig.open(ROOMY);
        until(|| rig.finished.load(Ordering::SeqCst) == 1).await;
        flush(&spool).await;
        assert_eq!(rig.stored("cam"), [0, 1, 2], "operation {failing}");
        if rig.disk.operations.load(Ordering::SeqCst) <= failing {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_write_to_the_storage_is_retried_and_its_failure_is_told() {
    // A folder in a file's place, or the reverse, makes the write fail.
    for obstacle in ["video/init-0.mp4/obstacle", "video/0.m4s/obstacle", "index"] {
        let rig = Rig::new();
        let file = rig.recording_folder("cam").join(obstacle);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, "").unwrap();
        let spool = rig.open(ROOMY);
        let writer = spool.writer(destination("cam"));
        write(&writer, 0..2).await;
        until(|| problem(&writer.queue).contains("retried")).await;

        std::fs::remove_file(&file).unwrap();
        if file.ends_with("obstacle") {
            std::fs::remove_dir(file.parent().unwrap()).unwrap();
        }
        until(|| writer.queue.status() == UploadStatus::default()).await;
        assert_eq!(rig.stored("cam"), [0, 1], "{obstacle}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_counted_and_set_aside_and_its_neighbours_are_stored() {
    let damages: [fn(&mut Vec<u8>); 4] = [
        |content| content.truncate(5_000),
        |content| content.truncate(20),
        |content| content[5_000] ^= 1,
        |content| content.fill(0),
    ];
    for damage in damages {
        let rig = Rig::new();
        let file = rig.leave_folder().remove(1);
        let mut content = std::fs::read(&file).unwrap();
        damage(&mut content);
        std::fs::write(&file, &content).unwrap();
        let spool = rig.open(ROOMY);
        let queue = spool.queues().remove(0);
        flush(&spool).await;

        assert_eq!((rig.stored("cam"), queue.status().lost_segments), (vec![0, 2], 1));
        assert!(problem(&queue).contains("is damaged"));
        let kept = files_below(&rig.path("spool"));
        assert_eq!((kept.len(), std::fs::read(&kept[0]).unwrap()), (1, content.clone()));
        assert_eq!(spool.measure(), content.len() as u64);
        std::fs::remove_file(&kept[0]).unwrap();
        until(|| spool.measure() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_files_do_not_fill_the_spool() {
    let rig = Rig::new();
    for file in rig.leave_folder() {
        std::fs::write(file, [0; MEDIA_BYTES]).unwrap();
    }
    let spool = rig.open(Capacity { spool: 16 * MEDIA_BYTES as u64, reserve: 0 });
    let queue = spool.queues().remove(0);
    flush(&spool).await;
    assert_eq!((queue.status().lost_segments, files_below(&rig.path("spool")).len()), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_file_that_stays_unreadable_is_given_up_unless_descriptors_are_lacking() {
    for (errno, stored) in [(Errno::IO, vec![1, 2]), (Errno::MFILE, vec![0, 1, 2])] {
        let rig = Rig::new();
        let (file, mut failures) = (rig.leave_folder().remove(0), 0..20);
        rig.fail(move |_, operation, path| {
            (operation == "read" && path == file && failures.next().is_some()).then_some(errno)
        });
        flush(&rig.open(ROOMY)).await;
        assert_eq!(rig.stored("cam"), stored);
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_was_deleted_is_counted_and_a_deleted_folder_is_made_again() {
    let rig = Rig::new();
    rig.set_away(true);
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    write(&writer, 0..1).await;
    std::fs::remove_dir_all(rig.path("spool")).unwrap();
    write(&writer, 1..3).await;
    rig.set_away(false);
    until(|| writer.queue.bytes() == 0).await;
    assert_eq!((rig.stored("cam"), writer.queue.status().lost_segments), (vec![2], 2));
}

#[tokio::test(start_paused = true)]
async fn a_folder_with_a_damaged_destination_is_kept_and_counted_until_it_is_repaired() {
    let rig = Rig::new();
    rig.leave_folder();
    let file = rig.path("spool/left-1/destination.json");
    let json = std::fs::read(&file).unwrap();
    std::fs::write(&file, "{\"to\":").unwrap();
    let spool = rig.open(ROOMY);
    tokio::time::sleep(RESCAN_INTERVAL * 3).await;
    assert!(spool.measure() > 3 * MEDIA_BYTES as u64);
    assert_eq!(files_below(&rig.path("spool")).len(), 5);

    std::fs::write(&file, json).unwrap();
    until(|| rig.finished.load(Ordering::SeqCst) == 1).await;
    assert_eq!((rig.stored("cam"), spool.measure()), (vec![0, 1, 2], 0));
}

#[tokio::test(start_paused = true)]
async fn files_without_a_checksum_in_their_name_are_uploaded() {
    let rig = Rig::new();
    for (seq, file) in rig.leave_folder().into_iter().enumerate() {
        std::fs::rename(&file, file.with_file_name(format!("{seq:020}-video.segment"))).unwrap();
    }
    flush(&rig.open(ROOMY)).await;
    assert_eq!(rig.stored("cam"), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn neither_the_spool_nor_a_folder_store_takes_the_reserve() {
    const RESERVE: u64 = 50_000;
    for is_away in [true, false] {
        let rig = Rig::new();
        rig.disk.total.store(4 * RESERVE, Ordering::SeqCst);
        rig.is_bucket.store(false, Ordering::SeqCst);
        rig.set_away(is_away);
        let spool = rig.open(Capacity { reserve: u64::MAX, ..ROOMY });
        let writer = spool.writer(destination("cam"));
        write(&writer, 0..30).await;
        assert!(writer.queue.status().lost_segments >= 15);
        rig.set_away(false);
        until(|| writer.queue.bytes() == 0).await;
        write(&writer, 30..35).await;
        until(|| writer.queue.bytes() == 0).await;

        assert!(problem(&writer.queue).contains("[recording] reserve"));
        assert!(rig.disk.low_water.load(Ordering::SeqCst) >= RESERVE - 5_000, "but for the index");
        let (stored, lost) = (rig.stored("cam").len(), writer.queue.status().lost_segments);
        assert!(stored >= 12 && stored as u64 + lost == 35, "{stored} and {lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_while_other_files_fill_the_disk_of_its_folder() {
    let rig = Rig::new();
    rig.leave_folder();
    rig.is_bucket.store(false, Ordering::SeqCst);
    rig.disk.total.store(40_000, Ordering::SeqCst);
    let spool = rig.open(Capacity { reserve: u64::MAX, ..ROOMY });
    let queue = spool.queues().remove(0);
    until(|| problem(&queue).contains("[recording] reserve")).await;
    rig.disk.total.store(400_000, Ordering::SeqCst);
    flush(&spool).await;
    assert_eq!(rig.stored("cam"), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_has_filled_the_spool_or_the_disk_gives_way_to_another() {
    let by_spool = (Capacity { spool: 105_000, reserve: 0 }, 1 << 40);
    let by_disk = (Capacity { reserve: 10_000, ..ROOMY }, 125_000);
    for (capacity, disk_bytes) in [by_spool, by_disk] {
        let rig = Rig::new();
        rig.disk.total.store(disk_bytes, Ordering::SeqCst);
        rig.set_away(true);
        let spool = rig.open(capacity);
        let [first, second] = ["first", "second"].map(|stream| spool.writer(destination(stream)));
        write(&first, 0..20).await;
        assert_eq!(first.queue.status().lost_segments, 10, "alone, it has all of the spool");
        write(&second, 0..4).await;
        write(&first, 20..25).await;
        assert_eq!(second.queue.status().lost_segments, 0);
        assert_eq!(first.queue.status().lost_segments, 19);

        rig.set_away(false);
        until(|| spool.measure() == 0).await;
        assert_eq!(rig.stored("first"), [0, 1, 2, 3, 4, 5]);
        assert_eq!(rig.stored("second"), [0, 1, 2, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_recording_stays_on_disk_until_the_observer_is_ready() {
    let rig = Rig::new();
    rig.is_ready_for_end.store(false, Ordering::SeqCst);
    rig.leave_folder();
    let spool = rig.open(ROOMY);
    until(|| spool.measure() == 0).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(rig.path("spool/left-1/finished").exists());
    assert_eq!((spool.destinations().len(), rig.finished.load(Ordering::SeqCst)), (1, 0));

    rig.is_ready_for_end.store(true, Ordering::SeqCst);
    flush(&spool).await;
    assert_eq!(rig.finished.load(Ordering::SeqCst), 1);
}

#[test]
fn the_space_of_a_folder_that_does_not_exist_yet_is_that_of_its_disk() {
    let existing = LocalDisk.space(&std::env::temp_dir()).unwrap();
    let missing = LocalDisk.space(&std::env::temp_dir().join("headwater-no/such/folder")).unwrap();
    assert_eq!((missing.device, missing.total), (existing.device, existing.total));
    assert!(missing.free <= missing.total && missing.total > 0);
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "virtual time")]
async fn a_buckets_index_is_rewritten_once_a_second_at_most_and_a_backlog_is_not_held_up() {
    let rig = Rig::new();
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    let (mut listed, mut changes) = (0, Vec::new());
    // Two hundred segments a second.
    for step in 0..250 {
        write(&writer, step.min(50) * 4..(step + 1).min(50) * 4).await;
        tokio::time::sleep(FLUSH_POLL).await;
        let count = rig.stored("cam").len();
        if std::mem::replace(&mut listed, count) != count {
            changes.push(tokio::time::Instant::now());
        }
    }
    assert!((2..=3).contains(&changes.len()) && listed == 200, "{listed} after {changes:?}");
    assert!(changes.is_sorted_by(|one, next| *next - *one >= Duration::from_secs(1) - FLUSH_POLL));
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_panics_is_told_and_retried() {
    let rig = Rig::new();
    rig.panics_once.store(true, Ordering::SeqCst);
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    write(&writer, 0..1).await;
    until(|| problem(&writer.queue).contains("internal error")).await;
    writer.finish().await;
    flush(&spool).await;
    assert_eq!(rig.stored("cam"), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_recorder_that_panics_is_told_and_its_recording_goes_on() {
    let rig = Rig::new();
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    outlive_panic(async { panic!("a bug") }, &writer).await;
    assert!(problem(&writer.queue).contains("internal error"));
    outlive_panic(write(&writer, 1..2), &writer).await;
    until(|| writer.queue.bytes() == 0).await;
    assert_eq!((rig.stored("cam"), writer.queue.status().lost_segments), (vec![1], 1));
}

#[tokio::test(start_paused = true)]
async fn sample_tables_that_cannot_be_written_cost_no_segment() {
    let rig = Rig::new();
    let (folder, spool) = (rig.recording_folder("cam").join("samples"), rig.open(ROOMY));
    std::fs::create_dir_all(rig.recording_folder("cam")).unwrap();
    std::fs::write(&folder, "").unwrap();
    let writer = spool.writer(destination("cam"));
    // The second begins another index file, which completes the tables of the first.
    write(&writer, 299..300).await;
    write(&writer, 599..600).await;
    until(|| problem(&writer.queue).contains("retried")).await;
    std::fs::remove_file(&folder).unwrap();
    until(|| writer.queue.status() == UploadStatus::default()).await;
    assert_eq!(files_below(&folder).len(), 1);

    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "").unwrap();
    writer.finish().await;
    flush(&spool).await;
    assert_eq!((rig.stored("cam"), rig.finished.load(Ordering::SeqCst)), (vec![299, 599], 1));
}
