//! The text that the two channels of a field of CEA-608 show.

use cea608_types::{Cea608, Cea608State, Mode};

use super::grid::Grid;

/// Positions are not kept, so all roll-up captions are written here.
const BASE_ROW: u8 = 14;

#[derive(Default)]
pub(super) struct Field {
    codes: Cea608State,
    /// Characters belong to a text service or to programme data (XDS), up to the next caption mode.
    is_diverted: bool,
    pub(super) channels: [Screen; 2],
}

impl Field {
    /// Returns the index of the channel that the pair was for.
    pub(super) fn push(&mut self, pair: [u8; 2]) -> Option<usize> {
        match pair.map(|byte| byte & 0x7f) {
            // Padding may stand between a control code and its repetition.
            [0, 0] => return None,
            [0x01..=0x0f, _] | [0x14 | 0x15 | 0x1c | 0x1d, 0x2a | 0x2b] => {
                self.is_diverted = true;
                self.codes.reset();
                return None;
            }
            _ => {}
        }
        // A pair with wrong parity is left out.
        let code = self.codes.decode(pair).ok()??;
        self.is_diverted &= !matches!(code, Cea608::NewMode(..) | Cea608::EndOfCaption(_));
        if self.is_diverted && !matches!(code, Cea608::EraseDisplay(_) | Cea608::EraseNonDisplay(_))
        {
            return None;
        }
        let channel = usize::from(code.channel().id() == 2);
        self.channels[channel].apply(code);
        Some(channel)
    }
}

#[derive(Default)]
pub(super) struct Screen {
    mode: Option<Mode>,
    pub(super) shown: Grid,
    /// Where a pop-on caption is written.
    hidden: Grid,
}

impl Screen {
    fn apply(&mut self, code: Cea608) {
        let rolled_rows = self.mode.and_then(|mode| mode.rollup_rows());
        let is_pop_on = matches!(self.mode, None | Some(Mode::PopOn));
        let grid = if is_pop_on { &mut self.hidden } else { &mut self.shown };
        match code {
            Cea608::Text(text) => {
                if text.needs_backspace {
                    grid.backspace();
                }
                [text.char1, text.char2]
                    .into_iter()
                    .flatten()
                    .for_each(|character| grid.put(character));
            }
            Cea608::NewMode(_, mode) => {
                if mode.is_rollup() && rolled_rows.is_none() {
                    *self = Self::default();
                    self.shown.move_to(BASE_ROW, 0);
                }
                self.mode = Some(mode);
            }
            Cea608::EraseDisplay(_) => self.shown.erase(),
            Cea608::EraseNonDisplay(_) => self.hidden.erase(),
            Cea608::CarriageReturn(_) => {
                rolled_rows.into_iter().for_each(|rows| grid.roll_up(rows))
            }
            Cea608::Backspace(_) => grid.backspace(),
            Cea608::EndOfCaption(_) => {
                std::mem::swap(&mut self.shown, &mut self.hidden);
                self.mode = Some(Mode::PopOn);
            }
            Cea608::TabOffset(_, columns) => grid.advance(columns),
            Cea608::DeleteToEndOfRow(_) => grid.erase_rest_of_row(),
            Cea608::Preamble(_, place) => {
                grid.move_to(rolled_rows.map_or(place.row(), |_| BASE_ROW), place.column());
            }
            Cea608::MidRowChange(..) => grid.put(' '),
        }
    }
}
