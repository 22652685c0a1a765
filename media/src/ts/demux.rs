//! The demultiplexer: transport packets in, elementary streams and their PES out.
//!
//! Call [`Demuxer::push`] with bytes cut anywhere, then [`Demuxer::poll`] until it returns `None`.
//! Queued events hold only what was pushed since the last poll; [`DemuxOptions`] bounds all other
//! buffering. Of several programs, the first one in the PAT that has media is selected.

use std::collections::VecDeque;

use super::av1;
use super::continuity::{Continuity, Order};
use super::cues::CuePids;
use super::event::{DemuxOptions, Event, LostReason, Pes};
use super::metadata::MetadataPids;
use super::packet::Packet;
use super::pes::{Assembler, Chunk, RawPes};
use super::psi::{self, Elementary, PROGRAMS_MAX, Pat, Pmt, Program, SectionBuffer};
use super::{PACKET_BYTES, PID_FIRST, PID_NULL, PID_PAT, SYNC_BYTE, StreamCodec, StreamFormat};
use crate::language::Language;
use crate::time::widen;

/// Bytes needed to resynchronize: two sync bytes one packet apart.
const RESYNC_BYTES: usize = 2 * PACKET_BYTES;
/// Width of PES timestamps.
const TIME_BITS: u32 = 33;
/// Maximum PAT sections retained.
const PAT_SECTIONS_MAX: usize = 8;
/// Maximum number of unsupported streams reported.
const REPORTED_MAX: usize = 256;

/// A demultiplexer of one transport stream.
#[derive(Debug)]
pub struct Demuxer {
    options: DemuxOptions,
    /// See [`Self::with_all_formats`].
    all_formats: bool,
    /// A partial packet, or bytes to search for sync.
    carry: Vec<u8>,
    synced: bool,
    pids: Vec<PidState>,
    pat: Vec<Pat>,
    /// The selected program.
    selected: Option<Pmt>,
    /// The last PMT, while it has private data that may turn out to be AV1.
    unidentified: Option<Pmt>,
    /// The PID of private data that did.
    av1_pid: Option<u16>,
    cues: CuePids,
    metadata: MetadataPids,
    /// Programs of the current PAT whose PMT has been seen.
    seen_pmts: Vec<u16>,
    reported: Vec<(u16, u8)>,
    /// The last DTS of any track.
    reference: Option<i64>,
    buffered: usize,
    events: VecDeque<Event>,
}

#[derive(Debug)]
struct PidState {
    pid: u16,
    continuity: Continuity,
    role: Role,
}

#[derive(Debug)]
enum Role {
    Table(SectionBuffer),
    Media { format: StreamFormat, assembler: Assembler, scrambled: bool },
}

impl PidState {
    fn table(pid: u16) -> Self {
        let role = Role::Table(SectionBuffer::default());
        Self { pid, continuity: Continuity::default(), role }
    }

    fn media(pid: u16, format: StreamFormat) -> Self {
        let role =
            Role::Media { format, assembler: Assembler::new(format.is_video()), scrambled: false };
        Self { pid, continuity: Continuity::default(), role }
    }
}

impl Demuxer {
    /// Creates a demultiplexer for the formats of [`StreamCodec`], which reports them as
    /// [`Event::Track`].
    #[must_use]
    pub fn new(options: DemuxOptions) -> Self {
        Self {
            options,
            all_formats: false,
            carry: Vec::with_capacity(RESYNC_BYTES),
            synced: true,
            pids: vec![PidState::table(PID_PAT)],
            pat: Vec::new(),
            selected: None,
            unidentified: None,
            av1_pid: None,
            cues: CuePids::default(),
            metadata: MetadataPids::default(),
            seen_pmts: Vec::new(),
            reported: Vec::new(),
            reference: None,
            buffered: 0,
            events: VecDeque::new(),
        }
    }

    /// Creates a demultiplexer for every [`StreamFormat`], which reports streams as
    /// [`Event::Stream`] and [`Event::Data`].
    #[must_use]
    pub fn with_all_formats(options: DemuxOptions) -> Self {
        Self { all_formats: true, ..Self::new(options) }
    }

    /// Adds bytes of the stream, cut anywhere. Poll afterwards.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.synced && self.carry.is_empty() {
                while let Some((packet, rest)) = bytes.split_first_chunk::<PACKET_BYTES>() {
                    if packet.first() != Some(&SYNC_BYTE) {
                        self.lose_sync();
                        break;
                    }
                    self.packet(packet);
                    bytes = rest;
                }
                if self.synced {
                    self.carry.extend_from_slice(bytes);
                    return;
                }
            }
            let want = if self.synced { PACKET_BYTES } else { RESYNC_BYTES };
            let room = want.saturating_sub(self.carry.len()).min(bytes.len());
            let (head, rest) = bytes.split_at(room);
            self.carry.extend_from_slice(head);
            bytes = rest;
            self.drain_carry();
        }
    }

    /// Drops all partial frames, because the transport has lost data. The continuity counter misses a
    /// loss of sixteen packets.
    pub fn note_loss(&mut self) {
        (0..self.pids.len()).for_each(|index| self.damage(index));
        self.lost(None, LostReason::Continuity);
    }

    /// The next event.
    pub fn poll(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Flushes the pending PES at the end of the stream.
    pub fn finish(&mut self) {
        for index in 0..self.pids.len() {
            self.with_assembler(index, |assembler, out| assembler.finish(out));
        }
    }

    /// Total size of the pending PES.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.buffered
    }

    fn lose_sync(&mut self) {
        self.synced = false;
        self.lost(None, LostReason::Sync);
    }

    fn lost(&mut self, pid: Option<u16>, reason: LostReason) {
        self.events.push_back(Event::Lost { pid, reason });
    }

    /// Processes the packet in `carry` once it is complete, or searches `carry` for sync.
    fn drain_carry(&mut self) {
        if self.synced {
            let Some(&packet) = self.carry.first_chunk::<PACKET_BYTES>() else { return };
            if packet.first() == Some(&SYNC_BYTE) {
                self.carry.clear();
                return self.packet(&packet);
            }
            self.lose_sync();
        }
        let is_sync = |at: usize| self.carry.get(at) == Some(&SYNC_BYTE);
        let found = (0..PACKET_BYTES).find(|&at| is_sync(at) && is_sync(at + PACKET_BYTES));
        match found {
            Some(at) => {
                self.skip(at);
                self.synced = true;
                if let Some(&packet) = self.carry.first_chunk::<PACKET_BYTES>() {
                    self.carry.drain(..PACKET_BYTES);
                    self.packet(&packet);
                }
                if self.carry.len() >= PACKET_BYTES {
                    self.drain_carry();
                }
            }
            None if self.carry.len() >= RESYNC_BYTES => self.skip(PACKET_BYTES),
            None => {}
        }
    }

    fn skip(&mut self, count: usize) {
        self.carry.drain(..count.min(self.carry.len()));
    }

    fn packet(&mut self, bytes: &[u8; PACKET_BYTES]) {
        let Some(packet) = Packet::parse(bytes) else {
            return self.lost(None, LostReason::Malformed);
        };
        if packet.pid == PID_NULL {
            return;
        }
        self.identify(&packet);
        let Some(index) = self.pids.iter().position(|state| state.pid == packet.pid) else {
            self.metadata.push(&packet, |pts, content| {
                let pts = pts.map(|pts| widen(pts, TIME_BITS, self.reference));
                self.events.push_back(Event::Metadata(pts, content));
            });
            return self.cues.push(&packet, |event| self.events.push_back(event));
        };
        let pid = Some(packet.pid);
        let Some(state) = self.pids.get_mut(index) else { return };
        if packet.error {
            // The counter may be corrupt too.
            state.continuity.reset();
            self.damage(index);
            return self.lost(pid, LostReason::TransportError);
        }
        let Some(payload) = packet.payload else { return };
        match state.continuity.check(&packet, payload) {
            Order::Next => {}
            Order::Duplicate => return,
            Order::Gap => {
                self.damage(index);
                self.lost(pid, LostReason::Continuity);
            }
        }
        let Some(state) = self.pids.get_mut(index) else { return };
        match &mut state.role {
            Role::Table(sections) => {
                let mut whole: Vec<Result<Table, ()>> = Vec::new();
                sections.push(packet.starts, payload, |section| {
                    whole.extend(
                        section.map(|section| Table::read(packet.pid, section)).transpose(),
                    );
                });
                whole.into_iter().for_each(|table| self.table(packet.pid, table));
            }
            Role::Media { scrambled, .. } if packet.scrambled => {
                if !std::mem::replace(scrambled, true) {
                    self.damage(index);
                    self.lost(pid, LostReason::Scrambled);
                }
            }
            Role::Media { assembler, .. } => {
                let others = self.buffered.saturating_sub(assembler.len());
                let room = self.options.buffered_bytes_max.saturating_sub(others);
                let limit = self.options.pes_bytes_max.min(room);
                let Packet { starts, random_access, stuffed, .. } = packet;
                let chunk = Chunk { starts, random_access, stuffed, payload };
                self.with_assembler(index, |assembler, out| assembler.push(chunk, limit, out));
            }
        }
    }

    /// Starts a stream of private data if `packet` shows that it is AV1.
    fn identify(&mut self, packet: &Packet<'_>) {
        let is_av1 = |pmt: &mut Pmt| {
            packet.starts
                && pmt.streams.iter().any(|it| it.pid == packet.pid && is_private(it))
                && packet.payload.is_some_and(av1::starts_sequence)
        };
        if let Some(pmt) = self.unidentified.take_if(is_av1) {
            self.av1_pid = Some(packet.pid);
            self.program_map(pmt.pid, pmt);
        }
    }

    /// Drops a PID's partial section or frame.
    fn damage(&mut self, index: usize) {
        let Some(state) = self.pids.get_mut(index) else { return };
        match &mut state.role {
            Role::Table(sections) => sections.reset(),
            Role::Media { assembler, .. } => {
                self.buffered = self.buffered.saturating_sub(assembler.len());
                assembler.skip_frame();
            }
        }
    }

    /// Runs `work` on a track's assembler, queues its output and updates `buffered`.
    fn with_assembler(
        &mut self,
        index: usize,
        work: impl FnOnce(&mut Assembler, &mut dyn FnMut(Result<RawPes, LostReason>)),
    ) {
        let Some(PidState { pid, role: Role::Media { assembler, .. }, .. }) =
            self.pids.get_mut(index)
        else {
            return;
        };
        let pid = *pid;
        let before = assembler.len();
        let (events, reference) = (&mut self.events, &mut self.reference);
        work(assembler, &mut |result| {
            events.push_back(match result {
                Ok(raw) => Event::Pes(widened(pid, raw, reference)),
                Err(reason) => Event::Lost { pid: Some(pid), reason },
            });
        });
        self.buffered = self.buffered.saturating_sub(before) + assembler.len();
    }

    fn table(&mut self, pid: u16, table: Result<Table, ()>) {
        match table {
            Err(()) => self.lost(Some(pid), LostReason::Table),
            Ok(Table::Pat(pat)) => self.program_association(pat),
            Ok(Table::Pmt(pmt)) => self.program_map(pid, pmt),
        }
    }

    fn programs(&self) -> impl Iterator<Item = &Program> {
        self.pat.iter().flat_map(|section| &section.programs).take(PROGRAMS_MAX)
    }

    fn program_association(&mut self, pat: Pat) {
        if self.pat.contains(&pat) {
            return;
        }
        self.seen_pmts.clear();
        let last = pat.last_section;
        self.pat.retain(|known| known.section != pat.section && known.section <= last);
        if self.pat.len() < PAT_SECTIONS_MAX {
            self.pat.push(pat);
        }
        let wanted: Vec<u16> = self.programs().map(|program| program.pmt_pid).collect();
        let selected = self.selected.as_ref().map(|pmt| (pmt.program, pmt.pid));
        let kept = selected.is_none_or(|(number, pid)| {
            self.programs().any(|program| program.number == number && program.pmt_pid == pid)
        });
        if !kept {
            self.selected = None;
            self.set_streams(&[]);
        }
        self.pids.retain(|state| {
            let table = matches!(state.role, Role::Table(_));
            !table || state.pid == PID_PAT || wanted.contains(&state.pid)
        });
        for pid in wanted {
            let in_use = self.pids.iter().any(|state| state.pid == pid);
            if !in_use && (PID_FIRST..PID_NULL).contains(&pid) {
                self.pids.push(PidState::table(pid));
            }
        }
    }

    fn program_map(&mut self, pid: u16, mut pmt: Pmt) {
        let is_av1 = |it: &&mut Elementary| Some(it.pid) == self.av1_pid && is_private(it);
        pmt.streams.iter_mut().filter(is_av1).for_each(|it| it.format = Ok(StreamFormat::Av1));
        if !self.all_formats {
            for stream in &mut pmt.streams {
                stream.format =
                    stream.format.and_then(|format| StreamCodec::of(format).map(|_| format));
            }
        }
        let listed = self.programs().any(|p| p.number == pmt.program && p.pmt_pid == pid);
        let other = self.selected.as_ref().is_some_and(|selected| selected.program != pmt.program);
        if !listed || other || self.selected.as_ref() == Some(&pmt) {
            return;
        }
        if !self.seen_pmts.contains(&pmt.program) {
            let mut before = self.programs().take_while(|program| program.number != pmt.program);
            let waits = before.any(|program| !self.seen_pmts.contains(&program.number));
            drop(before);
            self.seen_pmts.push(pmt.program);
            // Wait for the PMTs of earlier programs, but only until this one repeats.
            if waits && self.selected.is_none() {
                return;
            }
        }
        for stream in &pmt.streams {
            let Elementary { pid, stream_type, format, .. } = *stream;
            let known = self.reported.contains(&(pid, stream_type));
            if let Err(name) = format
                && !known
                && self.reported.len() < REPORTED_MAX
            {
                self.reported.push((pid, stream_type));
                self.events.push_back(match self.all_formats && psi::is_data(name) {
                    true => Event::Data { pid, name },
                    false => Event::Unsupported { pid, stream_type, name },
                });
            }
        }
        self.set_streams(&pmt.streams);
        if self.all_formats {
            self.cues = CuePids::of(&pmt.streams);
            self.metadata = MetadataPids::of(&pmt.streams);
        }
        let may_be_av1 =
            self.all_formats && self.av1_pid.is_none() && pmt.streams.iter().any(is_private);
        self.unidentified = may_be_av1.then(|| pmt.clone());
        let media = self.pids.iter().any(|state| matches!(state.role, Role::Media { .. }));
        self.selected = media.then_some(pmt);
    }

    /// Ends the tracks that are not in `streams` and starts the new ones.
    fn set_streams(&mut self, streams: &[Elementary]) {
        let wanted: Vec<(u16, StreamFormat)> = streams
            .iter()
            .filter_map(|stream| stream.format.ok().map(|format| (stream.pid, format)))
            .filter(|(pid, _)| (PID_FIRST..PID_NULL).contains(pid))
            .collect();
        let (events, buffered) = (&mut self.events, &mut self.buffered);
        self.pids.retain(|state| match &state.role {
            Role::Media { format, assembler, .. } if !wanted.contains(&(state.pid, *format)) => {
                *buffered = buffered.saturating_sub(assembler.len());
                events.push_back(Event::TrackEnded { pid: state.pid });
                false
            }
            _ => true,
        });
        for (pid, format) in wanted {
            if !self.pids.iter().any(|state| state.pid == pid) {
                self.pids.push(PidState::media(pid, format));
                let stream = streams.iter().find(|stream| stream.pid == pid);
                let language = stream.and_then(|stream| stream.language);
                let language =
                    language.and_then(|code| Language::parse(str::from_utf8(&code).ok()?));
                self.events.push_back(match StreamCodec::of(format) {
                    Ok(codec) if !self.all_formats => Event::Track { pid, codec },
                    _ => Event::Stream { pid, format, language },
                });
            }
        }
    }
}

fn is_private(stream: &Elementary) -> bool {
    stream.format == Err(psi::PRIVATE_DATA)
}

/// A currently applicable table.
#[derive(Debug)]
enum Table {
    Pat(Pat),
    Pmt(Pmt),
}

impl Table {
    fn read(pid: u16, section: &[u8]) -> Option<Self> {
        if pid == PID_PAT {
            psi::pat(section).map(Self::Pat)
        } else {
            psi::pmt(pid, section).map(Self::Pmt)
        }
    }
}

/// Unwraps a PES's timestamps relative to the last DTS of any track, so that all tracks wrap
/// together.
fn widened(pid: u16, raw: RawPes, reference: &mut Option<i64>) -> Pes {
    let dts = raw.dts.map(|dts| widen(dts, TIME_BITS, *reference));
    *reference = dts.or(*reference);
    let pts = raw.pts.map(|pts| widen(pts, TIME_BITS, *reference));
    Pes { pid, pts, dts, data: raw.data, random_access: raw.random_access }
}
