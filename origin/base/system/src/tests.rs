use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use bytes::Bytes;

fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (near, listener.accept().unwrap().0)
}

/// More than a socket takes at once. No stretch of it repeats at a power of two.
fn large_body() -> Bytes {
    let period: Vec<u8> = (0..251).collect();
    period.repeat(64 << 10).into()
}

/// What holds for both sets of calls.
macro_rules! shared_tests {
    ($calls:ident) => {
        use super::*;
        use crate::$calls as calls;

        #[test]
        fn a_head_and_a_body_arrive_whole_through_a_socket_that_fills() {
            let (sender, mut receiver) = connection();
            sender.set_nonblocking(true).unwrap();
            calls::end_when_stalled(&sender, Duration::from_secs(60)).unwrap();
            let bytes = large_body();
            let body = calls::SharedBody::new(bytes.clone()).unwrap();
            assert_eq!(calls::send_head(&sender, b"head").unwrap(), 4);
            let mut received = Vec::new();
            let mut left = bytes.len();
            while left > 0 {
                match body.send_rest(&sender, left) {
                    Ok(count) => left -= count,
                    Err(error) => {
                        assert_eq!(error.kind(), ErrorKind::WouldBlock);
                        let unread = 4 + bytes.len() - left - received.len();
                        (&receiver).take(unread as u64).read_to_end(&mut received).unwrap();
                    }
                }
            }
            assert!(!received.is_empty(), "the socket never filled");
            drop(sender);
            receiver.read_to_end(&mut received).unwrap();
            assert!(received == [b"head", &*bytes].concat());
        }

        #[test]
        fn sending_to_a_peer_that_has_left_is_an_error() {
            let (sender, _) = connection();
            let bytes = large_body();
            let body = calls::SharedBody::new(bytes.clone()).unwrap();
            let error = (0..100).find_map(|_| body.send_rest(&sender, bytes.len()).err());
            let kind = error.unwrap().kind();
            assert!(matches!(kind, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset), "{kind}");
        }

        #[test]
        fn discarded_bytes_are_counted_and_the_rest_is_read() {
            let (mut sender, mut receiver) = connection();
            sender.write_all(b"droppedkept").unwrap();
            drop(sender);
            assert_eq!(calls::discard(&receiver, &mut [0; 7]).unwrap(), 7);
            let mut rest = String::new();
            receiver.read_to_string(&mut rest).unwrap();
            assert_eq!(rest, "kept");
            assert_eq!(calls::discard(&receiver, &mut [0; 7]).unwrap(), 0);
        }

        #[test]
        fn a_threads_lower_priority_leaves_the_others_alone() {
            let priority = || rustix::process::getpriority_process(None).unwrap();
            let before = priority();
            std::thread::spawn(|| calls::lower_thread_priority(3)).join().unwrap().unwrap();
            assert_eq!(priority(), before);
        }

        #[test]
        fn the_machines_memory_and_the_open_files_are_known() {
            assert!(calls::usable_memory_bytes().unwrap() > 16 << 20);
            let _sockets: Vec<_> = (0..20).map(|_| connection()).collect();
            assert!(calls::open_file_count().unwrap() >= 40);
        }
    };
}

mod portable {
    shared_tests!(portable);
}

#[cfg(target_os = "linux")]
mod linux {
    shared_tests!(linux);

    #[test]
    fn without_a_temporary_folder_a_body_lies_in_memory() {
        let body = calls::SharedBody::in_folder("/no/such/folder".as_ref(), b"a body").unwrap();
        let (sender, mut receiver) = connection();
        assert_eq!(body.send_rest(&sender, 4).unwrap(), 4);
        let mut received = [0; 4];
        receiver.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"body");
    }

    #[test]
    fn the_process_knows_its_memory_and_its_threads() {
        assert!(calls::resident_bytes().unwrap() > 100 << 10);
        assert!(calls::thread_count().unwrap() >= 1);
    }
}

#[test]
fn work_adds_to_the_cpu_time() {
    let before = crate::cpu_time();
    std::hint::black_box(large_body());
    assert!(crate::cpu_time() > before);
}
