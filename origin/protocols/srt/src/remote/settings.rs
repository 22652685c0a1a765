//! The options in an `srt://` URL, with ffmpeg's names and units.

use std::time::Duration;

use headwater_access::request::percent_decoded;
use headwater_media::ts::PACKET_BYTES;

use crate::STREAM_ID_BYTES_MAX;
use crate::options::{SrtOptions, passphrase_allowed};

/// ffmpeg counts the latency in microseconds, and other programs in milliseconds. From this value on
/// it is the former: less would be no time for a retransmission.
const MICROS_MIN: u64 = 10_000;

/// Which side opens the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Caller,
    Listener,
    Rendezvous,
}

/// How to connect to a source or a target.
#[derive(Clone)]
pub struct RemoteSettings {
    pub(super) options: SrtOptions,
    pub(super) role: Role,
    pub(super) stream_id: String,
    pub(super) key_length: usize,
    pub(super) local_port: Option<u16>,
}

impl RemoteSettings {
    /// Whether this side alone opens the connection, so that the other need not know its address.
    #[doc(hidden)]
    #[must_use]
    pub fn is_caller(&self) -> bool {
        self.role == Role::Caller
    }

    /// Reads what follows a URL's `?`. Options that tune only libsrt are ignored.
    ///
    /// # Errors
    /// The rule that a value breaks.
    pub fn parse(query: &str) -> Result<Self, &'static str> {
        let mut settings = Self {
            options: SrtOptions::default(),
            role: Role::Caller,
            stream_id: String::new(),
            key_length: 16,
            local_port: None,
        };
        let mut latency = None;
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            let text = percent_decoded(&value.replace('+', " ")).into_owned();
            let number = text.parse::<u64>().ok();
            match name {
                "streamid" | "srt_streamid" if text.len() <= STREAM_ID_BYTES_MAX => {
                    settings.stream_id = text
                }
                "streamid" | "srt_streamid" => return Err("streamid has 512 bytes at most"),
                "passphrase" if text.is_empty() => {}
                "passphrase" if passphrase_allowed(&text) => {
                    settings.options.passphrase = Some(text)
                }
                "passphrase" => return Err("passphrase has 10 to 79 characters"),
                "pbkeylen" => match number {
                    Some(0) => {}
                    Some(bytes @ (16 | 24 | 32)) => settings.key_length = bytes as usize,
                    _ => return Err("pbkeylen is 16, 24 or 32"),
                },
                "latency" | "rcvlatency" | "peerlatency" | "tsbpddelay" => {
                    latency =
                        latency.max(Some(match number.ok_or("latency is a whole number")? {
                            micros @ MICROS_MIN.. => Duration::from_micros(micros),
                            millis => Duration::from_millis(millis),
                        }));
                }
                "mode" => settings.role = role(&text)?,
                "pkt_size" | "payload_size" => {
                    let packets =
                        number.ok_or("pkt_size is a whole number")? as usize / PACKET_BYTES;
                    settings.options.payload_size = packets.clamp(1, 7) * PACKET_BYTES;
                }
                "localport" => {
                    settings.local_port = Some(text.parse().map_err(|_| "localport is a port")?)
                }
                _ => {}
            }
        }
        let longest = Duration::from_millis(u16::MAX.into());
        settings.options.latency = latency.unwrap_or(settings.options.latency).min(longest);
        Ok(settings)
    }
}

fn role(mode: &str) -> Result<Role, &'static str> {
    match mode {
        "caller" | "client" => Ok(Role::Caller),
        "listener" | "server" => Ok(Role::Listener),
        "rendezvous" => Ok(Role::Rendezvous),
        _ => Err("mode is caller, listener or rendezvous"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_id_keeps_its_hash_and_the_latency_has_either_unit() {
        for query in
            ["streamid=#!::u=ann,r=a&latency=300", "latency=300000&streamid=%23!::u%3Dann,r=a"]
        {
            let settings = RemoteSettings::parse(query).unwrap();
            assert_eq!(settings.stream_id, "#!::u=ann,r=a");
            assert_eq!(settings.options.latency, Duration::from_millis(300));
        }
        for query in ["passphrase=short", "pbkeylen=20", "latency=low", "mode=both"] {
            let name = query.split_once('=').unwrap().0;
            assert!(RemoteSettings::parse(query).is_err_and(|rule| rule.starts_with(name)));
        }
    }
}
