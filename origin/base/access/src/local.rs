//! Access without credentials: the node's own machine, and everybody on an open node.

use std::net::IpAddr;

use thiserror::Error;

use crate::question::{Action, Nearness};

/// The client that makes a request.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// The connection's source address.
    pub peer: IpAddr,
    /// The token that it presented, if any.
    pub token: Option<&'a str>,
    /// Whether `peer` can be trusted to identify the request's real source.
    pub nearness: Nearness,
}

impl<'a> Caller<'a> {
    /// A caller that is connected directly, without a proxy or browser.
    #[must_use]
    pub fn direct(peer: IpAddr, token: Option<&'a str>) -> Self {
        Self { peer, token, nearness: Nearness::Direct }
    }
}

/// Why a request was denied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Denied {
    /// An admin request that is not direct and local. Denied on open nodes too.
    #[error(
        "only clients on the node's own machine may change the node or its cluster: run the command \
         there, and connect to 127.0.0.1 if the node listens on all addresses"
    )]
    NotOperator,
    /// The address is not loopback and the node is not open.
    #[error(
        "{peer} may not {verb} here: this node serves only its own machine (via 127.0.0.1); \
         set `[auth] open = true` to allow remote clients"
    )]
    NotOpen {
        /// The caller's address.
        peer: IpAddr,
        /// The action, as worded in the message.
        verb: &'static str,
    },
    /// A local proxy forwarded the request, and the node is not open.
    #[error(
        "a client behind a proxy may not {verb} here: this node serves only its own machine; set \
         `[auth] open = true` to allow remote clients"
    )]
    Proxied {
        /// The action, as worded in the message.
        verb: &'static str,
    },
    /// The request's `Host` is not a name of this machine, and the node is not open.
    #[error(
        "a request for another host name may not {verb} here: this node accepts only localhost, its \
         machine's own name and loopback addresses; set `[auth] open = true` to allow any name"
    )]
    ForeignHost {
        /// The action, as worded in the message.
        verb: &'static str,
    },
    /// Another site's page tried to read the API, and the node is not open.
    #[error(
        "a page from another site may publish and play, but not read status here; set \
         `[auth] open = true` to allow it"
    )]
    ForeignPage,
    /// The keys, users or rules of `[auth]` refuse it.
    #[error("{0}")]
    Refused(String),
}

const FIRST_ADMIN: &str = "To sign in from elsewhere, make the first admin on an origin's machine: \
    `headwater settings set auth.users ops name=ops password='choose a long one' admin=true`";

impl Denied {
    /// For a node that takes no credentials yet. To open it would make nobody an admin.
    pub(crate) fn with_remedy(&self, action: Action) -> String {
        match (self, action) {
            (Self::NotOperator, _) => format!("{self}. {FIRST_ADMIN}"),
            (
                Self::NotOpen { .. } | Self::Proxied { .. } | Self::ForeignHost { .. },
                Action::Look,
            ) => {
                // By these words, pages know that no credentials help yet.
                let cause = "without a user, a key or [auth] open, only the node's own machine may use its API";
                format!("{cause}, at 127.0.0.1. {FIRST_ADMIN}")
            }
            _ => self.to_string(),
        }
    }
}

/// The addresses and names of the node's own machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Machine {
    /// The listen address, unless it is a wildcard.
    pub(crate) address: Option<IpAddr>,
    pub(crate) name: Option<String>,
}

impl Machine {
    /// Whether `host` can only refer to this machine. Other dotless names do not qualify, because
    /// the network's operator controls how they resolve.
    pub(crate) fn is_own_name(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let own = self.name.as_deref().is_some_and(|name| {
            // `box.example.org` also matches `box`.
            let short = name.split('.').next().unwrap_or(name);
            host.eq_ignore_ascii_case(name) || host.eq_ignore_ascii_case(short)
        });
        own || host == "localhost" || host.ends_with(".localhost")
    }

    /// Whether `address` belongs to this machine.
    pub(crate) fn is_own(&self, address: IpAddr) -> bool {
        // An IPv4 peer of a dual-stack socket appears as ::ffff:127.0.0.1.
        let address = address.to_canonical();
        address.is_loopback() || self.address == Some(address)
    }

    /// Whether `caller` may take `action` without credentials. `open` is `[auth] open`.
    pub(crate) fn check(
        &self,
        open: bool,
        caller: Caller<'_>,
        action: Action,
    ) -> Result<(), Denied> {
        if action == Action::Admin {
            // Opening a node to viewers must not give them control of its cluster.
            let local = caller.nearness == Nearness::Direct && self.is_own(caller.peer);
            return if local { Ok(()) } else { Err(Denied::NotOperator) };
        }
        let verb = action.verb();
        if open {
            return Ok(());
        }
        if !self.is_own(caller.peer) {
            return Err(Denied::NotOpen { peer: caller.peer, verb });
        }
        match caller.nearness {
            Nearness::Proxied => Err(Denied::Proxied { verb }),
            Nearness::ForeignHost if action != Action::Play => Err(Denied::ForeignHost { verb }),
            Nearness::ForeignPage if action == Action::Look => Err(Denied::ForeignPage),
            Nearness::Direct | Nearness::ForeignHost | Nearness::ForeignPage => Ok(()),
        }
    }
}

#[cfg(test)]
#[allow(deprecated, reason = "`check` is the released form of these rules")]
mod tests {
    use super::*;
    use crate::Access;

    #[test]
    fn only_loopback_is_allowed_unless_the_node_is_open() {
        let allowed = |open: bool, peer: &str| {
            let peer = peer.parse().unwrap();
            Access::new(open).check(Caller::direct(peer, None), Action::Play, None).is_ok()
        };
        for loopback in ["127.0.0.1", "127.8.9.1", "::1", "::ffff:127.0.0.1"] {
            assert!(allowed(false, loopback), "{loopback}");
        }
        for remote in ["10.0.0.1", "192.0.2.1", "::", "2001:db8::1", "::ffff:10.0.0.1"] {
            assert!(!allowed(false, remote), "{remote}");
            assert!(allowed(true, remote), "{remote}");
        }
    }

    #[test]
    fn a_specific_listen_address_counts_as_local() {
        let check = |listens: &str, peer: &str| {
            let access = Access::new(false).at(listens.parse().unwrap());
            access.check(Caller::direct(peer.parse().unwrap(), None), Action::Admin, None).is_ok()
        };
        assert!(check("10.0.0.1", "10.0.0.1") && check("10.0.0.1", "::ffff:10.0.0.1"));
        assert!(check("10.0.0.1", "127.0.0.1") && !check("10.0.0.1", "10.0.0.2"));
        for wildcard in ["0.0.0.0", "::"] {
            assert!(!check(wildcard, "10.0.0.1") && !check(wildcard, wildcard));
        }
    }

    #[test]
    fn loopback_is_not_trusted_for_proxied_or_foreign_requests() {
        for nearness in [Nearness::Proxied, Nearness::ForeignHost, Nearness::ForeignPage] {
            let caller = Caller { peer: "::1".parse().unwrap(), token: None, nearness };
            let check = |open| Access::new(open).check(caller, Action::Look, None);
            assert!(check(false).unwrap_err().to_string().contains("[auth] open"));
            assert_eq!(check(true), Ok(()));
        }
    }

    #[test]
    fn pages_of_other_sites_may_publish_and_play_and_no_more() {
        let caller =
            Caller { peer: "::1".parse().unwrap(), token: None, nearness: Nearness::ForeignPage };
        let allowed = |action| Access::new(false).check(caller, action, None).is_ok();
        assert!(allowed(Action::Publish) && allowed(Action::Play));
        assert!(!allowed(Action::Look) && !allowed(Action::Admin));
    }

    #[test]
    fn remote_callers_cannot_administer_an_open_node() {
        let check = |peer: &str, nearness| {
            let caller = Caller { peer: peer.parse().unwrap(), token: None, nearness };
            Access::new(true).check(caller, Action::Admin, None)
        };
        assert_eq!(check("::1", Nearness::Direct), Ok(()));
        for nearness in [Nearness::Proxied, Nearness::ForeignHost] {
            assert_eq!(check("::1", nearness), Err(Denied::NotOperator));
        }
        assert_eq!(check("10.0.0.1", Nearness::Direct), Err(Denied::NotOperator));
    }
}
