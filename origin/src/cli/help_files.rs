//! Shell completions and man pages, made from the command line's own description.

use std::path::Path;

use anyhow::Context as _;
use clap::{Command, CommandFactory as _};
use clap_complete::Shell;

use super::{Cli, VERSION};

/// Ends the page `headwater(1)`, in roff.
const FILES: &str = r#".SH ENVIRONMENT
A variable such as \fBHEADWATER_HTTP__LISTEN\fR sets a configuration key, here \fBlisten\fR in \fB[http]\fR.
\fBheadwater config default\fR explains every key.
.SH FILES
.TP
.I ./headwater\-data
The data folder, unless \fB\-\-data\fR names another.
.TP
.IR /etc/headwater/headwater.toml ", " /var/lib/headwater
The configuration and the data folder of the Debian package's service.
.SH "EXIT STATUS"
0 for success, 1 for an error, and 2 for bad usage.
.SH EXAMPLES
.TP
.B headwater demo
Serves a test pattern and a sale, and prints the addresses of their pages.
.TP
.B headwater serve
Runs a node for this machine. Set up a stream in its console, at http://127.0.0.1:8080/.
"#;

pub(super) fn completions(shell: Shell) -> String {
    // clap_complete would offer hidden commands too.
    let whole = Cli::command();
    let commands = whole.get_subcommands().filter(|command| !command.is_hide_set());
    let mut offered = Command::new("headwater")
        .version(VERSION)
        .args(whole.get_arguments())
        .subcommands(commands);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut offered, "headwater", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Writes `headwater.1`, and a page for each command, such as `headwater-token-sign.1`.
pub(super) fn write_man_pages(folder: &Path) -> anyhow::Result<()> {
    let write = || {
        std::fs::create_dir_all(folder)?;
        clap_mangen::generate_to(Cli::command(), folder)?;
        let main_page = folder.join("headwater.1");
        let generated = std::fs::read_to_string(&main_page)?;
        std::fs::write(main_page, generated + FILES)
    };
    write().with_context(|| format!("cannot write the man pages into {}", folder.display()))
}
