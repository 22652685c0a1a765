//! What ffmpeg writes, also when it is killed or is another program.

use futures_util::FutureExt as _;

use crate::video::nut::{NutReader, Packet};

/// Three black frames: `ffmpeg -f lavfi -i color=s=2x2:r=25 -frames 3 -c:v rawvideo -fflags +bitexact
/// -flags +bitexact -write_index 0 -f nut -`.
const SAMPLE: &[u8] = b"\
    nut/multimedia\x20container\0NMzV\x1f_\x04\xadJ\x03\x01\x81\xff\x7f\x01\x01\x83\x90\0\xc0\
    \0\x06\0\0\0\0\0\x01\xa0\0\x02\x01\x01\x28\x01\0\x29\0\x21\x01\x9f\x7f\x20\x02\x9f\x7f\x81\
    y\xc0\0\x06\0\0\0\0\0\x01\x06\x03\0\0\x01\x04\0\0\x01\xb6\x02\xff\xfa\x02\xff\xfb\x02\xff\
    \xfc\x02\xff\xfd\x10\xfb\x95\xf3NS\x11\x40\x5b\xf2\xf9\xdb\x18\0\0\x04I\x34\x32\x30\0\x0e\
    \x83\x90\0\0\0\0\x02\x02\x01\x01\0J\xd2\x16\x09NI\xabh\xb5\x96\xbax\x09\0\0\0\0\0\0\0\0\0N\
    I\xabh\xb5\x96\xbax\x33\x01\0\0\0\x02\x07encoder\x02\x0dLavc\x20rawvideo\x0cr_frame_rate\
    \x02\x04\x32\x35/\x31rX\xf4\x0aNK\xe4\xad\xee\xcaEi\x06\0\0\0\0\0\0\x03\0\x06\x10\x10\x10\
    \x10\x80\x80\x04\x06\x10\x10\x10\x10\x80\x80\x04\x06\x10\x10\x10\x10\x80\x80";
const BLACK: &[u8] = &[16, 16, 16, 16, 128, 128];

/// The frames, and the error that ends them.
fn read(bytes: &[u8]) -> (Vec<Packet>, std::io::Error) {
    let mut reader = NutReader::new(bytes);
    let mut packets = Vec::new();
    loop {
        match reader.next().now_or_never().unwrap() {
            Ok(packet) => packets.push(packet),
            Err(error) => return (packets, error),
        }
    }
}

#[test]
fn each_frame_has_its_bytes_and_its_time() {
    let (packets, _) = read(SAMPLE);
    let milliseconds = |packet: &Packet| (packet.seconds * 1e3).round();
    let frames: Vec<_> =
        packets.iter().map(|packet| (milliseconds(packet), &*packet.data)).collect();
    assert_eq!(frames, [(0.0, BLACK), (40.0, BLACK), (80.0, BLACK)]);
}

#[test]
fn output_that_ends_anywhere_yields_only_whole_frames() {
    for length in 0..SAMPLE.len() {
        let (packets, _) = read(&SAMPLE[..length]);
        assert!(packets.len() < 3 && packets.iter().all(|packet| packet.data == BLACK), "{length}");
    }
}

#[test]
fn damaged_output_is_no_panic_and_other_output_is_named() {
    for at in 0..SAMPLE.len() {
        for byte in [0, 1, 0x7f, 0xff] {
            let mut damaged = SAMPLE.to_vec();
            damaged[at] = byte;
            read(&damaged);
        }
    }
    let (_, error) = read(b"usage: another-program [OPTION]... FILE");
    assert_eq!(error.to_string(), "the output is not NUT");
}
