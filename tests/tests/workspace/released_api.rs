//! Every public path of the first release, and the node's of the second. The test is that this file
//! compiles: never remove a path.
#![allow(deprecated, unused_imports, reason = "names old items without using them")]

#[rustfmt::skip]
const _: () = {
    { use headwater::assets::{Asset, find, respond}; }
    { use headwater::auth::{Access, Action, Caller, Denied, Nearness}; }
    { use headwater::bridge::{Bridge, BridgeParts, HopReport, TreeWish}; }
    { use headwater::cli::{main}; }
    { use headwater::clock::{Clock}; }
    { use headwater::config::{Auth, BaseUrl, BitRate, ByteSize, Cluster, Config, ConfigError,
        ConfigErrors, Demo, FlagValue, General, Hls, HlsAudio, HostPort, Http, IceServer, Ingest,
        Input, KeyDoc, Limits, Log, LogFilter, LogFormat, Media, NodeRole, Origin, Passphrase,
        RawConfig, Reading, Relay, Rtmp, SecondPublisher, Section, SetError, Srt, StreamGlob, Value,
        WebRtc, default_file}; }
    { use headwater::demo::{DemoError, DemoOptions, run}; }
    { use headwater::fuzz::{hls_request, http_head, rtmp_session}; }
    { use headwater::http::{Addresses, App, Health, Problem, Quorum, Routes, SDP_BYTES_MAX, Seat,
        WebRtcSessions}; }
    { use headwater::http::api::{ClusterNodeView, ClusterView, ComingView, HopView, JoinTokenView,
        LoadView, NodeView, Quorum, ResolutionView, SessionList, SessionView, StreamList,
        StreamView, TrackView, TreeNodeView, TreeView}; }
    { use headwater::http::health::{Health, Report}; }
    { use headwater::http::hls::{AudioCodec, Demand, HlsBody, HlsOptions, HlsService, NoDemand,
        Reply, viewers, viewers_in_all}; }
    { use headwater::http::problem::{PROBLEM_TYPE, Problem}; }
    { use headwater::http::server::{HttpOptions, HttpServer, Local, Peer, Service}; }
    { use headwater::http::webrtc::{WebRtcSessions}; }
    { use headwater::ingest::{EndReason, IngestOptions, Publisher, PushError, RawFrame, TrackId}; }
    { use headwater::ingest::rtmp::{RtmpDeps, RtmpOptions, RtmpServer}; }
    { use headwater::ingest::rtmp::amf0::{AmfError, DEPTH_MAX, VALUES_MAX, Value, decode_all,
        encode}; }
    { use headwater::ingest::rtmp::chunk::{CHUNK_BYTES_DEFAULT, ChunkLimits, ChunkReader,
        ChunkWriter, Message}; }
    { use headwater::ingest::rtmp::error::{RtmpError}; }
    { use headwater::ingest::rtmp::flv::{AudioCodec, AudioTag, FlvError, MODIFIERS_MAX, Parsed,
        TagHeader, VideoCodec, VideoTag, parse_audio, parse_video, split_tag, tag_header}; }
    { use headwater::ingest::rtmp::flv::audio::{AudioCodec, AudioTag, parse_audio}; }
    { use headwater::ingest::rtmp::flv::video::{VideoCodec, VideoTag, parse_video}; }
    { use headwater::ingest::rtmp::handshake::{Handshake}; }
    { use headwater::ingest::rtmp::reply::{Replies}; }
    { use headwater::ingest::rtmp::session::{Event, PublishRequest, Refusal, Session,
        SessionLimits}; }
    { use headwater::ingest::rtmp::target::{TEXT_BYTES_MAX, check_app, stream_name, token}; }
    { use headwater::ingest::rtmp::tracks::{TagError, TrackEvent, TrackFrame, Tracks}; }
    { use headwater::ingest::srt::{Mode, PASSPHRASE_BYTES, STREAM_ID_BYTES_MAX, SrtDeps, SrtOptions,
        SrtServer, StreamId, StreamIdError}; }
    { use headwater::ingest::ts::{TsCounts, TsIngest}; }
    { use headwater::ingest::whip::{WhipSink}; }
    { use headwater::logging::{Written, install}; }
    { use headwater::metrics::{install, render, upkeep}; }
    { use headwater::node::{Node, Record, read_record}; }
    { use headwater::ownership::{Ask, ClaimError, Clustered, Granted, News, NewsQueue, Ownership,
        Pulse, StreamsHolder}; }
    { use headwater::ownership::alone::{Alone, pulls}; }
    { use headwater::packager::{Audience, AudioChoice, Encoding, Flavour, Packager, PackagerOptions,
        Rates, Rendition, Rope, StreamRenditions, Version, WindowOptions, taken_micros}; }
    { use headwater::packager::multivariant::{AudioChoice, Entry, render}; }
    { use headwater::packager::parts::{Cut, Cutter, Part, frames_in_parts, sequence_number}; }
    { use headwater::packager::playlist::{FIRST_LINE, Report, hold_back_micros, render, skippable};
        }
    { use headwater::packager::snapshot::{Find, FoundPart, Init, Reload, Segment, SegmentState,
        Snapshot}; }
    { use headwater::packager::window::{LISTED_SEGMENTS_MAX, Window, WindowOptions}; }
    { use headwater::pictures::{Climb, is_beside, keeps_up, newest, pixels, resolution}; }
    { use headwater::sessions::{Dismissal, OpenError, Role, SessionCounters, SessionHandle,
        SessionInfo, SessionSnapshot, Sessions}; }
    { use headwater::streams::{MadeTracks, MadeWriter, Policy, PublishError, Standing,
        StreamSnapshot, Streams, StreamsOptions}; }
    { use headwater::transcode::audio::{AudioBridges, AudioOptions, AudioTarget, HlsAudio,
        Listening, MadeHere, go_on}; }
    { use headwater_cluster::campaign::{Campaign, LastVote, TURN}; }
    { use headwater_cluster::claim::{ASK_MAX, ATTEMPTS_MAX, Claiming, Progress, Step, TrackProgress,
        Wish}; }
    { use headwater_cluster::cluster::{ClaimError, Cluster, ClusterOptions, ClusterStatus, Fault,
        Join, NO_QUORUM, NodeStatus, OpenError, ProposeError, RecoverError, Recovered, Timings,
        TokenError, recover_force}; }
    { use headwater_cluster::command::{Answer, COMMAND_VERSION, Claim, Command, Cut, Digest,
        Extension, Field, Grant, NodeInfo, NodeState, Refusal, Role, Settings, StaleStream, Stop,
        Table}; }
    { use headwater_cluster::control::{read_as_everything}; }
    { use headwater_cluster::control::holder::{Arrival, Holder, HoldsNothing}; }
    { use headwater_cluster::detect::{Change, Detector, DetectorOptions, Health}; }
    { use headwater_cluster::endpoint::{Admit, Alpn, ConnectError, Endpoint, EndpointOptions,
        Inbound, InboundQueues, OpenError, Refused}; }
    { use headwater_cluster::feed::{BYTES_MAX, ENTRIES_MAX}; }
    { use headwater_cluster::id::{Incarnation, NAME_BYTES_MAX, NameError, NodeId, NodeName, Region,
        WallTime}; }
    { use headwater_cluster::identity::{Authority, CertificateInfo, ClusterId, FORMAT, Folder,
        Given, Identity, IdentityError, JoinToken, Peer, PendingKey, RENEW_BEFORE, Refusal, Request,
        Subject, TokenHash, VALIDITY}; }
    { use headwater_cluster::membership::{CAUGHT_UP_ENTRIES, Change, Situation, VOTERS_MAX,
        next_change, successor}; }
    { use headwater_cluster::raft::{Entry, LogId, Payload, PeerAddress, Snapshot, SnapshotData,
        SnapshotMeta, StoredMembership, TypeConfig, Vote, safe_config}; }
    { use headwater_cluster::state::{ADDRESS_BYTES_MAX, CUT_TRACKS_MAX, Config, DISCONTINUITY_MAX,
        Directory, EXTENSIONS_MAX, Floor, GROUP_MAX, HTTP_URLS_MAX, JOIN_TOKENS_MAX,
        JOIN_TOKEN_LIFE_MS_MAX, JoinToken, Joining, KEY_BYTES_MAX, NODES_MAX, NODE_ID_AHEAD_MAX,
        NodeRecord, Owner, POLICIES_MAX, POLICY_BYTES_MAX, Publisher, REMOVED_MAX, RESERVE_GROUPS,
        SETTING_MAX, STARTS_KEPT, SnapshotError, Start, State, StreamRecord, TOKEN_KEYS_MAX,
        TOKEN_KEY_BYTES_MAX}; }
    { use headwater_cluster::store::{LOG_FILE, LogReader, LogStore, SNAPSHOT_FILE, SnapshotBuilder,
        StateMachine, Store, StoreError}; }
    { use headwater_cluster::view::{View}; }
    { use headwater_loadtest::cli::{main}; }
    { use headwater_loadtest::clock::{now_us}; }
    { use headwater_loadtest::compare::{AgainstJanus, AgainstNginx, Binaries, Command, Comparison,
        Figure, Limit, Rounds, Spread, run}; }
    { use headwater_loadtest::compare::node::{Node, PORTS, free_ports, program}; }
    { use headwater_loadtest::histogram::{Histogram, Percentiles}; }
    { use headwater_loadtest::live::{Side, add, get, sub}; }
    { use headwater_loadtest::meter::{Counts, Meter, Totals}; }
    { use headwater_loadtest::process::{Usage, Watched, open_many_files}; }
    { use headwater_loadtest::publish::{Protocol, Publishers, Stream}; }
    { use headwater_loadtest::publish::rtp::{AUDIO_PORT, AUDIO_TYPE, VIDEO_TYPE}; }
    { use headwater_loadtest::report::{Generator, Limits, Publishers, Report, Run, Sample,
        SendDelay, Server, ViewerSample, Viewers}; }
    { use headwater_loadtest::scenario::{Count, Options, run}; }
    { use headwater_loadtest::simulate::{Curve, Link, Options, Overload, Report, Route, Switches,
        run}; }
    { use headwater_loadtest::source::{AccessUnit, AudioCodec, Item, Program, Settings, StampPlace,
        Video}; }
    { use headwater_loadtest::stamp::{SEI_BYTES, Stamp, Stamps}; }
    { use headwater_loadtest::units::{bitrate, bytes, duration, fps, in_bits, percent, show_bytes,
        show_count, size}; }
    { use headwater_loadtest::view::{Crowd, Signalling, Target}; }
    { use headwater_loadtest::view::hls::askers::{Askers, Pace}; }
    { use headwater_loadtest::view::hls::check::{Check, Fault, Faults, Known}; }
    { use headwater_loadtest::view::hls::client::{ANSWER_TIME_MAX, Answer, Ask, Asks, Body,
        ClientId, Clients, ERROR_MIN, Failure, Response, Turn}; }
    { use headwater_loadtest::view::hls::crowd::{HlsCrowd, HlsOptions, Http}; }
    { use headwater_loadtest::view::hls::findings::{Findings, Summary, micros}; }
    { use headwater_loadtest::view::hls::fleet::{Fleet, allow_connections, waiting}; }
    { use headwater_loadtest::view::hls::h1::{Command, Driver}; }
    { use headwater_loadtest::view::hls::h2::{Driver, run}; }
    { use headwater_loadtest::view::hls::multivariant::{Chosen, choose, is_multivariant, resolve}; }
    { use headwater_loadtest::view::hls::player::{Event, Player}; }
    { use headwater_loadtest::view::hls::playlist::{Part, Playlist, PlaylistError, Reload, Segment};
        }
    { use headwater_loadtest::view::hls::probe::{Probed, get, media_playlist}; }
    { use headwater_loadtest::view::hls::response::{Fed, Head, Reader, ResponseError}; }
    { use headwater_loadtest::view::hls::streams::{Playable, RenditionId, Streams, reload_path}; }
    { use headwater_loadtest::view::hls::target::{AGENT, Server, Servers}; }
    { use headwater_loadtest::view::hls::timeline::{Place, TextError, Timeline, Unit, Version,
        unpack}; }
    { use headwater_loadtest::view::hls::units::{At, Media}; }
    { use headwater_loadtest::view::hls::viewers::{Tag, TrackId, ViewerOptions, Viewers}; }
    { use headwater_loadtest::view::whep::{Behaviour, WhepCrowd}; }
    { use headwater_media::{Broadcast, BroadcastState, BroadcastWatch, ClockRate, Codec,
        ConfigVersion, Cursor, DiscontinuitySeq, Epoch, Frame, Group, GroupHeader, GroupSeq, Item,
        MediaDuration, MediaKind, MediaTime, PartCount, PartEnds, PartPlan, SessionId, Start,
        StreamName, Track, TrackConfig, TrackName, TrackWriter, WallTime}; }
    { use headwater_media::broadcast::{AddTrackError, Broadcast, BroadcastState, BroadcastWatch}; }
    { use headwater_media::bus::{Cursor, FrameRef, Item, Start, TrackWriter, WriteError}; }
    { use headwater_media::codec::{AccessUnit, AccessUnits, BitReader, Codec, CodecError, FrameRate,
        InBandSets, MediaKind, PixelAspect, Resolution, UnitKind, VideoRange}; }
    { use headwater_media::codec::aac::{AacConfig}; }
    { use headwater_media::codec::aac::adts::{AdtsFrame, AdtsFrames, AdtsHeader, FRAME_BYTES_MAX,
        HEADER_BYTES, write_adts_header}; }
    { use headwater_media::codec::av1::{Av1Config, Obu, ObuType, Obus, TemporalUnits, is_keyframe};
        }
    { use headwater_media::codec::bits::{BitReader}; }
    { use headwater_media::codec::h264::{AccessUnits, H264Config, ParameterSets, Sps,
        begins_its_picture, is_keyframe, unit_type}; }
    { use headwater_media::codec::h264::nal_type::{AUD, FILLER, IDR, PARTITION_A, PPS, SEI, SLICE,
        SPS}; }
    { use headwater_media::codec::h265::{AccessUnits, H265Config, ParameterSets, Sps,
        begins_its_picture, is_keyframe, unit_type}; }
    { use headwater_media::codec::h265::nal_type::{AUD, FILLER, IRAP_FIRST, IRAP_LAST, PPS,
        SLICE_LAST, SPS, VPS}; }
    { use headwater_media::codec::nal::{AccessUnitBuilder, AnnexBRanges, PARAMETER_SET_BYTES_MAX,
        UNITS_MAX, annex_b_ranges, annex_b_to_length_prefixed, annex_b_units,
        length_prefixed_ranges, length_prefixed_to_annex_b, length_prefixed_units, unescape}; }
    { use headwater_media::codec::opus::{OpusConfig, PACKET_SAMPLES_MAX, packet_duration_samples}; }
    { use headwater_media::codec::vp8::{Vp8Config}; }
    { use headwater_media::codec::vp9::{Vp9Config}; }
    { use headwater_media::fmp4::{Fmp4Error, Fragment, TRACK_ID, fragment, init_section}; }
    { use headwater_media::fmp4::read::{Init, ReadError, ReadFragment, Sample, read_fragments,
        read_init}; }
    { use headwater_media::frame::{Frame, FrameSlot, Group, GroupHeader}; }
    { use headwater_media::id::{ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq,
        STREAM_NAME_SEGMENTS_MAX, STREAM_NAME_SEGMENT_BYTES_MAX, SessionId, SessionIdError,
        StreamName, StreamNameError, TrackName}; }
    { use headwater_media::limits::{BusLimits}; }
    { use headwater_media::time::{ClockRate, MediaDuration, MediaTime, WallTime, widen}; }
    { use headwater_media::track::{PartCount, PartEnds, PartPlan, Track, TrackConfig}; }
    { use headwater_media::ts::{CHUNK_BYTES, DemuxOptions, Demuxer, Event, LostReason, MuxError,
        Muxer, OpusUnitError, OpusUnits, PACKET_BYTES, Pes, StreamCodec, TIME_OFFSET_TICKS}; }
    { use headwater_relay::child::{Child, ChildEvent, ChildOptions, ChildOutput}; }
    { use headwater_relay::choice::{Choice, ChoiceOptions, Decision, Fitness, Offer, Prospects, Why,
        may_stay}; }
    { use headwater_relay::clock::{ClockOffset}; }
    { use headwater_relay::feed::{Lateness, count_between, gives_up, leaves_out, stream_priority}; }
    { use headwater_relay::hop::{FetchError, FetchedGroup, Flow, Found, Hold, Hop, HopError,
        HopOptions, HopStatus, NoSource, Source, WallClock}; }
    { use headwater_relay::intake::{Admission, Break, CutOutcome, Intake, RefuseReason,
        STRAIN_GIVEN_UP, STRAIN_TORN, SourceId, Ticket}; }
    { use headwater_relay::parent::{FetchRequest, Parent, ParentOptions, ParentOutput,
        ProtocolError, Refusal, Subscription, Terms}; }
    { use headwater_relay::plan::{Node, Options, Parents, Plan, Reason, Role, Topology}; }
    { use headwater_relay::plan::links::{Gauge, Grade, Links, Measured}; }
    { use headwater_relay::pulls::{AHEAD, Candidate, Coming, FillError, NEXT_WITHIN, Parents, Pull,
        PullError, PullOptions, Pulls, UNWATCHED, WATCHED, Wanted, Way}; }
    { use headwater_relay::route::{ROUTE_NODES_MAX, Route, Standing}; }
    { use headwater_relay::wire::{ALPN, Announced, CONFIG_BYTES_MAX, FRAME_HEAD_BYTES_MAX,
        FrameCoder, GROUP_HEAD_BYTES_MAX, GroupDecoder, GroupEvent, GroupHead, Input, Load,
        MESSAGE_BYTES_MAX, Message, PARAMETER_SETS_MAX, Position, RefusalCode, StartAt, StreamKind,
        TEXT_BYTES_MAX, TRACKS_MAX, TrackEntry, WireError, decode_message, encode_group_end,
        encode_group_head, encode_message, put_text, put_uint, zigzag}; }
    { use headwater_relay::wire::close_code::{DONE, PROTOCOL}; }
    { use headwater_relay::wire::stream_code::{MALFORMED, NOT_WANTED, TOO_OLD, TORN, UNSUBSCRIBED};
        }
    { use headwater_sfu::{Answer, CloseReason, DropReason, IncomingCodec, IncomingFrame,
        PatchOutcome, PlayTracks, PublisherSink, SessionKind, SessionStats, Sfu, SfuConfig,
        SfuError, SinkClosed, TrackSlot}; }
    { use headwater_sfu::bench::{Fanout, Sealing, packetize_h264}; }
    { use headwater_sfu::fuzz::{access_unit, datagram, fragment, offer}; }
};

/// Full literals of released structs: a new field breaks them, so keep new state elsewhere.
#[test]
fn released_struct_literals_compile() {
    use std::time::Duration;

    use headwater::config::{Auth, Hls, HlsAudio};
    use headwater::packager::Rates;
    use headwater::packager::snapshot::Snapshot;
    use headwater_media::{MediaKind, TrackName};
    use headwater_relay::wire::TrackEntry;

    let name = TrackName::parse("video").unwrap();
    let _ = TrackEntry { id: 0, name, kind: MediaKind::Video, finished: None };
    let _ = Snapshot {
        segments: Vec::new(),
        listed_from: 0,
        target_duration_s: None,
        ended: false,
        offers_delta: false,
        rates: Rates::default(),
        config: None,
        unsupported: None,
    };
    let _ = Hls {
        part_target: Duration::from_millis(200),
        audio: HlsAudio::Both,
        segments: 10,
        ended_linger: Duration::from_secs(60),
    };
    let _ = Auth { open: false };
}

#[rustfmt::skip]
const _: () = {
    { use headwater::config::{Acme, AcmeChallenge, Ads, Auth, AuthKey, AuthRule, AuthUser, BaseUrl,
        BitRate, ByteSize, Cluster, Config, ConfigError, ConfigErrors, Country, Demo, Domain, Drm,
        EncoderName, EventName, ExtendedAuth, ExtendedCluster, ExtendedConfig, ExtendedHls,
        ExtendedIngest, ExtendedLimits, FlagValue, General, Header, Hls, HlsAudio, HostPort, Http,
        HttpTls, HttpUrl, IceServer, Ingest, Input, KeyDoc, KeySupply, KeySystem, Limits, Log,
        LogFilter, LogFormat, Media, NodeRole, Origin, PageOrigin, Passphrase, Pathway, Play,
        PlayRule, Pull, Push, RawConfig, Reading, Record, Recording, Relay, RemoteUrl, Renditions,
        Rooms, Rtmp, RtmpTls, SecondPublisher, Section, SetError, Srt, Steering, StorageOptions,
        StreamGlob, Telemetry, Transcode, Value, WebRtc, Webhook, When, default_file}; }
    { use headwater::http::{Addresses, App, Health, HlsAudio, Problem, Quorum, Routes,
        SDP_BYTES_MAX, TlsAddresses, WebRtcSessions}; }
    { use headwater::http::api::{ArrivalView, ClusterNodeView, ClusterView, HopView, JoinTokenView,
        LoadView, NodeView, Quorum, ResolutionView, SessionList, SessionView, StreamList,
        StreamView, TrackView, TreeNodeView, TreeView}; }
    { use headwater::node::{Node, Record, Reloader, read_record}; }
    { use headwater::bridge::{Bridge, BridgeParts, HopReport, TreeOverrides}; }
    { use headwater::ownership::{Clustered, NewsQueue, StreamsHolder}; }
    { use headwater::logging::{LogGuard, install}; }
    { use headwater::fuzz::{credentials, hls_request, http_head, rtmp_session, srt_port}; }
    { use headwater::metrics::{install, render, upkeep}; }
    { use headwater::http::server::{HttpOptions, HttpServer, Local, Peer, Service}; }
    { use headwater::whip::{WhipSink}; }
};

/// Programs may catch a panic around their use of a configuration.
const _: fn() = || {
    fn is_mere_data<T: Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    is_mere_data::<headwater::config::Config>();
    is_mere_data::<headwater::config::Reading>();
    is_mere_data::<headwater_loadtest::view::hls::target::Servers>();
};
