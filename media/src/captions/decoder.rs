//! Turns a video's closed captions into the text that each channel shows. Colours and positions are left out.

use super::cea608::Field;
use super::cea708::{SERVICES, Services};
use crate::event::{Content, Format};

/// Those of CEA-608, which come first.
const LINE_21_CHANNELS: usize = 4;
/// As many frames as a video decoder may hold back.
const REORDERED_MAX: usize = 16;
/// Roll-up captions change with every frame, and are reported less often.
const REPORT_INTERVAL_MICROS: i64 = 90_000;
/// Text that nothing erases is taken down after this long.
const SHOWN_MAX_MICROS: i64 = 16_000_000;
const LINES_MAX: usize = 8;

#[derive(Default)]
struct Report {
    text: String,
    time: i64,
    /// When the channel last got a code.
    written: i64,
    is_outdated: bool,
}

/// For one video track. Times are in microseconds.
#[derive(Default)]
pub struct Decoder {
    /// The data of frames that wait for their turn, by presentation time.
    reordered: Vec<(i64, Vec<[u8; 3]>)>,
    fields: [Field; 2],
    services: Services,
    reports: [Report; LINE_21_CHANNELS + SERVICES],
}

impl Decoder {
    /// Takes each frame's [data](crate::codec::sei::caption_data) in decode order, and returns the changes
    /// with their presentation times.
    pub fn push(&mut self, (pts, dts): (i64, i64), triplets: Vec<[u8; 3]>) -> Vec<(i64, Content)> {
        let place = self.reordered.partition_point(|(earlier, _)| *earlier <= pts);
        self.reordered.insert(place, (pts, triplets));
        let mut changes = Vec::new();
        // No later frame is shown before this one is decoded.
        while self.reordered.len() > REORDERED_MAX
            || self.reordered.first().is_some_and(|(pts, _)| *pts <= dts)
        {
            let (time, triplets) = self.reordered.remove(0);
            triplets.into_iter().for_each(|triplet| self.decode(time, triplet));
            changes.extend(
                (0..self.reports.len()).filter_map(|index| Some((time, self.report(index, time)?))),
            );
        }
        changes
    }

    fn decode(&mut self, time: i64, [flags, pair @ ..]: [u8; 3]) {
        let mut changed = |index: usize| {
            (self.reports[index].is_outdated, self.reports[index].written) = (true, time);
        };
        // Without the bit 4, it is padding.
        match usize::from(flags & 7).checked_sub(4) {
            Some(field @ (0 | 1)) => {
                self.fields[field]
                    .push(pair)
                    .into_iter()
                    .for_each(|channel| changed(2 * field + channel));
            }
            Some(kind) => {
                self.services.push(kind == 3, pair, |service| changed(LINE_21_CHANNELS + service))
            }
            None => {}
        }
    }

    fn report(&mut self, index: usize, time: i64) -> Option<Content> {
        let report = &mut self.reports[index];
        let is_stale =
            !report.text.is_empty() && time.saturating_sub(report.written) > SHOWN_MAX_MICROS;
        if !(report.is_outdated || is_stale)
            || time.saturating_sub(report.time) < REPORT_INTERVAL_MICROS
        {
            return None;
        }
        report.is_outdated = false;
        let (channel, mut lines) = match index.checked_sub(LINE_21_CHANNELS) {
            None => (
                format!("CC{}", index + 1),
                self.fields[index / 2].channels[index % 2].shown.lines().collect(),
            ),
            Some(service) => {
                (format!("SERVICE{}", service + 1), self.services.screens[service].lines())
            }
        };
        lines.truncate(if is_stale { 0 } else { LINES_MAX });
        let text = Some(lines.join("\n")).filter(|text| *text != report.text)?;
        (report.text, report.time) = (text.clone(), time);
        Some(Content::new(&channel, Format::Screen, text))
    }
}
