// What `sports.js` borrows from the main script. Copies in its own bundle would throw errors of other classes.
import { Adaptation } from './adaptation.js';
import { Archive } from './archive.js';
import { TrackBuffer } from './buffer.js';
import { Downloads } from './downloads.js';
import { PlayerError } from './errors.js';
import { Licences } from './licences.js';
import { RecordedEngine } from './recorded.js';
import { Track } from './track.js';

export const KIT = { Adaptation, Archive, Downloads, Licences, PlayerError, RecordedEngine, Track, TrackBuffer };
