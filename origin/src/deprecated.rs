//! Old paths and names of public items.

#[deprecated(note = "use the crate `headwater-access`")]
pub use headwater_access as auth;
#[deprecated(note = "use `headwater_hls::packager`")]
pub use headwater_hls::packager;
#[deprecated(note = "use `headwater_live::layers`")]
pub use headwater_live::layers as pictures;
#[deprecated(note = "use the crate `headwater-live`")]
pub use headwater_live::{clock, sessions, streams};

/// Now in the crates `headwater-live`, `headwater-rtmp` and `headwater-srt`.
pub mod ingest {
    #[deprecated(note = "use `headwater_live::ingest`")]
    pub use headwater_live::ingest::*;
    #[deprecated(note = "use the crate `headwater-rtmp`")]
    pub use headwater_rtmp as rtmp;
    #[deprecated(note = "use the crate `headwater-srt`")]
    pub use headwater_srt::{self as srt, ts};

    #[deprecated(note = "use `headwater::whip`")]
    pub use crate::whip;
}

/// Now the crate `headwater-transcode`.
pub mod transcode {
    /// Now `headwater_transcode::audio`.
    pub mod audio {
        #[deprecated(note = "use `headwater_transcode::audio`")]
        pub use headwater_transcode::audio::*;

        #[deprecated(note = "use `headwater::http::HlsAudio`")]
        pub use crate::http::HlsAudio;
    }
}

pub(crate) mod http {
    #[deprecated(note = "use `headwater_hls::service`")]
    pub use headwater_hls::service::{self as hls, SharedWriter as Seat};

    pub(crate) mod api {
        #[deprecated(note = "use `ArrivalView`")]
        pub use crate::http::api::ArrivalView as ComingView;
    }
}

pub(crate) mod bridge {
    #[deprecated(note = "use `TreeOverrides`")]
    pub use crate::bridge::TreeOverrides as TreeWish;
}

pub(crate) mod logging {
    #[deprecated(note = "use `LogGuard`")]
    pub use crate::logging::LogGuard as Written;
}

pub(crate) mod ownership {
    #[deprecated(note = "use `headwater_live::ownership`")]
    pub use headwater_live::ownership::{Ask, ClaimError, Granted, News, Ownership, Pulse};

    /// Replaced by `headwater_live::ownership::Standalone` and `headwater_media::upstream::NoUpstream`.
    pub mod alone {
        use std::sync::Arc;

        use async_trait::async_trait;
        use headwater_cluster::command::{Claim, Command, NodeInfo, Role};
        use headwater_cluster::id::{Incarnation, NodeId, NodeName, Region, WallTime};
        use headwater_cluster::state::State;
        use headwater_cluster::view::View;
        use headwater_live::ownership::{Ask, ClaimError, Granted, News, Ownership};
        use headwater_media::{DiscontinuitySeq, Epoch, SessionId, StreamName};
        use headwater_relay::pulls::{PullOptions, Pulls};
        use parking_lot::Mutex;

        use headwater_mesh::ownership::granted;

        const NODE: NodeId = NodeId(1);
        const START: Incarnation = Incarnation(1);

        /// A pull table with default options, for a standalone node.
        #[must_use]
        pub fn pulls() -> Pulls {
            Pulls::new(PullOptions::default())
        }

        /// A cluster of one, in memory.
        pub struct Alone {
            state: Mutex<(u64, State)>,
        }

        impl Alone {
            /// A directory that knows this node and no stream.
            #[must_use]
            pub fn new() -> Arc<Self> {
                let alone = Self { state: Mutex::new((0, State::default())) };
                if let (Ok(name), Ok(region)) = (NodeName::parse("alone"), Region::parse("here")) {
                    alone.apply(&Command::PutNode(NodeInfo {
                        id: NODE,
                        name,
                        role: Role::Origin,
                        region,
                        address: String::new(),
                        http: Vec::new(),
                        capacity_mbps: 1_000,
                        incarnation: START,
                    }));
                }
                Arc::new(alone)
            }

            fn apply(&self, command: &Command) -> headwater_cluster::command::Answer {
                let mut state = self.state.lock();
                state.0 += 1;
                let index = state.0;
                state.1.apply(index, command)
            }

            /// The current view of the directory.
            #[must_use]
            pub fn view(&self) -> View {
                View::from(self.state.lock().1.directory())
            }
        }

        #[async_trait]
        impl Ownership for Alone {
            async fn claim(&self, ask: Ask) -> Result<Granted, ClaimError> {
                let view = self.view();
                let expects = view.epoch_of(&ask.stream);
                let known = view.stream(&ask.stream).is_some();
                let first_group = if known { Default::default() } else { ask.floor };
                let claim = Claim {
                    stream: ask.stream.clone(),
                    node: NODE,
                    incarnation: START,
                    session: ask.session,
                    expects,
                    takeover: ask.takeover,
                    owner_answered: false,
                    first_group,
                    discontinuity: DiscontinuitySeq(0),
                    cut: Vec::new(),
                    now: WallTime(0),
                };
                let answer = self.apply(&Command::Claim(claim));
                granted(answer, &ask, |node| node.to_string()).map(Granted::from)
            }

            fn is_elsewhere(&self, _: &StreamName) -> bool {
                false
            }

            fn publisher_elsewhere(&self, _: &StreamName) -> Option<SessionId> {
                None
            }

            fn is_over(&self, stream: &StreamName, epoch: Epoch) -> bool {
                self.view().epoch_of(stream) > epoch
            }

            async fn told(&self) {}

            fn tell(&self, news: News) {
                match news {
                    News::Paused(stop) => self.apply(&Command::Pause(stop)),
                    News::Released(stop) => self.apply(&Command::Release(stop)),
                    News::Extend(streams) => {
                        self.apply(&Command::Extend { node: NODE, incarnation: START, streams })
                    }
                };
            }
        }
    }
}
