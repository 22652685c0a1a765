declare class Fullscreen {
	#private;
	/**
	 * @param {HTMLElement} host
	 * @param {HTMLVideoElement} video
	 * @param {() => void} onChange
	 */
	constructor(host: HTMLElement, video: HTMLVideoElement, onChange: () => void);
	get isOn(): boolean;
	/** An iframe's window is too small to fill, so it needs the permission, or Safari's full screen for the bare video. */
	get isPossible(): boolean;
	toggle(): void;
	/** Turns a phone's screen to the video's shape, even if its rotation is locked. Leaving full screen undoes that. */
	turnScreen(): void;
	leaveWindow(): void;
}
declare class Shape {
	#private;
	/** An empty box in the flow. The element's own `aspect-ratio` and `max-height` stay free for the page. */
	element: HTMLDivElement;
	/** Has a height only if the page gives the element a height or a ratio. Otherwise the parent's height is the limit. */
	given: HTMLDivElement;
	/**
	 * @param {HTMLElement} host
	 * @param {HTMLVideoElement} video
	 * @param {string} unsizedStyle applies while the page gives the element no height or ratio
	 */
	constructor(host: HTMLElement, video: HTMLVideoElement, unsizedStyle: string);
	/**
	 * The last shape stays while there is no video, as during a reconnect.
	 * @param {number} width
	 * @param {number} height
	 */
	take(width: number, height: number): void;
}
declare class DataFeed {
	#private;
	/**
	 * All that have arrived, with captions and with each repeat of the state.
	 * @type {EventMessage[]}
	 */
	history: EventMessage[];
	/** @type {Record<string, any>} */
	data: Record<string, any>;
	/** @param {(event: DataEvent) => void} onEvent */
	constructor(onEvent: (event: DataEvent) => void);
	/** @param {EventMessage[]} messages */
	add(messages: EventMessage[]): void;
	/**
	 * After a jump in time: the next frame counts as the first.
	 * @param {EventMessage[]} history what still holds there
	 */
	restart(history?: EventMessage[]): void;
	/** Tells the page that all state is gone. */
	clear(): void;
	/** @param {number} time the capture time on screen */
	advance(time: number): void;
}
declare class Hold {
	#private;
	/** @param {HTMLVideoElement} video */
	constructor(video: HTMLVideoElement);
	get visible(): boolean;
	/** Covers the video with its current frame. Call it before the source ends: afterwards the video is black. */
	take(): void;
	drop(): void;
}
type Rendition = {
	/**
	 * relative to the stream's, with the viewer's pass
	 */
	folder: string;
	codec: string;
	/**
	 * 0 for audio
	 */
	width: number;
	height: number;
	/**
	 * with the audio
	 */
	bitrate: number;
	/**
	 * empty if unknown
	 */
	language: string;
};
type RecordedTrack = {
	/**
	 * of its playlist on the node, with a query
	 */
	path: string;
	/**
	 * those of all tracks
	 */
	codecs: string[];
	/**
	 * 0 for audio
	 */
	height: number;
	language: string;
};
type Segment = {
	seq: number;
	init: string;
	/**
	 * the date of its first frame's decode time, which is a frame or more before it is shown
	 */
	wall: number;
	/**
	 * empty until it is complete
	 */
	uri: string;
	durationMs: number;
	/**
	 * how many are listed
	 */
	parts: number;
	isIndependent: boolean;
	isComplete: boolean;
	isGap: boolean;
	/**
	 * the address of its FairPlay key, if it has one
	 */
	skd: string;
};
type Listing = {
	segments: Segment[];
	isComplete: boolean;
};
type Position = {
	seq: number;
	part: number;
};
type Playlist = {
	segments: Segment[];
	/**
	 * the part that is being made; null once the stream has ended
	 */
	next: Position | null;
	/**
	 * capture time at the end of the newest part
	 */
	edge: number;
	partMs: number;
	segmentMs: number;
	/**
	 * the names of the stream's other renditions
	 */
	others: string[];
};
declare class Adaptation {
	#private;
	/** @type {number | null} */
	throughput: number | null;
	/**
	 * Records a transfer. The wait for a part to be made does not count.
	 * @param {number} bytes
	 * @param {number} milliseconds
	 * @param {number} at
	 */
	note(bytes: number, milliseconds: number, at: number): void;
	/**
	 * The rendition to play next.
	 * @param {Rendition[]} allowed largest first, not empty
	 * @param {Rendition | null} current
	 * @param {number} now
	 */
	choose(allowed: Rendition[], current: Rendition | null, now: number): Rendition;
	/**
	 * @param {boolean} isForced whether the link could not carry the last rendition
	 * @param {number} now
	 */
	noteSwitch(isForced: boolean, now: number): void;
	/** Lets the next choice switch up at once, as when the viewer has lifted a limit. */
	settle(): void;
}
type Server = {
	/**
	 * base URL without a trailing slash
	 */
	url: string;
	name: string;
	/**
	 * when a probe last failed
	 */
	failedAt: number;
	/**
	 * when it last refused or failed a request
	 */
	refusedAt: number;
	/**
	 * the probe in flight
	 */
	probe?: Promise<boolean> | null;
};
declare class Servers {
	#private;
	list: Server[];
	/** Whether the page has named them, so that no other is used. */
	isFixed: boolean;
	/**
	 * @param {string} home base URL of the node that names the others
	 * @param {string[]} given base URLs to use instead of that node and its cluster
	 */
	constructor(home: string, given?: string[]);
	get several(): boolean;
	/**
	 * The node that has answered at `url`, if another node has sent the request there.
	 * @param {string} url
	 */
	sentOnTo(url: string): Server | undefined;
	/**
	 * Replaces the list by the nodes that a node has named. The home node stays, as the last resort.
	 * @param {NonNullable<PageStatus['nodes']>} nodes
	 * @param {string} from base URL of the node that names them
	 */
	merge(nodes: NonNullable<PageStatus["nodes"]>, from?: string): void;
}
declare class Route {
	#private;
	/** Number of node switches. */
	moves: number;
	/**
	 * The last switch. `inOrder` is true if the old node was draining and still serving.
	 * @type {{from: Server, at: number, inOrder: boolean} | null}
	 */
	moved: {
		from: Server;
		at: number;
		inOrder: boolean;
	} | null;
	/** True if no node answered in the last round of probes. */
	allDown: boolean;
	/** Set after a request without an answer, which may have been sent on to a node that the page cannot reach. */
	avoidsRedirects: boolean;
	/** When the node last answered an engine's request. */
	answeredAt: number;
	/**
	 * Media that is not reported through `noteActivity`: `progress` changes while it arrives, and `onSilence` is called
	 * when it has stopped although it `isSteady`.
	 * @type {{progress: () => number | null, isSteady: () => boolean, onSilence: () => void} | null}
	 */
	media: {
		progress: () => number | null;
		isSteady: () => boolean;
		onSilence: () => void;
	} | null;
	/**
	 * @param {Servers} servers
	 * @param {() => void} onChange
	 */
	constructor(servers: Servers, onChange?: () => void);
	get server(): Server;
	get several(): boolean;
	/** The query's `redirects` for a start. */
	get redirects(): "2" | null;
	/** For how long a request has been pending without a sign of the node. */
	get silenceMs(): number;
	/** Aborted when the player leaves the current node. */
	get leaving(): AbortSignal;
	/** The other nodes, except those that failed recently. */
	otherServers(): Server[];
	/**
	 * If the current node is draining, a ready node that is not in `tried`; otherwise null.
	 * @param {Set<Server>} tried
	 */
	successor(tried: Set<Server>): Promise<Server | null>;
	/**
	 * Switches to `server`, from which the player already receives the stream.
	 * @param {Server} server
	 * @param {boolean} inOrder whether the old node is still serving
	 */
	moveTo(server: Server, inOrder?: boolean): void;
	/**
	 * Records an answer from `url`. If the request was sent on, the player stays with the node that took it.
	 * @param {string} url
	 */
	noteAnswer(url: string): void;
	start(): void;
	stop(): void;
	/** Records that the node has sent something. */
	noteActivity(): void;
	/** Records that the node answers again, which ends a search for another. */
	noteReturn(): void;
	/** Marks a request as pending until the returned function is called. */
	trackRequest(): () => void;
	/**
	 * Finds a node that answers and switches to it: the current one if it is up and not `unwanted`,
	 * otherwise the next. Resolves with null if the player stops meanwhile.
	 * @param {Server | null} unwanted
	 */
	findServer(unwanted?: Server | null): Promise<Server | null>;
	/**
	 * Fetches `path` from the current node, with failover.
	 * @param {string} path
	 * @param {RequestInit} options
	 */
	request(path: string, options?: RequestInit): Promise<Response>;
}
declare class Token extends EventTarget {
	#private;
	/** @type {string | null} */
	value: string | null;
	/** @param {TokenSource} [source] */
	constructor(source?: TokenSource);
	get hasFunction(): boolean;
	/**
	 * Returns false if one function merely follows another, as with each render of a React component.
	 * @param {TokenSource} [source]
	 */
	replace(source?: TokenSource): boolean;
	/** A token for a single request, outside a run. */
	once(): Promise<string | null>;
	/** Makes `ready` ask the function again. */
	discard(): void;
	/**
	 * Resolves once `value` is current or `signal` aborts. Until then it asks a function that fails again and again.
	 * @param {AbortSignal} signal ends the renewals too
	 * @param {(reason: string) => void} onFailure
	 */
	ready(signal: AbortSignal, onFailure: (reason: string) => void): Promise<void>;
	/**
	 * Plans the renewal by a node's answer about `value`. Only the first counts: a webhook grants anew each time.
	 * @param {string | null} value
	 * @param {number | null} [leftMs]
	 */
	noteLifetime(value: string | null, leftMs?: number | null): void;
}
declare class Archive {
	#private;
	/**
	 * The video, if there is one, and the audio tracks. Empty until `load` has resolved.
	 * @type {RecordedTrack[]}
	 */
	tracks: RecordedTrack[];
	/**
	 * @param {Selection} selection
	 * @param {Route} route
	 * @param {Token} token
	 */
	constructor(selection: Selection$1, route: Route, token: Token);
	close(): void;
	/** The capture times that it covers; null until the first track is listed. */
	get range(): {
		start: number;
		end: number;
	} | null;
	/** Whether nothing more is being recorded, and `range` is final. */
	get isComplete(): boolean;
	/** Lists the rest, after the recording has ended. */
	catchUp(): Promise<void>;
	/** Expects more, since another recording has begun. */
	reopen(): void;
	load(): Promise<void>;
	/** @param {RecordedTrack} track */
	listing(track: RecordedTrack): Promise<Listing>;
	/**
	 * Lists what has been recorded since.
	 * @param {RecordedTrack} track
	 */
	extend(track: RecordedTrack): Promise<void>;
	/**
	 * A segment or an init section.
	 * @param {RecordedTrack} track
	 * @param {Segment['uri']} uri
	 * @param {AbortSignal} signal
	 */
	file({ path }: RecordedTrack, uri: Segment["uri"], signal: AbortSignal): Promise<Uint8Array<ArrayBuffer>>;
}
type Format = Pick<Rendition, "codec" | "height">;
declare class TrackBuffer {
	#private;
	/**
	 * @param {MediaSource} source
	 * @param {Format} rendition
	 */
	constructor(source: MediaSource, rendition: Format);
	/**
	 * Prepares for the media of an init section.
	 * @param {Format} rendition
	 * @param {Uint8Array<ArrayBuffer>} init
	 * @param {AbortSignal} signal
	 */
	configure(rendition: Format, init: Uint8Array<ArrayBuffer>, signal: AbortSignal): Promise<void>;
	/** @param {Uint8Array} bytes a part or a segment */
	read(bytes: Uint8Array): {
		index: number;
		decodedAt: number;
	};
	/**
	 * @param {Uint8Array<ArrayBuffer>} bytes
	 * @param {AbortSignal} signal
	 * @param {number} offset seconds to add to its times
	 */
	append(bytes: Uint8Array<ArrayBuffer>, signal: AbortSignal, offset?: number): Promise<void>;
}
declare class Downloads {
	#private;
	/** Media bytes so far. */
	bytes: number;
	/**
	 * @param {EngineContext} context
	 * @param {Adaptation} adaptation
	 * @param {string} entry the multivariant playlist
	 */
	constructor(context: EngineContext, adaptation: Adaptation, entry?: string);
	/**
	 * Gets a new pass with each fresh token.
	 * @param {AbortSignal} signal
	 */
	followToken(signal: AbortSignal): void;
	/**
	 * The multivariant playlist. Below a pass if there is one: a new pass would count towards `max_sessions`.
	 * @param {Rendition | null} known
	 * @param {AbortSignal} signal
	 */
	multivariant(known: Rendition | null, signal: AbortSignal, isRenewal?: boolean): Promise<{
		text: string;
		pass: string;
	}>;
	/**
	 * A media playlist; with `position`, once it lists that part.
	 * @param {Rendition} rendition
	 * @param {Position | null} position
	 * @param {AbortSignal} signal
	 */
	playlist({ folder }: Rendition, position: Position | null, signal: AbortSignal): Promise<Playlist>;
	/**
	 * An init section, a part or a segment.
	 * @param {Rendition} rendition
	 * @param {string} name
	 * @param {AbortSignal} signal
	 */
	media({ folder, height }: Rendition, name: string, signal: AbortSignal): Promise<Uint8Array<ArrayBuffer>>;
}
declare class Licences {
	#private;
	/**
	 * @param {EngineContext} context
	 * @param {(error: unknown) => void} onFailure
	 */
	constructor(context: EngineContext, onFailure: (error: unknown) => void);
	/**
	 * @param {AbortSignal} signal
	 * @param {string} [skd] the playlist's address of its FairPlay key
	 */
	follow(signal: AbortSignal, skd?: string): void;
}
declare class RecordedEngine implements Engine {
	#private;
	/** @readonly */
	readonly name = "http";
	/**
	 * @param {EngineContext} context
	 * @param {Archive} archive
	 * @param {number} from
	 * @param {number} leftAt where the viewer has gone back from, or Infinity
	 */
	constructor(context: EngineContext, archive: Archive, from: number, leftAt: number);
	/** @param {AbortSignal} signal */
	play(signal: AbortSignal): Promise<void>;
	close(): void;
	/**
	 * Moves to a capture time, if that is buffered.
	 * @param {number} wall
	 */
	seek(wall: number): boolean;
	/** @param {VideoFrameCallbackMetadata | null} frame */
	captureTime(frame: VideoFrameCallbackMetadata | null): number | null | undefined;
	/** @returns {Promise<Measurement>} */
	measure(): Promise<Measurement>;
	qualities(): Promise<never[]>;
	chooseQuality(): void;
}
declare class Timeline {
	#private;
	/**
	 * Records a segment's date, which belongs to its first decode time. Returns false if the times have begun anew.
	 * @param {number} time
	 * @param {number} wall
	 */
	add(time: number, wall: number): boolean;
	/** @param {number} time */
	wallOf(time: number): number | null;
	/** @param {number} wall */
	timeOf(wall: number): number | null;
}
type TrackOwner = {
	downloads: Downloads;
	/**
	 * the capture time at which to start
	 */
	startTime: (playlist: Playlist) => number;
	/**
	 * the track starts anew at the live edge
	 */
	onJump: (playlist: Playlist) => void;
	/**
	 * with its capture time, if it came from the live edge
	 */
	onMedia: (wall: number | null) => void;
	onPlaylist: (playlist: Playlist) => void;
	onEvents: EngineContext["onEvents"];
};
declare class Track {
	#private;
	rendition: Rendition;
	timeline: Timeline;
	/** Whether all that existed at the last jump is loaded. */
	hasBacklog: boolean;
	/**
	 * @param {{rendition: Rendition, playlist: Playlist, roundTripMs: number}} first
	 * @param {TrackBuffer} buffer
	 * @param {TrackOwner} owner
	 * @param {AbortSignal} signal
	 */
	constructor({ rendition, playlist, roundTripMs }: {
		rendition: Rendition;
		playlist: Playlist;
		roundTripMs: number;
	}, buffer: TrackBuffer, owner: TrackOwner, signal: AbortSignal);
	get roundTripMs(): number;
	/** Loads until the stream ends, fails or changes, and throws which. */
	run(): Promise<void>;
	/**
	 * Switches at the next segment, or with `isUrgent` at once, from the newest keyframe.
	 * @param {Rendition} rendition
	 * @param {boolean} isUrgent
	 */
	switchTo(rendition: Rendition, isUrgent: boolean): Promise<void>;
}
declare const KIT: {
	Adaptation: typeof Adaptation;
	Archive: typeof Archive;
	Downloads: typeof Downloads;
	Licences: typeof Licences;
	PlayerError: typeof PlayerError;
	RecordedEngine: typeof RecordedEngine;
	Track: typeof Track;
	TrackBuffer: typeof TrackBuffer;
};
declare class StreamStatus {
	#private;
	/** Resolves after the first poll, successful or not. */
	ready: Promise<void>;
	/**
	 * The owner's clock less `performance.now()`; null until the node has answered.
	 * @type {number | null}
	 */
	offsetMs: number | null;
	/** How far this device's clock is behind the owner's. */
	deviceErrorMs: number;
	/** How long the last answer took. */
	roundTripMs: number;
	hasVideo: boolean;
	hasAds: boolean;
	wantsStandby: boolean;
	/**
	 * Those of the audio tracks, the default first.
	 * @type {string[]}
	 */
	languages: string[];
	/** @type {Pick<PageStatus, 'angles' | 'captions'>} */
	sports: Pick<PageStatus, "angles" | "captions">;
	/**
	 * When the running recording began.
	 * @type {number | null}
	 */
	recordedFrom: number | null;
	/** @type {string | null} */
	slate: string | null;
	/**
	 * What the viewer is offered from the `performance.now()` `from` on, when a preview is over.
	 * @type {(Offer & {from: number}) | null}
	 */
	offer: (Offer & {
		from: number;
	}) | null;
	/** Whether the viewer has gone back. Then only the status tells that the stream has ended or begun again. */
	isRewound: boolean;
	/** Asks the node now. */
	poll: () => Promise<void>;
	/**
	 * @param {PlayerOptions} options
	 * @param {Token} token
	 */
	constructor(options: PlayerOptions, token: Token);
	/** The target latency; null for the lowest possible. */
	get targetMs(): number | null;
	/**
	 * The owner's clock at a `performance.now()`; this device's until the node has answered.
	 * @param {number} at
	 */
	time(at?: number): number;
	/**
	 * Whether the viewer must pay to go on, now or within `marginMs`.
	 * @param {number} marginMs
	 */
	isLocked(marginMs?: number): boolean;
	/** `performance.now()` may stand still while the device sleeps. */
	checkForSleep(): void;
	/** Polls soon and often, as after a change of node. */
	refresh(): void;
	/**
	 * Polls until `signal` aborts.
	 * @param {{stream: string, route: Route, servers: Servers, report: () => string | null, onAnswer?: () => void}} player
	 *   `report` gives the CMCD to send with each poll, and at the end
	 * @param {AbortSignal} signal
	 */
	follow({ stream, route, servers, report, onAnswer }: {
		stream: string;
		route: Route;
		servers: Servers;
		report: () => string | null;
		onAnswer?: () => void;
	}, signal: AbortSignal): Promise<void>;
}
interface Listens<Events> {
	addEventListener<Type extends keyof Events & string>(type: Type, listener: (event: CustomEvent<Events[Type]>) => void, options?: boolean | AddEventListenerOptions): void;
	removeEventListener<Type extends keyof Events & string>(type: Type, listener: (event: CustomEvent<Events[Type]>) => void, options?: boolean | EventListenerOptions): void;
}
type Emitter<Events> = Listens<Events> & EventTarget;
/** A token, or a function that gives a fresh one whenever it is called. */
export type TokenSource = string | null | undefined | (() => Promise<string | null> | string | null);
/** Capture times, in milliseconds since 1970. */
export interface TimeRange {
	start: number;
	end: number;
}
interface Selection$1 {
	path: string;
	query: Record<string, string>;
}
interface ClusterNode {
	name: string;
	role: string;
	region: string;
	state: string;
	/** Base URLs. */
	http?: string[];
}
interface PageStatus {
	/** Null if the stream is not on the node that responds. */
	state: string | null;
	/** The clock of the stream's owner. */
	time: string;
	target_latency_ms: number | null;
	has_video: boolean;
	/** Those of the audio tracks, the default first. */
	languages?: string[];
	/** Those from the API, and those in the video. */
	captions?: {
		languages?: string[];
		channels?: CaptionTrack[];
	};
	/** The streams that show the same scene, this one among them. */
	angles?: string[];
	/** The start of the running recording. */
	recorded_from?: string | null;
	/** Until the request's token expires. */
	access_left_ms?: number | null;
	/** Whether WebRTC players keep an idle session at a second node. */
	standby?: boolean;
	has_ads: boolean;
	slate: string | null;
	preview: (Offer & {
		left_ms: number;
	}) | null;
	/** Only for publishers. `id` is a prefix; `sending` is null for a session on another node. */
	publisher: {
		id: string;
		sending: boolean | null;
	} | null;
	/** All with `?nodes=1`; a few with `?nodes=best`, each with its `rank`. `this` marks the node that responds. */
	nodes?: (ClusterNode & {
		this: boolean;
		rank?: number;
	})[];
}
interface Offer {
	reason: string;
	url: string | null;
}
export interface Ad {
	duration_ms: number;
	hls: string | null;
	mp4: string | null;
	/** The advertiser's page. */
	link: string | null;
	/** VAST events, each with a URL to request. */
	trackers: [
		string,
		string
	][];
}
export interface CaptionTrack {
	/** A language, or a channel such as `CC1` or `SERVICE1`. */
	id: string;
	language?: string | null;
}
export interface DataEvent {
	id: number;
	track: string;
	/** The JSON value, or for ID3 and KLV a `Uint8Array`. Null when a track's state is gone. */
	data: any;
	/** A capture time, in milliseconds since 1970. */
	at: number;
}
interface EventMessage extends DataEvent {
	/** The capture time of its frame. */
	due: number;
	format?: "id3" | "klv" | "caption" | "screen";
	state?: boolean;
	duration?: number;
}
export interface ReplayOptions {
	/** A capture time; by default ten seconds before `to`. */
	from?: number | Date | string;
	/** By default the frame on screen. */
	to?: number | Date | string;
	/** By default the camera on screen. */
	angle?: string | null;
	/** From 0.1 to 2. */
	rate?: number;
}
export interface RunningReplay {
	from: number;
	to: number;
	angle: string;
	rate: number;
	/** The element that shows it. */
	video: HTMLVideoElement;
}
type Kit = typeof KIT;
export interface LicenceRequest {
	url: string;
	headers?: Record<string, string>;
	/** The challenge, without PlayReady's envelope. */
	body: ArrayBuffer;
	/** With FairPlay, what follows `skd://` in the playlist. */
	contentId: string;
}
export interface LicenceServer {
	/** With FairPlay it may contain `[CONTENT_ID]`. */
	url?: string;
	headers?: Record<string, string>;
	/** The URL of the server's certificate, which FairPlay needs. */
	certificate?: string;
	/** Gets a licence in place of the library, from a server that wants another form of request. */
	getLicence?(request: LicenceRequest): Promise<ArrayBuffer>;
}
export interface PlayerOptions {
	/** `https://HOST/STREAM`, or the address of a recording or a clip. */
	src: string;
	token?: TokenSource;
	/** The audio language, such as `de`; by default the stream's first. */
	language?: string | null;
	/** A language, a channel such as `CC1`, or empty for the first; by default `off`. */
	captions?: string | null;
	/** One of the stream's angles. */
	angle?: string | null;
	/** How many milliseconds a viewer may go back in a stream that is recorded; by default two hours. */
	dvr?: number | null;
	protocol?: "auto" | "webrtc" | "http";
	/** Milliseconds; by default the node's `[play] target_latency`. */
	targetLatency?: number | null;
	/** `auto`, or the highest resolution to play, such as `360p`. */
	quality?: string;
	/** Base URLs of the nodes to play from; by default those that the node names. */
	servers?: string[];
	/** Adds CMCD to media requests too. Caches must leave it out of their key. */
	cmcd?: boolean;
	/** Licence servers or their URLs by key system, such as `com.widevine.alpha`. By default the node's ClearKey. */
	drm?: Record<string, LicenceServer | string>;
}
export type PlayerState = "idle" | "connecting" | "waiting" | "playing" | "paused" | "buffering" | "away" | "reconnecting" | "ended" | "locked" | "failed";
/** A layer or rendition of the video. */
export interface Quality {
	width: number;
	height: number;
	/** Bits per second. */
	bitrate: number;
}
/** What an engine measures. A field is absent or null if unknown. */
export interface MediaStats {
	/** Bits per second. */
	bitrate?: number | null;
	fps?: number | null;
	width?: number | null;
	height?: number | null;
	codec?: string | null;
	audioCodec?: string | null;
	frames?: number;
	dropped?: number | null;
	bufferMs?: number | null;
	rttMs?: number | null;
	// WebRTC only.
	lost?: number;
	received?: number;
	/** Packets arrive, but so many are lost that only keyframes are shown. */
	keyframesOnly?: boolean;
	// HTTP only.
	throughput?: number | null;
	rate?: number;
}
export interface PlayerStats extends MediaStats {
	protocol: Engine["name"] | null;
	/** The name of the node. */
	node: string | null;
	latencyMs: number | null;
	targetMs: number | null;
	startupMs: number | null;
	stalls: number;
	reconnects: number;
}
/** The `detail` of each of a player's events. */
export interface PlayerEvents {
	state: {
		state: PlayerState;
		message: string;
	};
	latency: {
		latency: number;
		target: number | null;
	};
	quality: {
		width: number;
		height: number;
		reason: "highest" | "chosen" | "connection";
		qualities: Quality[];
	};
	/** Twice a second, and at each seek. */
	time: {
		position: number | null;
		seekable: TimeRange | null;
		live: boolean;
	};
	language: {
		language: string | null;
		languages: string[];
	};
	error: PlayerError;
	/** Once, with its frame. */
	data: DataEvent;
	/** `captions` is the track that is shown, and `text` what it says now. */
	captions: {
		captions: string | null;
		tracks: CaptionTrack[];
		text: string;
	};
	/** The camera on screen, and the element that shows it. */
	angle: {
		angle: string;
		angles: string[];
		video: HTMLVideoElement;
	};
	/** Null at its end. */
	replay: {
		replay: RunningReplay | null;
	};
	/** Like `data`, with a replay's frame. */
	"replay-data": DataEvent;
	ad: {
		event: string;
		id: string;
		ad: Ad;
	};
	report: PlayerStats & {
		cmcd: string;
	};
}
interface EngineContext {
	video: HTMLVideoElement;
	stream: string;
	route: Route;
	status: StreamStatus;
	hold: Hold;
	token: Token;
	/** The current options. */
	options: PlayerOptions;
	/** Whether the stream was not live at the last attempt. */
	isWaiting: boolean;
	/** Whether another engine can take over. */
	hasFallback: boolean;
	/** Whether only the video is wanted. */
	isSilent?: boolean;
	/** Plays the element, within the browser's autoplay policy. */
	resume(): void;
	/** The highest resolution that the viewer wants. */
	maxHeight(): number;
	cmcd(keys: Record<string, string | number>): string;
	onEvents(events: EventMessage[]): void;
}
interface Measurement {
	stats: MediaStats;
	/** Null until media flows. */
	state: "playing" | "buffering" | "away" | null;
}
interface Engine {
	readonly name: "webrtc" | "http" | "native";
	/** Plays until a new attempt is needed. Throws why, unless that is routine. */
	play(signal: AbortSignal): Promise<void>;
	close(): void;
	/** The capture time of a presented frame, or else of the current one. Undefined for another engine's frame. */
	captureTime(frame: VideoFrameCallbackMetadata | null): number | null | undefined;
	/** Called twice a second, with the latency since the last call. */
	measure(latencyMs: number | null): Promise<Measurement>;
	qualities(): Promise<Quality[]>;
	/** Moves to a capture time, if it can without a new attempt. */
	seek?(time: number): boolean;
	/** Applies a changed `maxHeight`. */
	chooseQuality(): void;
}
export interface RoomOptions {
	/** `https://HOST/STREAM`. */
	src: string;
	token?: TokenSource;
	/** For rooms that take guests. */
	name?: string | null;
	servers?: string[];
	/** A `Player` or `<headwater-player>` whose video the messages wait for. */
	player?: EventTarget & {
		state: PlayerState;
		mediaTime: number | null;
		replay?(options: ReplayOptions): unknown;
	};
	/** Whether that player shows the director's replays; by default it does. */
	replays?: boolean;
	/** With `current`, a new listener gets only a sale's current lot, and reads the others from the catalogue. */
	lots?: "current";
	/** The kinds that do not wait; by default `lot`, `bid`, `slow-mode` and those of a sale. */
	immediate?: string[];
}
export type RoomState = "connecting" | "open" | "reconnecting" | "failed" | "closed";
/** `docs/rooms.md` lists each kind's members. */
export interface RoomMessage {
	kind: string;
	cursor: string;
	time: number;
	[member: string]: any;
}
/** The `detail` of each of a room's events. */
export interface RoomEvents {
	state: {
		state: RoomState;
	};
	error: PlayerError;
	/** Any of the following. */
	message: RoomMessage;
	/** The room's state and recent history come again. */
	reset: RoomMessage;
	/** Outside a sale, a lot has fewer members. */
	lot: RoomMessage & Lot;
	sale: RoomMessage & Sale;
	standing: RoomMessage & Standing;
	retraction: RoomMessage & Retraction;
	notice: RoomMessage & SaleNotice;
	purchase: RoomMessage & Purchase;
	bid: RoomMessage & {
		seq: number;
		lot: string;
		subject: string;
		amount: number;
	};
	chat: RoomMessage & {
		subject: string | null;
		text: string;
	};
	question: RoomMessage & {
		question: string;
		subject: string | null;
		text: string;
		votes: number;
	};
	[kind: string]: any;
}
export interface Receipt extends RoomMessage {
	id: string;
	accepted: boolean;
	reason?: string;
	detail?: string;
	/** Milliseconds after which a text that was refused as `too-many` may be sent again. */
	retry_after?: number;
	/** An accepted bid's or vote's place in the log. A vote in a counted poll has none. */
	seq?: number;
	hash?: string;
	/** A compact JWS over `room`, `seq` and `hash`. */
	signature?: string;
}
/** A `sale` message: the terms, and where the sale is. Amounts are minor units. */
export interface Sale {
	/** Its number in the room, from 1. Lots and standings with a lower one are an earlier sale's. */
	sale: number;
	title: string | null;
	currency: string;
	/** The currency's number of decimals. */
	decimals: number;
	increments: {
		from: number;
		step: number;
	}[];
	/** In milliseconds. */
	extend_by: number | null;
	/** Each percentage applies to the part of the hammer price in its band. */
	premium: {
		from: number;
		percent: number;
	}[];
	/** It stays on a lot after its hammer. */
	current: string | null;
	/** The number of lots. */
	lots: number;
	/** Changes when the catalogue must be fetched again. */
	catalogue: number;
	/** When the room got its first terms. */
	began_at: number;
	/** Bids and receipts with a lower `seq` are an earlier sale's. */
	first_seq: number;
	// Older nodes omit the following.
	/** The version of the rules by which it runs. */
	rules?: number;
	/** The name of `increments`, if they are a ready table. */
	table?: "usual" | "2-5-8" | null;
	/** Per cent of the premium and the online fee. */
	premium_tax?: number | null;
	/** Per cent of the hammer price, if the buyer's own online bid or maximum wins. */
	online_fee?: number | null;
	/** Per cent of the low estimate, for lots without a start of their own. */
	start_percent?: number | null;
	/** The URL of the conditions of sale. */
	conditions?: string | null;
	/** A URL or a path. */
	logo?: string | null;
	/** Such as `Europe/London`. */
	time_zone?: string | null;
	/** Changes come as `notice` messages. */
	notice?: SaleNotice | null;
}
interface SaleNotice {
	text: string | null;
	/** Open lots take no bids, and nothing opens or closes by time. */
	paused: boolean;
}
export type BidSource = "online" | "floor" | "phone" | "max";
/** A lot of a sale, in a `lot` message or in the catalogue. */
export interface Lot {
	/** The number of its sale. */
	sale: number;
	lot: string;
	title: string;
	description: string | null;
	image: string | null;
	estimate_low: number | null;
	estimate_high: number | null;
	start: number;
	opens_at: number | null;
	closes_at: number | null;
	state: "waiting" | "open" | "closed";
	outcome: "sold" | "unsold" | "withdrawn" | null;
	/** `start` until there is a bid. */
	price: number;
	/** A paddle, or `floor` for an unnamed bidder in the saleroom. */
	leader: string | null;
	source: BidSource | null;
	/** The leading bid's `seq`. */
	bid: number | null;
	bids: number;
	minimum: number;
	increment: number;
	reserve_met: boolean;
	warning: boolean;
	currency: string;
	extend_by: number | null;
	/** The buyer's premium, once it is sold. */
	premium: number | null;
	/** Of two versions of a lot, the higher is newer. */
	revision: number;
	// Older nodes omit the following.
	/** All photos; `image` is the first. */
	images?: string[];
	/** The condition report. */
	condition?: string | null;
	/** Without a `unit` it only describes. */
	quantity?: number | null;
	/** If it is set, prices, estimates, bids and maximums are for one of `quantity` units. */
	unit?: string | null;
	/** A late bid extends all open timed lots of this group. */
	extend_group?: string | null;
	/** The clerk's step, in place of the table: a bid is `minimum` plus a multiple of it. */
	step?: number | null;
	/** The duration of a running countdown, in milliseconds. It ends at `closes_at`, and each bid starts it again. */
	countdown?: number | null;
	/** Once it is sold: the price of all units. */
	hammer?: number | null;
	/** Once it is sold: the online fee. */
	fee?: number | null;
	/** Once it is sold: the tax on the premium and the fee. */
	tax?: number | null;
	/** Once it is sold: what the buyer pays. */
	total?: number | null;
}
interface Purchase {
	sale: number;
	sale_title: string | null;
	lot: string;
	title: string;
	paddle: string;
	currency: string;
	decimals: number;
	quantity: number | null;
	unit: string | null;
	/** For one unit, if `unit` is set. */
	price: number;
	hammer: number;
	premium: number;
	fee: number;
	tax: number;
	total: number;
}
/** A `standing` message: this client's part in a lot. */
export interface Standing {
	sale: number;
	lot: string;
	leading: boolean;
	max: number | null;
	won: boolean;
	/** Present if all of this client's bids and its maximum on the lot were taken back, so that it is not outbid. */
	retracted?: true;
	/** Present if a clerk has left `max`, so that no online fee is due for its bids. */
	commission?: true;
}
/** A `retraction` message. */
export interface Retraction {
	seq: number;
	lot: string;
	/** The `seq` of each bid that no longer stands. */
	bids: number[];
}
declare const MESSAGES: {
	"bad-address": string;
	"insecure-source": string;
	"token-required": string;
	"token-expired": string;
	"token-invalid": string;
	"no-token": string;
	"not-allowed": string;
	"access-unavailable": string;
	"payment-required": string;
	"no-licence": string;
	kicked: string;
	unsupported: string;
	"not-live": string;
	"stream-ended": string;
	"no-recording": string;
	"no-rewind": string;
	"no-replay": string;
	"no-angle": string;
	offline: string;
	unreachable: string;
	"blocked-by-policy": string;
	"media-unreachable": string;
	overloaded: string;
	"playback-failed": string;
	"autoplay-blocked": string;
	"slow-connection": string;
	"wrong-clock": string;
	"no-answer": string;
	"not-connected": string;
};
export type ErrorCode = keyof typeof MESSAGES;
/** @typedef {keyof typeof MESSAGES} ErrorCode */
/** The `detail` of a player's or a room's `error` event. */
export declare class PlayerError extends Error {
	code: "access-unavailable" | "autoplay-blocked" | "bad-address" | "blocked-by-policy" | "insecure-source" | "kicked" | "media-unreachable" | "no-angle" | "no-answer" | "no-licence" | "no-recording" | "no-replay" | "no-rewind" | "no-token" | "not-allowed" | "not-connected" | "not-live" | "offline" | "overloaded" | "payment-required" | "playback-failed" | "slow-connection" | "stream-ended" | "token-expired" | "token-invalid" | "token-required" | "unreachable" | "unsupported" | "wrong-clock";
	reason: string;
	/** Whether the player has stopped. */
	fatal: boolean;
	/**
	 * With `payment-required`, where the viewer can pay.
	 * @type {string | null}
	 */
	url: string | null;
	/**
	 * @param {ErrorCode} code
	 * @param {string} reason the technical cause
	 */
	constructor(code: ErrorCode, reason?: string);
}
declare class Angles {
	#private;
	/** @param {Sports} sports */
	constructor(sports: Sports);
	/** @returns {string[]} */
	get streams(): string[];
	/** The camera on screen. @returns {string} */
	get shown(): string;
	/** @returns {string} */
	get chosen(): string;
	/** @returns {HTMLVideoElement} */
	get video(): HTMLVideoElement;
	/** @param {string} angle a stream's name, or its last part */
	streamOf(angle: string): string;
	update(): void;
}
declare class Captions {
	#private;
	/** @type {CaptionTrack[]} */
	tracks: CaptionTrack[];
	/**
	 * The track that is shown.
	 * @type {string | null}
	 */
	chosen: string | null;
	/** @param {Sports} sports */
	constructor(sports: Sports);
	toggle(): void;
	/** @param {number} coveredPx the height of the controls that are shown at the bottom */
	keepAbove(coveredPx: number): void;
	update(): void;
	/** Captions follow the audio, which stays live during a replay. */
	show(): void;
}
declare class Replay {
	#private;
	/** @type {RunningReplay | null} */
	running: RunningReplay | null;
	/** @param {Sports} sports */
	constructor(sports: Sports);
	/**
	 * Resolves with whether it has begun. One that is running stays until then.
	 * @param {ReplayOptions} options
	 */
	start(options?: ReplayOptions): Promise<boolean>;
	end(): void;
	/** Keeps whichever camera is live in the corner. */
	placeLive(): void;
}
/** By a control's name, a state or an error's code. `{…}` stands for a value. */
export declare const PLAYER_TEXTS: {
	"bad-address": string;
	"insecure-source": string;
	"token-required": string;
	"token-expired": string;
	"token-invalid": string;
	"no-token": string;
	"not-allowed": string;
	"access-unavailable": string;
	"payment-required": string;
	"no-licence": string;
	kicked: string;
	unsupported: string;
	"not-live": string;
	"stream-ended": string;
	"no-recording": string;
	"no-rewind": string;
	"no-replay": string;
	"no-angle": string;
	offline: string;
	unreachable: string;
	"blocked-by-policy": string;
	"media-unreachable": string;
	overloaded: string;
	"playback-failed": string;
	"autoplay-blocked": string;
	"slow-connection": string;
	"wrong-clock": string;
	"no-answer": string;
	"not-connected": string;
	connecting: string;
	reconnecting: string;
	buffering: string;
	paused: string;
	away: string;
	player: string;
	video: string;
	recording: string;
	start: string;
	play: string;
	pause: string;
	replay: string;
	mute: string;
	unmute: string;
	muted: string;
	unmuted: string;
	"audio-on": string;
	"audio-only": string;
	volume: string;
	live: string;
	latency: string;
	"go-live": string;
	time: string;
	behind: string;
	elapsed: string;
	language: string;
	captions: string;
	"captions-off": string;
	angle: string;
	replaying: string;
	"end-replay": string;
	quality: string;
	auto: string;
	"auto-highest": string;
	"auto-connection": string;
	"auto-chosen": string;
	pip: string;
	"leave-pip": string;
	fullscreen: string;
	"leave-fullscreen": string;
	pay: string;
	ad: string;
	"ad-link": string;
};
export type PlayerTexts = typeof PLAYER_TEXTS;
type Translate = (key: keyof PlayerTexts, values?: Record<string, string | number>) => string;
declare class SportsMenus {
	#private;
	/** @param {Sports} sports */
	constructor(sports: Sports);
	/**
	 * @param {HTMLElement} host
	 * @param {HTMLElement} place in the bar
	 * @param {Translate} text
	 */
	show(host: HTMLElement, place: HTMLElement, text: Translate): void;
}
declare class SpareVideos {
	#private;
	/** @param {number} count how many may be in use at once */
	constructor(count: number);
	/** Call it during a gesture. */
	unlock(): void;
	/** The one that has been free the longest. */
	take(): HTMLVideoElement;
	/**
	 * Takes an element off the page, and ends its loading.
	 * @param {HTMLVideoElement} video
	 */
	giveBack(video: HTMLVideoElement): void;
}
declare class Sports {
	#private;
	player: Player;
	kit: {
		Adaptation: typeof Adaptation;
		Archive: typeof Archive;
		Downloads: typeof Downloads;
		Licences: typeof Licences;
		PlayerError: typeof PlayerError;
		RecordedEngine: typeof RecordedEngine;
		Track: typeof Track;
		TrackBuffer: typeof TrackBuffer;
	};
	feed: DataFeed;
	shared: Pick<EngineContext, "options" | "status" | "token"> & {
		spares: SpareVideos;
	};
	stream: string;
	/** @type {Captions} */
	captions: Captions;
	/** @type {Angles} */
	angles: Angles;
	/** @type {Replay} */
	replay: Replay;
	/** @type {SportsMenus} */
	menus: SportsMenus;
	/** How often the player's own video has jumped in time. */
	jumps: number;
	/** The capture time since which it has played without a jump. */
	playedFrom: number;
	/**
	 * @param {Player} player
	 * @param {Kit} kit
	 * @param {DataFeed} feed
	 * @param {Pick<EngineContext, 'status' | 'token' | 'options'> & {spares: SpareVideos}} shared
	 */
	constructor(player: Player, kit: Kit, feed: DataFeed, shared: Pick<EngineContext, "status" | "token" | "options"> & {
		spares: SpareVideos;
	});
	/** Whether the player must show nothing over its own video. */
	get isBlocked(): boolean;
	/** Follows the player's state and the viewer's choices. */
	update(): void;
	/**
	 * @param {number} captured
	 * @param {number} shownAt a `performance.now()`
	 */
	onFrame(captured: number, shownAt: number): void;
	get standsStill(): boolean;
	/** The capture time that the player's own video shows at a `performance.now()`. */
	shownAt(at?: number): number;
	/**
	 * @template {keyof PlayerEvents} Type
	 * @param {Type} type
	 * @param {PlayerEvents[Type]} detail
	 */
	emit<Type extends keyof PlayerEvents>(type: Type, detail: PlayerEvents[Type]): void;
	/**
	 * Like `emit`, unless the last one said the same.
	 * @template {keyof PlayerEvents} Type
	 * @param {Type} type
	 * @param {PlayerEvents[Type]} detail
	 */
	announce<Type extends keyof PlayerEvents>(type: Type, detail: PlayerEvents[Type]): void;
	/**
	 * Reports a problem that does not interrupt playback.
	 * @param {'no-angle' | 'no-replay'} code
	 * @param {unknown} cause
	 */
	notify(code: "no-angle" | "no-replay", cause: unknown): void;
}
declare const PlayerBase: new () => Emitter<PlayerEvents>;
/** Plays a stream, a recording or a clip on a video element. */
export declare class Player extends PlayerBase {
	#private;
	video: HTMLVideoElement;
	/** @type {PlayerState} */
	state: PlayerState;
	/** What to tell the viewer about the state. */
	message: string;
	/**
	 * The last error, until playback resumes.
	 * @type {PlayerError | null}
	 */
	error: PlayerError | null;
	/**
	 * Milliseconds from capture to screen.
	 * @type {number | null}
	 */
	latency: number | null;
	/**
	 * The video's layers or renditions, largest first.
	 * @type {Quality[]}
	 */
	qualities: Quality[];
	/** @type {Route | null} */
	route: Route | null;
	/**
	 * Captions, angles and replays. Their script is loaded when they are first needed.
	 * @type {Sports | null}
	 */
	sports: Sports | null;
	/**
	 * @param {HTMLVideoElement} video
	 * @param {PlayerOptions} options
	 */
	constructor(video: HTMLVideoElement, options: PlayerOptions);
	/** The ad on screen, with the element that plays it. */
	get ad(): {
		video: HTMLVideoElement;
		duration_ms: number;
		hls: string | null;
		mp4: string | null;
		link: string | null;
		trackers: [
			string,
			string
		][];
	} | null;
	/** Tells the ad server that the viewer has followed the `link` of the ad on screen. */
	reportAdClick(): void;
	get running(): boolean;
	/** The capture time of the frame on screen, in milliseconds since 1970 by the stream's clock. */
	get mediaTime(): number | null;
	/** Whether `src` is a recording or a clip. */
	get recorded(): boolean;
	/** False for a recording, and while the viewer has gone back. */
	get live(): boolean;
	/** The capture times that `seek` reaches; null if there are none, or until they are known. */
	get seekable(): TimeRange | null;
	/** Like `mediaTime`, but a seek changes it at once. */
	get position(): number | null;
	/** The audio languages to choose from. */
	get languages(): string[];
	/** The audio language. One that the stream lacks is remembered, and its default plays. */
	get language(): string | null;
	set language(language: string | null);
	/** The newest state of each track, as of the frame on screen. */
	get data(): Record<string, any>;
	/**
	 * The captions to show: a language, a channel such as `CC1`, empty for the first, or `off`.
	 * @returns {string}
	 */
	get captions(): string;
	/** @param {string | null} captions */
	set captions(captions: string | null);
	/** The chosen camera: one of the stream's angles, or null for the stream itself. */
	get angle(): string | null;
	set angle(angle: string | null);
	/**
	 * Shows a moment again, while live goes on in a corner. Resolves with whether it has begun.
	 * @param {ReplayOptions} [options] by default the last ten seconds
	 */
	replay(options?: ReplayOptions): Promise<boolean>;
	/** The stream's clock, in milliseconds since 1970. */
	get time(): number;
	/** @returns {PlayerStats} */
	get stats(): PlayerStats;
	/** `auto`, or the highest resolution to play, such as `360p`. */
	get quality(): string;
	set quality(quality: string);
	/** @returns {string | null} */
	get token(): string | null;
	/**
	 * A fresh one of the same subject prolongs the session. A player that was refused starts again.
	 * @param {TokenSource} token
	 */
	set token(token: TokenSource);
	/** Gets a recording's `seekable` and `languages` without playing it. One that is missing is an `error` event. */
	preload(): Promise<void>;
	/** The address of a live stream's newest keyframe, or of a recording's first frame; null if there is none. */
	thumbnail(): Promise<string | null>;
	/**
	 * Goes to the nearest time in `seekable`. The last seconds of a live stream mean live.
	 * @param {number | Date | string} time a capture time, like `mediaTime`
	 */
	seek(time: number | Date | string): void;
	/** Returns to live, by the protocol that played before. */
	goLive(): void;
	/** Starts, or resumes after a pause. A recording that has ended starts again. */
	play(): void;
	/** Keeps the last frame on screen. A live stream is disconnected, and resumes live. */
	pause(): void;
	/** Disconnects, and clears the screen. */
	stop(): void;
	/** Asks the node for `qualities` again, as when a menu opens. */
	refreshQualities(): Promise<void>;
}
type Host = HTMLElement & {
	play(): void;
	quality: string;
	language: string | null;
};
declare class Controls {
	#private;
	video: HTMLVideoElement;
	/** @type {Player | null} */
	player: Player | null;
	/** Whether the viewer has muted or unmuted. */
	hasChosenAudio: boolean;
	shape: Shape;
	fullscreen: Fullscreen;
	/** @type {Translate} */
	text: Translate;
	/** @param {Host} host */
	constructor(host: Host);
	/** @param {Player | null} player */
	attach(player: Player | null): void;
	/** Those that replace the English ones. */
	get texts(): Partial<{
		"bad-address": string;
		"insecure-source": string;
		"token-required": string;
		"token-expired": string;
		"token-invalid": string;
		"no-token": string;
		"not-allowed": string;
		"access-unavailable": string;
		"payment-required": string;
		"no-licence": string;
		kicked: string;
		unsupported: string;
		"not-live": string;
		"stream-ended": string;
		"no-recording": string;
		"no-rewind": string;
		"no-replay": string;
		"no-angle": string;
		offline: string;
		unreachable: string;
		"blocked-by-policy": string;
		"media-unreachable": string;
		overloaded: string;
		"playback-failed": string;
		"autoplay-blocked": string;
		"slow-connection": string;
		"wrong-clock": string;
		"no-answer": string;
		"not-connected": string;
		connecting: string;
		reconnecting: string;
		buffering: string;
		paused: string;
		away: string;
		player: string;
		video: string;
		recording: string;
		start: string;
		play: string;
		pause: string;
		replay: string;
		mute: string;
		unmute: string;
		muted: string;
		unmuted: string;
		"audio-on": string;
		"audio-only": string;
		volume: string;
		live: string;
		latency: string;
		"go-live": string;
		time: string;
		behind: string;
		elapsed: string;
		language: string;
		captions: string;
		"captions-off": string;
		angle: string;
		replaying: string;
		"end-replay": string;
		quality: string;
		auto: string;
		"auto-highest": string;
		"auto-connection": string;
		"auto-chosen": string;
		pip: string;
		"leave-pip": string;
		fullscreen: string;
		"leave-fullscreen": string;
		pay: string;
		ad: string;
		"ad-link": string;
	}>;
	set texts(texts: Partial<{
		"bad-address": string;
		"insecure-source": string;
		"token-required": string;
		"token-expired": string;
		"token-invalid": string;
		"no-token": string;
		"not-allowed": string;
		"access-unavailable": string;
		"payment-required": string;
		"no-licence": string;
		kicked: string;
		unsupported: string;
		"not-live": string;
		"stream-ended": string;
		"no-recording": string;
		"no-rewind": string;
		"no-replay": string;
		"no-angle": string;
		offline: string;
		unreachable: string;
		"blocked-by-policy": string;
		"media-unreachable": string;
		overloaded: string;
		"playback-failed": string;
		"autoplay-blocked": string;
		"slow-connection": string;
		"wrong-clock": string;
		"no-answer": string;
		"not-connected": string;
		connecting: string;
		reconnecting: string;
		buffering: string;
		paused: string;
		away: string;
		player: string;
		video: string;
		recording: string;
		start: string;
		play: string;
		pause: string;
		replay: string;
		mute: string;
		unmute: string;
		muted: string;
		unmuted: string;
		"audio-on": string;
		"audio-only": string;
		volume: string;
		live: string;
		latency: string;
		"go-live": string;
		time: string;
		behind: string;
		elapsed: string;
		language: string;
		captions: string;
		"captions-off": string;
		angle: string;
		replaying: string;
		"end-replay": string;
		quality: string;
		auto: string;
		"auto-highest": string;
		"auto-connection": string;
		"auto-chosen": string;
		pip: string;
		"leave-pip": string;
		fullscreen: string;
		"leave-fullscreen": string;
		pay: string;
		ad: string;
		"ad-link": string;
	}>);
	/** The element whose audio the viewer hears. */
	get audible(): HTMLVideoElement;
	get sports(): Sports | null | undefined;
	get isOver(): boolean;
	get isStopped(): boolean;
	get isInPicture(): boolean;
	togglePlay(): void;
	toggleMute(): void;
	/** @param {number} volume from 0 to 1 */
	setVolume(volume: number): void;
	toggleFullscreen(): void;
	togglePictureInPicture(): void;
	/**
	 * Moves in time, and returns whether the player can.
	 * @param {number} seconds
	 */
	skip(seconds: number): boolean;
}
declare const PlayerElementBase: new () => Listens<PlayerEvents> & HTMLElement;
export declare class HeadwaterPlayer extends PlayerElementBase {
	#private;
	static observedAttributes: string[];
	ui: Controls;
	/** @type {Player | null} */
	player: Player | null;
	get video(): HTMLVideoElement;
	get state(): PlayerState;
	get error(): PlayerError | null;
	get mediaTime(): number | null;
	get latency(): number | null;
	get stats(): PlayerStats | null;
	get src(): string;
	set src(src: string);
	get live(): boolean;
	get seekable(): TimeRange | null;
	get position(): number | null;
	get languages(): string[];
	/** @returns {string | null} */
	get language(): string | null;
	set language(language: string | null);
	get data(): Record<string, any>;
	/** @returns {string | null} */
	get captions(): string | null;
	set captions(captions: string | null);
	/** @returns {string | null} */
	get angle(): string | null;
	set angle(angle: string | null);
	/** An image's address, or `none`. By default a player that does not start by itself shows the thumbnail. */
	get poster(): string;
	set poster(poster: string);
	/** @returns {Partial<PlayerTexts>} */
	get texts(): Partial<PlayerTexts>;
	set texts(texts: Partial<PlayerTexts>);
	/** @returns {TokenSource} */
	get token(): TokenSource;
	set token(token: TokenSource);
	get quality(): string;
	set quality(quality: string);
	get controls(): string;
	set controls(controls: string);
	get drm(): Record<string, string | LicenceServer> | undefined;
	set drm(drm: Record<string, string | LicenceServer> | undefined);
	get muted(): boolean;
	set muted(muted: boolean);
	play(): void;
	pause(): void;
	/** @param {number | Date | string} time a capture time, like `mediaTime` */
	seek(time: number | Date | string): void;
	/** @param {ReplayOptions} [options] */
	replay(options?: ReplayOptions): Promise<boolean>;
	goLive(): void;
	connectedCallback(): void;
	disconnectedCallback(): void;
	/**
	 * @param {string} name
	 * @param {string | null} before
	 * @param {string | null} value
	 */
	attributeChangedCallback(name: string, before: string | null, value: string | null): void;
}
declare const PUBLISHER_MESSAGES: {
	"bad-address": string;
	"insecure-source": string;
	"insecure-page": string;
	unsupported: string;
	"permission-denied": string;
	"screen-denied": string;
	"device-busy": string;
	"device-missing": string;
	"no-camera": string;
	"no-microphone": string;
	"camera-unplugged": string;
	"microphone-unplugged": string;
	"no-frames": string;
	"device-suspended": string;
	"capture-failed": string;
	"token-required": string;
	"token-expired": string;
	"token-invalid": string;
	"no-token": string;
	"not-allowed": string;
	"stream-busy": string;
	"taken-over": string;
	kicked: string;
	refused: string;
	"event-refused": string;
	"no-answer": string;
	unreachable: string;
	"blocked-by-policy": string;
	"media-unreachable": string;
	"turn-failed": string;
	"access-unavailable": string;
	overloaded: string;
	"publishing-failed": string;
	"weak-uplink": string;
	"cpu-overloaded": string;
};
export type PublisherErrorCode = keyof typeof PUBLISHER_MESSAGES;
/** @typedef {keyof typeof PUBLISHER_MESSAGES} PublisherErrorCode */
/** The `detail` of a publisher's `error` event. */
export declare class PublisherError extends Error {
	code: "access-unavailable" | "bad-address" | "blocked-by-policy" | "camera-unplugged" | "capture-failed" | "cpu-overloaded" | "device-busy" | "device-missing" | "device-suspended" | "event-refused" | "insecure-page" | "insecure-source" | "kicked" | "media-unreachable" | "microphone-unplugged" | "no-answer" | "no-camera" | "no-frames" | "no-microphone" | "no-token" | "not-allowed" | "overloaded" | "permission-denied" | "publishing-failed" | "refused" | "screen-denied" | "stream-busy" | "taken-over" | "token-expired" | "token-invalid" | "token-required" | "turn-failed" | "unreachable" | "unsupported" | "weak-uplink";
	reason: string;
	/** Whether the publisher has stopped. */
	fatal: boolean;
	/**
	 * @param {PublisherErrorCode} code
	 * @param {string} reason the technical cause
	 */
	constructor(code: PublisherErrorCode, reason?: string);
}
export interface Encoding {
	/** `H264`, `VP8`, `VP9` or `AV1`; by default the first of these that the browser sends. */
	codec?: string;
	/** Of the camera and the screen, as far as they allow. */
	width: number;
	height: number;
	fps: number;
	/** Of the video, in bits per second. */
	bitrate: number;
	/** Simulcast layers, from 1 to 3. */
	layers: number;
	/** `music` is in stereo, at a higher bitrate, and without echo cancellation or noise suppression. */
	audio: "speech" | "music";
}
export interface PublisherOptions extends Partial<Encoding> {
	/** `https://HOST/STREAM`. */
	src: string;
	token?: TokenSource;
	/** The page's own media. Without it, the publisher opens a camera and a microphone. */
	stream?: MediaStream | null;
	/** A device's id, `user` or `environment`; false for none. */
	camera?: string | false | null;
	/** A device's id; false for none. */
	microphone?: string | false | null;
	/** Base URLs of the origins to publish to; by default those that the node names. */
	servers?: string[];
}
export type PublisherState = "idle" | "connecting" | "live" | "reconnecting" | "failed";
/** What keeps the video below its settings. */
export type Limitation = "bandwidth" | "cpu" | null;
/** A field is absent while there is no connection, and null if unknown. */
export interface PublisherStats {
	/** The name of the node. */
	node?: string;
	/** Bits per second. */
	bitrate?: number | null;
	/** The browser's estimate of the uplink. */
	availableBitrate?: number | null;
	fps?: number | null;
	width?: number | null;
	height?: number | null;
	codec?: string | null;
	audioCodec?: string | null;
	rttMs?: number | null;
	encodeMs?: number | null;
	keyframes?: number | null;
	plis?: number | null;
	/** The browser's word for this second. */
	limited?: string | null;
	/** Of the packets that retransmission has not saved. */
	lossPercent?: number | null;
	/** Of the video's packets. */
	resentPercent?: number | null;
	framesSent?: number;
}
/** The `detail` of each of a publisher's events. */
export interface PublisherEvents {
	state: {
		state: PublisherState;
		message: string;
	};
	quality: {
		limitedBy: Limitation;
		width: number | null;
		height: number | null;
	};
	error: PublisherError;
	/** The tracks, their muting or the `problems` have changed. */
	media: {
		stream: MediaStream;
		problems: PublisherError[];
	};
}
interface EventOptions {
	/** Whether viewers who join later get it too, until the track's next state. */
	state?: boolean;
	/** A capture time; by default the next frame. */
	at?: number | Date | string;
}
export interface EventReceipt {
	id: number;
	/** Milliseconds since 1970. */
	at: number;
	/** Whether its frame had already gone out. */
	late: boolean;
}
declare const PublisherBase: new () => Emitter<PublisherEvents>;
/** Publishes a camera, a screen or a page's own media by WHIP. */
export declare class Publisher extends PublisherBase {
	#private;
	/** @type {PublisherState} */
	state: PublisherState;
	/** What to tell the user about the state. */
	message: string;
	/**
	 * Why it is reconnecting or has failed.
	 * @type {PublisherError | null}
	 */
	error: PublisherError | null;
	/**
	 * What is wrong with the devices, the uplink or the CPU now.
	 * @type {PublisherError[]}
	 */
	problems: PublisherError[];
	/**
	 * Renewed every second.
	 * @type {PublisherStats}
	 */
	stats: PublisherStats;
	/** @param {PublisherOptions} options */
	constructor(options: PublisherOptions);
	/**
	 * Changes options other than `token`, for the next `start`. Undefined restores a default.
	 * @param {Partial<PublisherOptions>} options
	 */
	configure(options: Partial<PublisherOptions>): void;
	/** The cameras and the microphones. They have names and ids once the user has allowed one. */
	static devices(): Promise<{
		cameras: MediaDeviceInfo[];
		microphones: MediaDeviceInfo[];
	}>;
	/** What is sent, for a preview. It stays the same object while its tracks change. */
	get stream(): MediaStream;
	get running(): boolean;
	/** Sessions that were lost since `start`. */
	get reconnects(): number;
	/** The WHIP session's URL. */
	get location(): string | null;
	/** The camera's id. */
	get camera(): string | null;
	get microphone(): string | null;
	get sharingScreen(): boolean;
	get audio(): "music" | "speech";
	/** Viewers get silence. */
	get audioMuted(): boolean;
	set audioMuted(isMuted: boolean);
	/** Viewers get black frames. */
	get videoMuted(): boolean;
	set videoMuted(isMuted: boolean);
	/** @returns {string | null} */
	get token(): string | null;
	/**
	 * A fresh one of the same subject prolongs the session.
	 * @param {TokenSource} token
	 */
	set token(token: TokenSource);
	/** Opens the media without publishing it. */
	preview(): Promise<void>;
	/** @param {string | null} camera a device's id, `user` or `environment` */
	useCamera(camera: string | null): Promise<void>;
	/** @param {string | null} microphone a device's id */
	useMicrophone(microphone: string | null): Promise<void>;
	/** @param {Encoding['audio']} audio */
	useAudio(audio: Encoding["audio"]): Promise<void>;
	/** Sends the screen in place of the camera. Browsers allow it only straight after a click. */
	shareScreen(): Promise<void>;
	/** Returns to the camera, or stops if there was none. */
	stopSharing(): Promise<void>;
	/**
	 * Sends one of the page's tracks in place of the present one of its kind, in the same session.
	 * @param {MediaStreamTrack} track
	 */
	replaceTrack(track: MediaStreamTrack): Promise<void>;
	/**
	 * Attaches an event to the video. Rejects if the node refuses it.
	 * @param {string} track
	 * @param {unknown} data any JSON up to 8 KiB
	 * @param {import('./publisher-types.js').EventOptions} [options]
	 */
	sendEvent(track: string, data: unknown, { state, at }?: EventOptions): Promise<EventReceipt>;
	/** Publishes until `stop`. Resolves once it is live. Rejects if it fails before, or with an `AbortError` if it is stopped. */
	start(): Promise<void>;
	/** Ends the session, and closes the devices that it has opened. */
	stop(): void;
}
/** By a control's name, a state or an error's code. */
export declare const PUBLISHER_TEXTS: {
	"bad-address": string;
	"insecure-source": string;
	"insecure-page": string;
	unsupported: string;
	"permission-denied": string;
	"screen-denied": string;
	"device-busy": string;
	"device-missing": string;
	"no-camera": string;
	"no-microphone": string;
	"camera-unplugged": string;
	"microphone-unplugged": string;
	"no-frames": string;
	"device-suspended": string;
	"capture-failed": string;
	"token-required": string;
	"token-expired": string;
	"token-invalid": string;
	"no-token": string;
	"not-allowed": string;
	"stream-busy": string;
	"taken-over": string;
	kicked: string;
	refused: string;
	"event-refused": string;
	"no-answer": string;
	unreachable: string;
	"blocked-by-policy": string;
	"media-unreachable": string;
	"turn-failed": string;
	"access-unavailable": string;
	overloaded: string;
	"publishing-failed": string;
	"weak-uplink": string;
	"cpu-overloaded": string;
	video: string;
	preview: string;
	start: string;
	stop: string;
	mute: string;
	unmute: string;
	"camera-off": string;
	"camera-on": string;
	"video-muted": string;
	"audio-only": string;
	share: string;
	"stop-sharing": string;
	screen: string;
	"hide-screen": string;
	"show-screen": string;
	"screen-hidden": string;
	level: string;
	camera: string;
	microphone: string;
	choose: string;
	default: string;
	audio: string;
	speech: string;
	music: string;
	idle: string;
	connecting: string;
	live: string;
	reconnecting: string;
	failed: string;
};
export type PublisherTexts = typeof PUBLISHER_TEXTS;
declare const PublisherElementBase: new () => Listens<PublisherEvents> & HTMLElement;
export declare class HeadwaterPublisher extends PublisherElementBase {
	#private;
	static observedAttributes: string[];
	publisher: Publisher;
	constructor();
	get video(): HTMLVideoElement;
	get state(): PublisherState;
	get error(): PublisherError | null;
	get stats(): PublisherStats;
	get src(): string;
	set src(src: string);
	/** @returns {TokenSource} */
	get token(): TokenSource;
	set token(token: TokenSource);
	/**
	 * What is sent.
	 * @returns {MediaStream}
	 */
	get stream(): MediaStream;
	/** @param {MediaStream | null} stream the page's own media, which the next `start` sends in place of the devices */
	set stream(stream: MediaStream | null);
	get audioMuted(): boolean;
	set audioMuted(isMuted: boolean);
	get videoMuted(): boolean;
	set videoMuted(isMuted: boolean);
	/** @returns {Partial<PublisherTexts>} */
	get texts(): Partial<PublisherTexts>;
	set texts(texts: Partial<PublisherTexts>);
	preview(): Promise<void>;
	start(): Promise<void>;
	stop(): void;
	/** @param {MediaStreamTrack} track */
	replaceTrack(track: MediaStreamTrack): Promise<void>;
	/**
	 * @param {string} track
	 * @param {unknown} data any JSON up to 8 KiB
	 * @param {import('./publisher-types.js').EventOptions} [options]
	 */
	sendEvent(track: string, data: unknown, options?: EventOptions): Promise<EventReceipt>;
	connectedCallback(): void;
	/** Deferred, so that a move within the page does not end the broadcast. */
	disconnectedCallback(): void;
	/**
	 * @param {string} name
	 * @param {string | null} before
	 * @param {string | null} value
	 */
	attributeChangedCallback(name: string, before: string | null, value: string | null): void;
}
declare const RoomBase: new () => Emitter<RoomEvents>;
/**
 * Events, each with its `detail`: one per kind of message (`lot`, `bid`, `chat`, …), `message` for all of
 * them, `state` and `error`. After `reset`, the room's state and recent history come again.
 */
export declare class Room extends RoomBase {
	#private;
	/** @type {RoomState} */
	state: RoomState;
	/**
	 * Who the node takes this client for, and what it may do.
	 * @type {{subject: string | null, rights: string[]}}
	 */
	client: {
		subject: string | null;
		rights: string[];
	};
	/**
	 * Connects at once.
	 * @param {RoomOptions} options
	 */
	constructor(options: RoomOptions);
	/** The node's clock, in milliseconds since 1970: for countdowns. */
	get time(): number;
	/** The base URL of the node in use, for HTTP requests that follow the room. Null until it starts to connect. */
	get node(): string | null;
	/** Finds out soon whether that node is still there, and moves to another if not. */
	check(): void;
	/**
	 * A fresh one of the same subject keeps the connection. With any other the room connects again, also if it was refused.
	 * @param {TokenSource} token
	 */
	set token(token: TokenSource);
	/**
	 * @param {string} lot
	 * @param {number} amount in minor units, such as cents
	 */
	bid(lot: string, amount: number): Promise<Receipt>;
	/**
	 * Leaves a maximum, up to which the house bids for this client. The receipt has the amount that is kept.
	 * @param {string} lot an open or a waiting lot of a sale
	 * @param {number} amount in minor units
	 */
	maxBid(lot: string, amount: number): Promise<Receipt>;
	/**
	 * Takes this client's maximum back.
	 * @param {string} lot a waiting lot of a sale
	 */
	cancelMax(lot: string): Promise<Receipt>;
	/**
	 * @param {string} poll
	 * @param {number | string} choice its index or its text
	 */
	vote(poll: string, choice: number | string): Promise<Receipt>;
	/** @param {string} text */
	chat(text: string): Promise<Receipt>;
	/** @param {string} text */
	ask(text: string): Promise<Receipt>;
	/** @param {string} question the `question` of its message */
	upvote(question: string): Promise<Receipt>;
	/**
	 * Not repeated, and without a receipt.
	 * @param {string} name
	 */
	react(name: string): void;
	/**
	 * Repeats a message, at any node, until it has a receipt. Rejects with `no-answer` if none comes.
	 * @param {Record<string, unknown>} message
	 * @returns {Promise<Receipt>}
	 */
	send(message: Record<string, unknown>): Promise<Receipt>;
	close(): void;
}
declare global {
	interface HTMLElementTagNameMap {
		"headwater-player": HeadwaterPlayer;
		"headwater-publisher": HeadwaterPublisher;
	}
}

export {};
