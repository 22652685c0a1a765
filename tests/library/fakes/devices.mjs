// Tracks and streams, and the cameras, microphones and screen that they come from.

const DEVICE_KINDS = { video: 'videoinput', audio: 'audioinput' };

let tracksMade = 0;

function newTrackId() {
  tracksMade += 1;
  return `track-${tracksMade}`;
}

export class FakeTrack extends EventTarget {
  id = newTrackId();
  readyState = 'live';
  enabled = true;
  muted = false;
  /** False for a camera whose frames WebRTC cannot send, such as a depth sensor. */
  hasFrames = true;
  /** Of a received track: the newest frame's `{ timestamp, rtpTimestamp }`. */
  newestFrame = null;

  /** A device's label is also its id. */
  constructor(kind, label = '') {
    super();
    this.kind = kind;
    this.label = label;
  }

  getSettings() {
    return { deviceId: this.label };
  }

  stop() {
    this.readyState = 'ended';
  }

  /** Its source has gone. Unlike `stop`, this fires an event. */
  end() {
    if (this.readyState === 'ended') return;
    this.stop();
    this.dispatchEvent(new Event('ended'));
  }
}

export class FakeMediaStream {
  #tracks;

  constructor(tracks = []) {
    this.#tracks = new Set(tracks);
  }

  get active() {
    return this.getTracks().some(({ readyState }) => readyState === 'live');
  }

  getTracks() {
    return [...this.#tracks];
  }

  getVideoTracks() {
    return this.getTracks().filter(({ kind }) => kind === 'video');
  }

  getAudioTracks() {
    return this.getTracks().filter(({ kind }) => kind === 'audio');
  }

  addTrack(track) {
    this.#tracks.add(track);
  }

  removeTrack(track) {
    this.#tracks.delete(track);
  }
}

export class FakeMediaDevices extends EventTarget {
  isAllowed = true;
  /** By id. The first that is plugged in is its kind's default. */
  devices = {
    'camera-1': { kind: 'video', isPlugged: true, isBusy: false, hasFrames: true },
    'camera-2': { kind: 'video', isPlugged: true, isBusy: false, hasFrames: true },
    'microphone-1': { kind: 'audio', isPlugged: true, isBusy: false, hasFrames: true },
    'microphone-2': { kind: 'audio', isPlugged: true, isBusy: false, hasFrames: true },
  };
  #opened = [];

  unplug(...ids) {
    for (const id of ids) this.devices[id].isPlugged = false;
    for (const track of this.#opened) if (ids.includes(track.label)) track.end();
    this.dispatchEvent(new Event('devicechange'));
  }

  plug(id) {
    this.devices[id].isPlugged = true;
    this.dispatchEvent(new Event('devicechange'));
  }

  async enumerateDevices() {
    const plugged = Object.entries(this.devices).filter(([, { isPlugged }]) => isPlugged);
    return plugged.map(([id, { kind }]) => ({ deviceId: id, label: id, kind: DEVICE_KINDS[kind] }));
  }

  async getUserMedia(constraints) {
    if (!this.isAllowed) throw new DOMException('Permission denied', 'NotAllowedError');
    const tracks = Object.entries(constraints).map(([kind, { deviceId }]) => this.#open(kind, deviceId?.exact));
    this.#opened.push(...tracks);
    return new FakeMediaStream(tracks);
  }

  async getDisplayMedia() {
    return new FakeMediaStream([new FakeTrack('video', 'screen')]);
  }

  #open(kind, wantedId) {
    const plugged = Object.keys(this.devices).filter((id) => this.devices[id].isPlugged);
    const id = plugged.find((one) => this.devices[one].kind === kind && (!wantedId || one === wantedId));
    if (!id) throw new DOMException('Requested device not found', wantedId ? 'OverconstrainedError' : 'NotFoundError');
    const { isBusy, hasFrames } = this.devices[id];
    if (isBusy) throw new DOMException('Could not start the source', 'NotReadableError');
    return Object.assign(new FakeTrack(kind, id), { hasFrames });
  }
}
