//! Reports the listeners that a node cannot open, with a remedy.

use std::io;

/// Collects bind errors, so that all are reported at once.
#[derive(Default)]
pub(crate) struct BindErrors(Vec<anyhow::Error>);

impl BindErrors {
    /// `bound` is `None` for a disabled listener.
    pub(crate) fn collect<T>(&mut self, bound: Option<anyhow::Result<T>>) -> Option<T> {
        bound?.map_err(|error| self.0.push(error)).ok()
    }

    pub(crate) fn check(self) -> anyhow::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let has = |kind| {
            let causes = self.0.iter().flat_map(anyhow::Error::chain);
            causes.filter_map(|cause| cause.downcast_ref::<io::Error>()).any(|it| it.kind() == kind)
        };
        let hint = if has(io::ErrorKind::AddrInUse) {
            "\nAnother program uses the address: stop it, change `listen`, or set `enabled = false`"
        } else if has(io::ErrorKind::PermissionDenied) {
            "\nA port below 1024 needs a privilege: give the program CAP_NET_BIND_SERVICE, or forward \
             the port to a higher one"
        } else {
            ""
        };
        let lines: Vec<_> = self.0.iter().map(|error| format!("{error:#}")).collect();
        anyhow::bail!("{}{hint}", lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;

    #[test]
    fn a_taken_or_privileged_port_comes_with_its_remedy() {
        for (kind, remedy) in [
            (io::ErrorKind::AddrInUse, "Another program"),
            (io::ErrorKind::PermissionDenied, "CAP_NET_BIND_SERVICE"),
        ] {
            let mut errors = BindErrors::default();
            errors.collect::<()>(Some(Err(io::Error::from(kind)).context("cannot listen")));
            let message = errors.check().unwrap_err().to_string();
            assert!(
                message.starts_with("cannot listen: ") && message.contains(remedy),
                "{message}"
            );
        }
    }
}
