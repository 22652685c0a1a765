//! Prints the ad cues of the SCTE-35 section on standard input, one a line: the event, what it does, the PTS
//! and the duration in microseconds.

use std::io::{Read as _, Write as _};

use headwater_media::scte35::{self, CueKind};

fn main() -> std::io::Result<()> {
    let mut section = Vec::new();
    std::io::stdin().read_to_end(&mut section)?;
    let mut out = std::io::stdout();
    let cues = match scte35::parse(&section) {
        Ok(cues) => cues,
        Err(why) => return writeln!(out, "refused: {why}"),
    };
    for cue in cues {
        let (kind, micros) = match cue.kind {
            CueKind::Out(duration) => ("out", duration.unwrap_or(0)),
            CueKind::In => ("in", 0),
            CueKind::Cancel => ("cancel", 0),
        };
        let pts = cue.pts.map_or("now".to_owned(), |pts| pts.to_string());
        writeln!(out, "{} {kind} {pts} {micros}", cue.event)?;
    }
    Ok(())
}
