//! Command-line options of a load, and what follows from them.

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;

use crate::publish::{Protocol, Stream};
use crate::report::{Limits, Run};
use crate::source::{Settings, StampPlace};
use crate::units;
use crate::view::hls::crowd::HlsOptions;
use crate::view::{Signalling, Target};

/// Maximum streams and viewers: more would need the ports of several machines.
const COUNT_MAX: usize = 60_000;
/// Placeholder for a stream's name in paths, and for its number in names.
const STREAM: &str = "{stream}";
const NUMBER: &str = "{n}";

/// Options of all commands that run a load.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// The server's HTTP interface, for WHIP, WHEP and HLS. Repeat it for servers that have the
    /// same streams: viewers spread over them, and switch to the next one when theirs fails.
    /// Publishers use the first
    #[arg(long, default_value = "http://127.0.0.1:8080", value_name = "URL")]
    pub server: Vec<String>,
    /// Its SRT listener [default: the server's host, port 8890]
    #[arg(long, value_name = "HOST:PORT")]
    pub srt: Option<String>,
    /// Its RTMP listener [default: the server's host, port 1935]
    #[arg(long, value_name = "HOST:PORT")]
    pub rtmp: Option<String>,
    /// Process id of the server, on this machine: the report then includes its CPU and memory. Only
    /// with one server
    #[arg(long)]
    pub pid: Option<u32>,
    /// Its plain RTP receiver: video to this port, audio to this port plus 2
    #[arg(long, value_name = "IP:PORT")]
    pub rtp: Option<String>,
    /// Bearer token for publishing and playing
    #[arg(long, env = "HEADWATER_LOADTEST_TOKEN", hide_env_values = true)]
    pub token: Option<String>,

    /// Number of publishers by protocol, like whip:3; may be repeated
    #[arg(long, value_name = "whip|srt|rtmp|rtp:N", help_heading = "Publishers")]
    pub publish: Vec<Count>,
    /// Names of the streams; an n in braces stands for their number
    #[arg(long, default_value = "load-{n}", help_heading = "Publishers")]
    pub stream: String,
    /// Video bitrate of a stream
    #[arg(long, default_value = "2.5Mbps", value_parser = units::bitrate, help_heading = "Publishers")]
    pub bitrate: u64,
    /// Frame rate
    #[arg(long, default_value = "30", value_parser = units::fps, help_heading = "Publishers")]
    pub fps: (u32, u32),
    /// Video resolution
    #[arg(long, default_value = "1280x720", value_parser = units::size, help_heading = "Publishers")]
    pub size: (u32, u32),
    /// Keyframe interval; WHIP publishers send a keyframe on request, as browsers do
    #[arg(long, default_value = "2s", value_parser = units::duration, help_heading = "Publishers")]
    pub gop: Duration,
    /// Use B-frames (not for WHIP)
    #[arg(long, help_heading = "Publishers")]
    pub b_frames: bool,
    /// Publish no audio
    #[arg(long, help_heading = "Publishers")]
    pub no_audio: bool,
    /// Where frames carry their stamps
    #[arg(long, value_enum, default_value_t, help_heading = "Publishers")]
    pub stamp: StampPlace,
    /// Latency that SRT publishers request
    #[arg(long, default_value = "120ms", value_parser = units::duration, help_heading = "Publishers")]
    pub srt_latency: Duration,

    /// Number of WHEP viewers
    #[arg(long, default_value_t = 0, value_name = "N", help_heading = "Viewers")]
    pub whep: usize,
    /// Number of LL-HLS viewers
    #[arg(long, default_value_t = 0, value_name = "N", help_heading = "Viewers")]
    pub hls: usize,
    /// Number of LL-HLS playlist requests to keep open, to see how much memory each takes
    #[arg(long, default_value_t = 0, value_name = "N", help_heading = "Viewers")]
    pub waiting: usize,
    /// Number of live streams to view if none are published here; needs an n in braces in the name
    #[arg(long, default_value_t = 1, value_name = "N", help_heading = "Viewers")]
    pub streams: usize,
    /// Threads per kind of viewer
    #[arg(long, default_value_t = 1, help_heading = "Viewers")]
    pub threads: usize,
    /// Share of RTP packets that every WHEP viewer drops
    #[arg(long, default_value = "0%", value_parser = units::percent, help_heading = "Viewers")]
    pub drop_percent: f64,
    /// Share of WHEP viewers that stop reading and sending once connected
    #[arg(long, default_value = "0%", value_parser = units::percent, help_heading = "Viewers")]
    pub dead_percent: f64,
    /// Share of WHEP viewers that lose a fifth of their packets
    #[arg(long, default_value = "0%", value_parser = units::percent, help_heading = "Viewers")]
    pub lossy_percent: f64,

    /// Time over which the viewers join
    #[arg(long, default_value = "5s", value_parser = units::duration, help_heading = "Course")]
    pub ramp: Duration,
    /// Measured time after the ramp
    #[arg(long, default_value = "30s", value_parser = units::duration, help_heading = "Course")]
    pub hold: Duration,
    /// Viewers of each kind replaced per second
    #[arg(long, default_value_t = 0.0, value_name = "RATE", help_heading = "Course")]
    pub churn: f64,
    /// Additional WHEP viewers that join within one second, a third into the measured time
    #[arg(long, default_value_t = 0, value_name = "N", help_heading = "Course")]
    pub flash: usize,

    /// WHIP endpoint
    #[arg(long, default_value = "/whip/{stream}", help_heading = "Other servers")]
    pub whip_path: String,
    /// Signalling of WebRTC viewers
    #[arg(long, value_enum, default_value_t, help_heading = "Other servers")]
    pub signalling: Signalling,
    /// WHEP endpoint
    #[arg(long, default_value = "/whep/{stream}", help_heading = "Other servers")]
    pub whep_path: String,
    /// Path of the multivariant playlist, or its whole URL, which may be https:// with --http 2.
    /// These viewers follow no redirect, so the default asks a node for none
    #[arg(
        long,
        default_value = "/hls/{stream}/index.m3u8?redirects=2",
        help_heading = "Other servers"
    )]
    pub hls_path: String,
    /// SRT stream id of publishers
    #[arg(long, default_value = "publish:{stream}", help_heading = "Other servers")]
    pub srt_streamid: String,
    /// RTMP application; the stream's name is the key
    #[arg(long, default_value = "live", help_heading = "Other servers")]
    pub rtmp_app: String,

    /// Options of LL-HLS viewers.
    #[command(flatten)]
    pub hls_options: HlsOptions,
    /// Limits that the run must keep.
    #[command(flatten)]
    pub limits: Limits,
}

/// A number of publishers of one protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Count {
    /// The protocol.
    pub protocol: Protocol,
    /// Their number.
    pub count: usize,
}

impl FromStr for Count {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not like whip:3, srt:1 or rtmp:10");
        let (name, count) = text.split_once(':').unwrap_or((text, "1"));
        let protocol = Protocol::ALL.into_iter().find(|protocol| protocol.name() == name);
        let count = count.parse().ok().filter(|count| *count <= COUNT_MAX).ok_or_else(wrong)?;
        Ok(Self { protocol: protocol.ok_or_else(wrong)?, count })
    }
}

impl Options {
    /// Checks for contradictions.
    ///
    /// # Errors
    /// There is one; the message names the remedy.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let viewers = self.whep.max(self.hls).max(self.flash).max(self.waiting);
        let publishers: usize = self.publish.iter().map(|count| count.count).sum();
        if publishers + viewers == 0 {
            bail!("nothing to do: give --publish whip:1 and --whep 10, or --hls 10");
        }
        if publishers.max(viewers).max(self.streams) > COUNT_MAX {
            bail!("at most {COUNT_MAX} streams, and {COUNT_MAX} viewers of each kind");
        }
        if self.pid.is_some() && self.server.len() > 1 {
            bail!(
                "--pid measures one process, but the viewers spread over all servers: give one \
                 --server, or omit --pid"
            );
        }
        let by_rtp = self.publish.iter().filter(|count| count.protocol == Protocol::Rtp);
        if by_rtp.map(|count| count.count).sum::<usize>() > 1 {
            bail!("--rtp gives the ports of one stream: publish only one by rtp");
        }
        if publishers > 1 && !self.stream.contains(NUMBER) {
            bail!("--stream needs {NUMBER} if there are several publishers");
        }
        if self.dead_percent + self.lossy_percent > 1.0 {
            bail!("--dead-percent and --lossy-percent together exceed 100 %");
        }
        if !(0.0..=10_000.0).contains(&self.churn) {
            bail!("--churn must be 0 to 10000 viewers per second");
        }
        let whip = self.publish.iter().any(|count| count.protocol == Protocol::Whip);
        if self.b_frames && whip {
            bail!("WebRTC cannot carry B-frames: publish by srt or rtmp with --b-frames");
        }
        Ok(())
    }

    /// Video and audio settings of the streams.
    pub(super) fn settings(&self) -> Settings {
        Settings {
            width: self.size.0,
            height: self.size.1,
            fps: self.fps,
            bitrate: self.bitrate,
            gop_s: self.gop.as_secs_f64(),
            b_frames: self.b_frames,
            audio: !self.no_audio,
            stamp: self.stamp,
        }
    }

    /// The streams to publish.
    ///
    /// # Errors
    /// An address lacks its host.
    pub(super) fn to_publish(&self) -> anyhow::Result<Vec<Stream>> {
        let protocols = self.publish.iter().flat_map(|of| vec![of.protocol; of.count]);
        let streams = protocols.enumerate().map(|(number, protocol)| {
            let name = self.name(protocol, number);
            let (address, name) = match protocol {
                Protocol::Whip => (self.url(&self.whip_path, &name), name),
                Protocol::Srt => {
                    (self.address(&self.srt, 8_890)?, self.srt_streamid.replace(STREAM, &name))
                }
                Protocol::Rtmp => (self.address(&self.rtmp, 1_935)?, name),
                Protocol::Rtp => (self.rtp.clone().context("--publish rtp needs --rtp")?, name),
            };
            anyhow::Ok(Stream {
                protocol,
                address,
                name,
                number: u32::try_from(number)?,
                settings: self.settings(),
                token: self.token.clone(),
                srt_latency: self.srt_latency,
            })
        });
        streams.collect()
    }

    /// Name of a stream at the server; for RTMP application and key.
    fn name(&self, protocol: Protocol, number: usize) -> String {
        let name = self.stream.replace(NUMBER, &number.to_string());
        match protocol {
            Protocol::Rtmp => format!("{}/{name}", self.rtmp_app),
            Protocol::Whip | Protocol::Srt | Protocol::Rtp => name,
        }
    }

    /// The servers and every stream's path for viewers.
    pub(super) fn target(&self, path: &str) -> Target {
        let protocols = self.publish.iter().flat_map(|of| vec![of.protocol; of.count]);
        let mut names: Vec<_> =
            protocols.enumerate().map(|(number, protocol)| self.name(protocol, number)).collect();
        if names.is_empty() {
            names = (0..self.streams).map(|n| self.name(Protocol::Whip, n)).collect();
        }
        Target {
            servers: self.server.clone(),
            paths: names.iter().map(|name| path.replace(STREAM, name)).collect(),
            signalling: self.signalling,
            token: self.token.clone(),
            frame_interval_us: self.settings().frame_interval_us(),
        }
    }

    fn url(&self, path: &str, name: &str) -> String {
        Target::url(self.first_server(), &path.replace(STREAM, name))
    }

    /// The server that is published to and whose metrics are read.
    pub(super) fn first_server(&self) -> &str {
        self.server.first().map_or("", String::as_str)
    }

    /// The address given, or `port` at the first server's host.
    fn address(&self, given: &Option<String>, port: u16) -> anyhow::Result<String> {
        if let Some(given) = given {
            return Ok(given.clone());
        }
        let uri: http::Uri = self.first_server().parse().context("--server is not a URL")?;
        Ok(format!("{}:{port}", uri.host().context("--server has no host")?))
    }

    /// The report's description of the run.
    pub(super) fn describe(&self, began_us: u64) -> Run {
        Run {
            server: self.server.join(", "),
            command: shown(std::env::args()),
            began_us,
            measured_s: 0.0,
            fps: f64::from(self.fps.0) / f64::from(self.fps.1.max(1)),
            bitrate: self.bitrate,
            size: self.size,
        }
    }
}

/// The command line without its token.
fn shown(arguments: impl Iterator<Item = String>) -> String {
    let mut secret = false;
    let shown = arguments.map(|argument| {
        let hides = std::mem::replace(&mut secret, argument == "--token");
        if hides || argument.starts_with("--token=") { "(hidden)".to_owned() } else { argument }
    });
    shown.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        options: Options,
    }

    fn options(arguments: &str) -> Options {
        let arguments = ["x"].into_iter().chain(arguments.split_whitespace());
        Cli::try_parse_from(arguments).unwrap_or_else(|error| panic!("{error}")).options
    }

    #[test]
    fn each_stream_is_viewed_where_it_is_published() {
        let options =
            options("--server http://h:1 --publish whip:2 --publish srt:1 --publish rtmp --whep 5");
        options.check().unwrap();
        let published = options.to_publish().unwrap();
        let addresses: Vec<_> = published.iter().map(|s| (&*s.address, &*s.name)).collect();
        assert_eq!(
            addresses,
            [
                ("http://h:1/whip/load-0", "load-0"),
                ("http://h:1/whip/load-1", "load-1"),
                ("h:8890", "publish:load-2"),
                ("h:1935", "live/load-3"),
            ]
        );
        assert_eq!(
            options.target(&options.whep_path).paths,
            ["/whep/load-0", "/whep/load-1", "/whep/load-2", "/whep/live/load-3"]
        );
    }

    #[test]
    fn streams_that_are_already_live_can_be_viewed() {
        let options = options("--stream show --hls 3");
        options.check().unwrap();
        assert!(options.to_publish().unwrap().is_empty());
        let target = options.target(&options.hls_path);
        assert_eq!(target.servers, ["http://127.0.0.1:8080"]);
        assert_eq!(target.paths, ["/hls/show/index.m3u8?redirects=2"]);
    }

    #[test]
    fn contradictions_are_refused() {
        for wrong in [
            "",
            "--publish whip:2 --stream one",
            "--publish whip:1 --b-frames",
            "--publish rtp:2",
            "--whep 1 --dead-percent 60 --lossy-percent 60",
            "--whep 1 --churn=-1",
            "--whep 100000",
            "--whep 1 --pid 1 --server http://a --server http://b",
        ] {
            assert!(options(wrong).check().is_err(), "{wrong}");
        }
        options("--whep 1 --pid 1 --server http://a").check().unwrap();
    }

    #[test]
    fn a_token_is_not_shown_in_the_report() {
        for (line, expected) in [
            ("run --token s3cret --whep 1", "run --token (hidden) --whep 1"),
            ("run --token=s3cret --whep 1", "run (hidden) --whep 1"),
        ] {
            assert_eq!(shown(line.split(' ').map(str::to_owned)), expected);
        }
    }

    #[test]
    fn publishers_are_counted_by_protocol() {
        assert_eq!("srt:3".parse(), Ok(Count { protocol: Protocol::Srt, count: 3 }));
        assert_eq!("whip".parse(), Ok(Count { protocol: Protocol::Whip, count: 1 }));
        for wrong in ["", "rist:1", "whip:x", "whip:-1", "whip:1000000"] {
            assert!(wrong.parse::<Count>().is_err(), "{wrong}");
        }
    }
}
