//! Asks for large socket buffers. Above its limit Linux grants less, but macOS refuses.

use std::io;
use std::os::fd::AsFd;

use socket2::SockRef;

/// A system that refuses this much has another fault than its limit.
const BYTES_MIN: usize = 64 << 10;

/// Makes the receive buffer as large as the system allows, up to `bytes`. Returns its size.
pub fn grow_receive(socket: &impl AsFd, bytes: usize) -> io::Result<usize> {
    let socket = SockRef::from(socket);
    largest_accepted(bytes, |size| socket.set_recv_buffer_size(size))?;
    socket.recv_buffer_size().map(crate::granted_buffer_bytes)
}

/// Makes the send buffer as large as the system allows, up to `bytes`.
pub fn grow_send(socket: &impl AsFd, bytes: usize) -> io::Result<()> {
    let socket = SockRef::from(socket);
    largest_accepted(bytes, |size| socket.set_send_buffer_size(size))
}

fn largest_accepted(
    mut bytes: usize,
    mut set: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<()> {
    loop {
        match set(bytes) {
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) && bytes > BYTES_MIN => {
                bytes /= 2;
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes that are tried with a system that gives `refusal` above `limit`, and the outcome.
    fn tried(limit: usize, refusal: i32) -> (Vec<usize>, Option<i32>) {
        let mut sizes = Vec::new();
        let outcome = largest_accepted(8 << 20, |size| {
            sizes.push(size);
            if size > limit { Err(io::Error::from_raw_os_error(refusal)) } else { Ok(()) }
        });
        (sizes, outcome.err().and_then(|error| error.raw_os_error()))
    }

    #[test]
    fn a_size_above_the_systems_limit_is_halved_until_it_fits() {
        assert_eq!(tried(8 << 20, libc::ENOBUFS), (vec![8 << 20], None));
        assert_eq!(tried(3 << 20, libc::ENOBUFS), (vec![8 << 20, 4 << 20, 2 << 20], None));
    }

    #[test]
    fn another_error_or_a_refusal_of_every_size_is_passed_on() {
        assert_eq!(tried(0, libc::EBADF), (vec![8 << 20], Some(libc::EBADF)));
        let (sizes, error) = tried(0, libc::ENOBUFS);
        assert_eq!((sizes.last(), error), (Some(&BYTES_MIN), Some(libc::ENOBUFS)));
    }

    #[test]
    fn the_granted_size_is_returned() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let granted = grow_receive(&socket, 100_000).unwrap();
        // The portable calls do not know that Linux reports the double.
        let is_doubled = cfg!(all(target_os = "linux", feature = "portable"));
        assert_eq!(granted, if is_doubled { 200_000 } else { 100_000 });
    }
}
