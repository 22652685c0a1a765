//! Unmaps the program's code once the node has started.
//!
//! The start runs a little of nearly every crate, and Linux maps 64 KiB around each page that is
//! used, so most of the program would count as resident for good. The pages stay in the page cache,
//! and those that the node needs again are mapped without reading the disk.

use std::io;
use std::ops::Range;
use std::path::Path;

/// The addresses in a line of `/proc/self/maps`, if they are read-only code from a file.
fn code_range(line: &str) -> Option<Range<usize>> {
    let mut fields = line.split_whitespace();
    let (start, end) = fields.next()?.split_once('-')?;
    let (permissions, inode) = (fields.next()?, fields.nth(2)?);
    let address = |text| usize::from_str_radix(text, 16).ok();
    (permissions == "r-xp" && inode != "0").then_some(address(start)?..address(end)?)
}

/// Returns the size of the mapping; 0 if the code is not mapped from a file.
pub(super) fn release() -> io::Result<usize> {
    release_by(Path::new("/proc"))
}

#[allow(unsafe_code, reason = "there is no safe madvise")]
fn release_by(proc: &Path) -> io::Result<usize> {
    let maps = std::fs::read_to_string(proc.join("self/maps"))?;
    let own = release as *const () as usize;
    let Some(code) = maps.lines().filter_map(code_range).find(|code| code.contains(&own)) else {
        return Ok(0);
    };
    // SAFETY: nothing writes to this mapping, so the kernel brings back the same bytes from the file.
    match unsafe { libc::madvise(code.start as *mut _, code.len(), libc::MADV_DONTNEED) } {
        0 => Ok(code.len()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_only_code_from_a_file_is_released() {
        let range = |fields| code_range(&format!("5000-7000 {fields} /usr/bin/head water"));
        assert_eq!(range("r-xp 00de1000 fe:00 42"), Some(0x5000..0x7000));
        // Relocated data, code that was written to, and code that was unpacked into memory.
        for other in ["r--p 00de1000 fe:00 42", "rwxp 00de1000 fe:00 42", "r-xp 00000000 00:00 0"] {
            assert_eq!(range(other), None, "{other}");
        }
    }

    #[test]
    fn the_program_runs_on_after_its_code_is_released() {
        assert!(release().unwrap() > 1 << 20);
    }

    #[test]
    fn without_proc_nothing_is_released() {
        assert_eq!(release_by(Path::new("/no/proc")).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
