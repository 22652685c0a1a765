//! The text that the six standard services of CEA-708 show.

use cea708_types::DTVCCPacket;
use cea708_types::tables::{Code, WindowBits};

use super::grid::Grid;

pub(super) const SERVICES: usize = 6;

#[derive(Default)]
pub(super) struct Services {
    /// The packet so far.
    packet: Vec<u8>,
    pub(super) screens: [Screen; SERVICES],
}

impl Services {
    /// Calls `changed` with the index of each service that has got codes.
    pub(super) fn push(
        &mut self,
        starts_packet: bool,
        pair: [u8; 2],
        mut changed: impl FnMut(usize),
    ) {
        if starts_packet {
            self.finish_packet(&mut changed);
        } else if self.packet.is_empty() {
            return;
        }
        self.packet.extend(pair);
        // Zero stands for 64.
        let pairs = usize::from(self.packet[0].wrapping_sub(1) & 0x3f) + 1;
        if self.packet.len() >= 2 * pairs {
            self.finish_packet(&mut changed);
        }
    }

    /// A damaged packet is left out.
    fn finish_packet(&mut self, changed: &mut impl FnMut(usize)) {
        let Ok(packet) = DTVCCPacket::parse(&std::mem::take(&mut self.packet)) else { return };
        for service in packet.services() {
            let index = usize::from(service.number().wrapping_sub(1));
            if let Some(screen) = self.screens.get_mut(index) {
                service.codes().iter().for_each(|code| screen.apply(code));
                changed(index);
            }
        }
    }
}

#[derive(Default)]
struct Window {
    grid: Grid,
    rows: u8,
    top: u8,
    is_visible: bool,
}

#[derive(Default)]
pub(super) struct Screen {
    windows: [Window; 8],
    current: usize,
}

impl Screen {
    /// The visible windows' rows, from the top.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut visible: Vec<_> = self.windows.iter().filter(|window| window.is_visible).collect();
        visible.sort_by_key(|window| window.top);
        visible.into_iter().flat_map(|window| window.grid.lines()).collect()
    }

    fn change(&mut self, which: WindowBits, change: impl Fn(&mut Window)) {
        let named =
            self.windows.iter_mut().enumerate().filter(|(id, _)| u8::from(which) >> id & 1 == 1);
        named.for_each(|(_, window)| change(window));
    }

    fn apply(&mut self, code: &Code) {
        match code {
            Code::SetCurrentWindow0 => self.current = 0,
            Code::SetCurrentWindow1 => self.current = 1,
            Code::SetCurrentWindow2 => self.current = 2,
            Code::SetCurrentWindow3 => self.current = 3,
            Code::SetCurrentWindow4 => self.current = 4,
            Code::SetCurrentWindow5 => self.current = 5,
            Code::SetCurrentWindow6 => self.current = 6,
            Code::SetCurrentWindow7 => self.current = 7,
            Code::DefineWindow(defined) => {
                self.current = usize::from(defined.window_id & 7);
                let window = &mut self.windows[self.current];
                (window.rows, window.top) = (defined.row_count + 1, defined.anchor_vertical);
                window.is_visible = defined.visible;
            }
            Code::ClearWindows(which) => self.change(*which, |window| window.grid.erase()),
            Code::DisplayWindows(which) => self.change(*which, |window| window.is_visible = true),
            Code::HideWindows(which) => self.change(*which, |window| window.is_visible = false),
            Code::ToggleWindows(which) => self.change(*which, |window| window.is_visible ^= true),
            Code::DeleteWindows(which) => self.change(*which, |window| *window = Window::default()),
            Code::Reset => *self = Self::default(),
            other => self.windows[self.current].write(other),
        }
    }
}

impl Window {
    fn write(&mut self, code: &Code) {
        let grid = &mut self.grid;
        match code {
            // The window is not defined.
            _ if self.rows == 0 => {}
            Code::SetPenLocation(place) => grid.move_to(place.row, place.column),
            Code::BS => grid.backspace(),
            Code::FF => *grid = Grid::default(),
            Code::CR if grid.row() + 1 < self.rows => grid.move_to(grid.row() + 1, 0),
            Code::CR => grid.roll_up(self.rows),
            Code::HCR => {
                grid.move_to(grid.row(), 0);
                grid.erase_rest_of_row();
            }
            other => other.char().into_iter().for_each(|character| grid.put(character)),
        }
    }
}
