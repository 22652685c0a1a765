//! Publishes frames into a stream of an embedded node: a minute of a tone, as Opus.
//!
//! `cargo run --example publish`, then open <http://127.0.0.1:8080/play/tone>.
#![allow(clippy::print_stdout, reason = "an example prints")]

use std::f64::consts::TAU;
use std::time::Duration;

use headwater::config::{Config, RawConfig};
use headwater::http::App;
use headwater::node::Node;
use headwater_live::ingest::RawFrame;
use headwater_live::sessions::{Role, SessionInfo};
use headwater_media::codec::opus::OpusConfig;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName};
use tokio_util::sync::CancellationToken;

const SAMPLE_RATE: u32 = 48_000;
/// 20 ms.
const FRAME_SAMPLES: u32 = 960;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let node = Node::bind(Config::from_raw(RawConfig::default())?).await?;
    let (app, shutdown) = (node.app().clone(), CancellationToken::new());
    let running = tokio::spawn(node.run(shutdown.clone()));
    println!("open http://127.0.0.1:8080/play/tone");
    let published = publish_tone(&app, StreamName::parse("tone")?).await;
    shutdown.cancel();
    running.await?.and(published)
}

async fn publish_tone(app: &App, stream: StreamName) -> anyhow::Result<()> {
    // The API lists the session; the stream is ours until the publisher is dropped.
    let peer = ([127, 0, 0, 1], 0).into();
    let info = SessionInfo { role: Role::Publisher, protocol: "example", stream, peer };
    let session = app.sessions.open(info)?;
    let mut publisher = app.streams.publish(&session.info().stream, &session).await?;

    let track = publisher.add_track(MediaKind::Audio)?;
    let config = OpusConfig { channels: 1, pre_skip: 312, input_sample_rate: SAMPLE_RATE };
    publisher.configure(track, Codec::Opus(config))?;

    let mut encoder =
        opus::Encoder::new(SAMPLE_RATE, opus::Channels::Mono, opus::Application::Audio)?;
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    for first in (0..60 * SAMPLE_RATE).step_by(FRAME_SAMPLES as usize) {
        ticks.tick().await;
        let sample = |n| 0.1 * (TAU * 440.0 * f64::from(n) / f64::from(SAMPLE_RATE)).sin() as f32;
        let samples: Vec<f32> = (first..first + FRAME_SAMPLES).map(sample).collect();
        let payload = encoder.encode_vec_float(&samples, 1_275)?.into();
        let pts = MediaTime::new(first.into(), ClockRate::OPUS);
        let frame = RawFrame { pts, dts: pts, keyframe: true, capture: None, payload };
        publisher.push(track, frame, app.clock.now())?;
    }
    Ok(())
}
