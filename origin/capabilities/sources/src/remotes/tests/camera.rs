//! An RTSP camera whose every answer and packet a test can change.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

pub(super) use crate::fuzz::samples::h264::{PPS, SPS};
use crate::remotes::dial::Socket;
use crate::remotes::rtsp::field;

pub(super) const GOP: u32 = 10;
pub(super) const FRAME_TICKS: u32 = 3_600;
const FRAME_INTERVAL: Duration = Duration::from_millis(40);
const FRAMES_MAX: u32 = 1_500;
const FRAGMENT_BYTES: usize = 1_000;

pub(super) const VIDEO: &str =
    "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=control:track1\r\n";
const SESSION: &str = "v=0\r\no=- 1 1 IN IP4 0.0.0.0\r\ns=Camera\r\nc=IN IP4 0.0.0.0\r\nt=0 0\r\n";

/// The slice of the frame with this number, which [`number_of`] finds at its end.
pub(super) fn slice(number: u32) -> Vec<u8> {
    let (header, size): (&[u8], _) = if number.is_multiple_of(GOP) {
        (b"\x65\x88\x84\x0b", 2_500)
    } else {
        (b"\x41\x9a\x38\x15", 60)
    };
    [header, &vec![0x55; size], &[0x80 | (number >> 7) as u8, 0x80 | number as u8]].concat()
}

pub(super) fn number_of(frame: &[u8]) -> u32 {
    let [high, low] = *frame.last_chunk().unwrap();
    u32::from(high & 0x7f) << 7 | u32::from(low & 0x7f)
}

/// A unit as one payload, or as fragments.
pub(super) fn payloads(unit: &[u8]) -> Vec<Vec<u8>> {
    if unit.len() <= FRAGMENT_BYTES {
        return vec![unit.into()];
    }
    let last = (unit.len() - 2) / FRAGMENT_BYTES;
    let fragment = |(at, data): (usize, &[u8])| {
        let flags = u8::from(at == 0) << 7 | u8::from(at == last) << 6 | unit[0] & 31;
        [&[unit[0] & 0x60 | 28, flags], data].concat()
    };
    unit[1..].chunks(FRAGMENT_BYTES).enumerate().map(fragment).collect()
}

#[derive(Clone)]
pub(super) struct Packet {
    pub(super) channel: u8,
    pub(super) payload_type: u8,
    pub(super) marker: bool,
    pub(super) timestamp: u32,
    pub(super) ssrc: u32,
    pub(super) payload: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) url: String,
    headers: Vec<String>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers
            .iter()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
            .unwrap_or_default()
    }
}

/// What a test changes. By default the camera follows the standards.
#[derive(Clone)]
pub(super) struct Camera {
    /// The description after the session's lines.
    pub(super) media: Vec<u8>,
    /// Changes the status and the headers, such as `200 OK\r\nSession: 1\r\n`, of a response.
    pub(super) answer: fn(&Request, &mut String),
    /// Changes the packets of the frame with a number.
    pub(super) packets: fn(u32, &mut Vec<Packet>),
    /// Changes them as they are on the wire.
    pub(super) wire: fn(u32, &mut Vec<Vec<u8>>),
    pub(super) tls: Option<TlsAcceptor>,
}

impl Default for Camera {
    fn default() -> Self {
        Self {
            media: VIDEO.into(),
            answer: |_, _| {},
            packets: |_, _| {},
            wire: |_, _| {},
            tls: None,
        }
    }
}

/// A camera that listens.
pub(super) struct Listening {
    pub(super) address: SocketAddr,
    pub(super) requests: Arc<Mutex<Vec<Request>>>,
}

impl Camera {
    pub(super) async fn listen(self) -> Listening {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listening =
            Listening { address: listener.local_addr().unwrap(), requests: Arc::default() };
        let requests = Arc::clone(&listening.requests);
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let (camera, requests) = (self.clone(), Arc::clone(&requests));
                tokio::spawn(async move {
                    let socket: Box<dyn Socket> = match &camera.tls {
                        Some(tls) => Box::new(tls.accept(tcp).await.ok()?),
                        None => Box::new(tcp),
                    };
                    camera.serve(socket, &requests).await
                });
            }
        });
        listening
    }

    async fn serve(&self, socket: Box<dyn Socket>, seen: &Mutex<Vec<Request>>) -> Option<()> {
        let ((input, mut output), (sender, mut requests)) =
            (tokio::io::split(socket), mpsc::channel(1));
        tokio::spawn(async move {
            let mut input = BufReader::new(input);
            while let Some(request) = read_request(&mut input).await {
                sender.send(request).await.ok()?;
            }
            Some(())
        });
        let (udp, mut udp_port) = (UdpSocket::bind("127.0.0.1:0").await.ok()?, None);
        let (mut ticks, mut next, mut sequences) =
            (tokio::time::interval(FRAME_INTERVAL), None, Vec::new());
        loop {
            tokio::select! {
                request = requests.recv() => {
                    let request = request?;
                    seen.lock().push(request.clone());
                    let ports = field(request.header("Transport"), "client_port");
                    udp_port = udp_port.or(ports.and_then(|ports| ports.split('-').next()?.parse::<u16>().ok()));
                    if request.method == "PLAY" {
                        next = Some(0);
                        ticks.reset();
                    }
                    output.write_all(&self.response(&request)).await.ok()?;
                }
                _ = ticks.tick(), if next.is_some_and(|next| next < FRAMES_MAX) => {
                    let number = next.replace(next? + 1)?;
                    for bytes in self.frame(number, &mut sequences) {
                        match udp_port {
                            Some(port) => drop(udp.send_to(&bytes[4..], ("127.0.0.1", port)).await),
                            None if bytes.is_empty() => return None,
                            None => output.write_all(&bytes).await.ok()?,
                        }
                    }
                }
            }
            output.flush().await.ok()?;
        }
    }

    fn response(&self, request: &Request) -> Vec<u8> {
        let mut head = match request.method.as_str() {
            "RTSP/1.0" => return Vec::new(),
            "SETUP" => format!(
                "200 OK\r\nSession: 7;timeout=60\r\nTransport: {}\r\n",
                request.header("Transport")
            ),
            _ => "200 OK\r\n".into(),
        };
        (self.answer)(request, &mut head);
        if !head.contains("CSeq") {
            head += &format!("CSeq: {}\r\n", request.header("CSeq"));
        }
        let is_description = request.method == "DESCRIBE" && head.starts_with("200");
        let body =
            if is_description { [SESSION.as_bytes(), &self.media].concat() } else { Vec::new() };
        [format!("RTSP/1.0 {head}Content-Length: {}\r\n\r\n", body.len()).into_bytes(), body]
            .concat()
    }

    /// A frame's packets, each after its `$`. `sequences` has each sender's last number.
    fn frame(&self, number: u32, sequences: &mut Vec<(u32, u16)>) -> Vec<Vec<u8>> {
        let sets = [SPS.to_vec(), PPS.to_vec()].into_iter().filter(|_| number.is_multiple_of(GOP));
        // It wraps within the first second.
        let timestamp = (number * FRAME_TICKS).wrapping_sub(50_000);
        let packet = |payload| Packet {
            channel: 0,
            payload_type: 96,
            marker: false,
            timestamp,
            ssrc: 1,
            payload,
        };
        let mut packets: Vec<_> = sets.chain(payloads(&slice(number))).map(packet).collect();
        packets.last_mut().unwrap().marker = true;
        (self.packets)(number, &mut packets);
        let encode = |packet: &Packet| {
            let known = sequences.iter().position(|(ssrc, _)| *ssrc == packet.ssrc);
            let last =
                known.map_or(65_520 ^ (packet.ssrc as u16) << 8, |at| sequences.swap_remove(at).1);
            sequences.push((packet.ssrc, last.wrapping_add(1)));
            let length = (12 + packet.payload.len() as u16).to_be_bytes();
            let start = [
                b'$',
                packet.channel,
                length[0],
                length[1],
                0x80,
                u8::from(packet.marker) << 7 | packet.payload_type,
            ];
            [
                &start[..],
                &last.wrapping_add(1).to_be_bytes(),
                &packet.timestamp.to_be_bytes(),
                &packet.ssrc.to_be_bytes(),
                &packet.payload,
            ]
            .concat()
        };
        let mut wire = packets.iter().map(encode).collect();
        (self.wire)(number, &mut wire);
        wire
    }
}

/// The next request, or response, past the client's reports.
async fn read_request(input: &mut (impl tokio::io::AsyncBufRead + Unpin)) -> Option<Request> {
    while input.fill_buf().await.ok()?.first() == Some(&b'$') {
        let length = input.read_u32().await.ok()? & 0xffff;
        input.read_exact(&mut vec![0; length as usize]).await.ok()?;
    }
    let (mut lines, mut headers) = (input.lines(), Vec::new());
    let first = lines.next_line().await.ok()??;
    while let Some(line) = lines.next_line().await.ok()?.filter(|line| !line.is_empty()) {
        headers.push(line);
    }
    let mut words = first.split(' ');
    Some(Request { method: words.next()?.into(), url: words.next()?.into(), headers })
}
