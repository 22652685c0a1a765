//! One client's connection to the TURN server, as a sans-I/O state machine.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::SystemTime;

use md5::{Digest as _, Md5};
use str0m::ice::{StunMessage, StunMessageBuilder, TransId};

use super::login::{TurnLogin, sha1_hmac};
use super::{Relayed, TurnServer};
use crate::metrics;

const REALM: &str = "headwater";
/// What clients are told. An allocation lasts as long as its connection.
const LIFETIME_SECONDS: u32 = 600;
const STUN_HEADER_BYTES: usize = 20;
const CHANNEL_HEADER_BYTES: usize = 4;
/// More than the attributes of any message that the server writes, besides its data.
const ATTRIBUTES_BYTES_MAX: usize = 256;

type Refusal = (u16, &'static str);
const BAD_REQUEST: Refusal = (400, "Bad Request");
const UNAUTHENTICATED: Refusal = (401, "Unauthenticated");
const FORBIDDEN: Refusal = (403, "This server relays only to its own node");
const ALLOCATION_MISMATCH: Refusal = (437, "Allocation Mismatch");
const INSUFFICIENT_CAPACITY: Refusal = (508, "Insufficient Capacity");

/// The length with padding of the message that begins with `head`; `None` if that is not TURN.
pub(crate) fn message_bytes(head: [u8; 4]) -> Option<usize> {
    let length = usize::from(u16::from_be_bytes([head[2], head[3]]));
    match head[0] >> 6 {
        0 => Some(STUN_HEADER_BYTES + length),
        1 => Some(CHANNEL_HEADER_BYTES + length.next_multiple_of(4)),
        _ => None,
    }
}

/// What to do about a client's message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action<'a> {
    Reply(Vec<u8>),
    /// Pass this datagram to the workers, from the relayed address.
    Relay(SocketAddr, &'a [u8]),
    Ignore,
}

#[derive(Clone, Copy)]
enum Request {
    Allocate,
    Refresh,
    CreatePermission,
    ChannelBind,
}

impl Request {
    fn of(message: &StunMessage<'_>) -> Option<Self> {
        let kinds = [
            (message.is_allocate_request(), Self::Allocate),
            (message.is_refresh_request(), Self::Refresh),
            (message.is_create_permission_request(), Self::CreatePermission),
            (message.is_channel_bind_request(), Self::ChannelBind),
        ];
        kinds.into_iter().find_map(|(is_it, kind)| is_it.then_some(kind))
    }
}

struct Allocation {
    relayed: Relayed,
    /// The key of its login, which stays valid for it.
    key: [u8; 16],
    /// These two hold only the server's own addresses, each once.
    permissions: Vec<IpAddr>,
    channels: Vec<(u16, SocketAddr)>,
    /// The candidate that the client sent to first. A worker cannot tell to which one a datagram was
    /// sent, so no other is served; any of them reaches the session.
    peer: Option<SocketAddr>,
}

impl Allocation {
    fn permit(&mut self, ip: IpAddr) {
        if !self.permissions.contains(&ip) {
            self.permissions.push(ip);
        }
    }
}

/// A connection, with at most one allocation.
pub(crate) struct TurnConnection {
    server: Arc<TurnServer>,
    client: SocketAddr,
    local: IpAddr,
    nonce: String,
    allocation: Option<Allocation>,
}

impl TurnConnection {
    /// A connection from `client` to this machine's address `local`. `seed` is random.
    pub(crate) fn new(
        server: Arc<TurnServer>,
        client: SocketAddr,
        local: IpAddr,
        seed: u64,
    ) -> Self {
        Self { server, client, local, nonce: format!("{seed:016x}"), allocation: None }
    }

    pub(crate) fn is_allocated(&self) -> bool {
        self.allocation.is_some()
    }

    /// Handles one whole message. Malformed and unknown ones are ignored (RFC 8489 §6.3).
    pub(crate) fn handle<'a>(&mut self, bytes: &'a [u8], now: SystemTime) -> Action<'a> {
        if let Some(([high @ 0x40..=0x7f, low, length @ ..], rest)) = bytes.split_first_chunk::<4>()
        {
            let channel = u16::from_be_bytes([*high, *low]);
            let mut channels = self.allocation.iter().flat_map(|allocation| &allocation.channels);
            let peer = channels.find(|(number, _)| *number == channel).map(|(_, peer)| *peer);
            let data = rest.get(..usize::from(u16::from_be_bytes(*length)));
            return self.relay(peer, data).unwrap_or(Action::Ignore);
        }
        let Ok(message) = StunMessage::parse(bytes) else { return Action::Ignore };
        let action = match Request::of(&message) {
            Some(request) => self.respond(request, &message, now).map(Action::Reply),
            None if message.is_send_indication() => {
                self.relay(message.xor_peer_address(), message.data())
            }
            None => None,
        };
        action.unwrap_or(Action::Ignore)
    }

    fn relay<'a>(
        &mut self,
        peer: Option<SocketAddr>,
        data: Option<&'a [u8]>,
    ) -> Option<Action<'a>> {
        let (allocation, peer, data) = (self.allocation.as_mut()?, peer?, data?);
        let is_permitted = allocation.permissions.contains(&peer.ip())
            && (allocation.peer == Some(peer) || self.server.has_peer(|own| *own == peer));
        let is_served = is_permitted && *allocation.peer.get_or_insert(peer) == peer;
        is_served.then_some(Action::Relay(allocation.relayed.address, data))
    }

    /// Appends a worker's datagram as a message to the client.
    pub(crate) fn wrap(&self, datagram: &[u8], out: &mut Vec<u8>) {
        let Some(Allocation { peer: Some(peer), channels, .. }) = &self.allocation else { return };
        let Ok(length) = u16::try_from(datagram.len()) else { return };
        if let Some((channel, _)) = channels.iter().find(|(_, bound)| bound == peer) {
            out.extend_from_slice(&channel.to_be_bytes());
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(datagram);
            out.extend_from_slice(&[0; 3][..datagram.len().next_multiple_of(4) - datagram.len()]);
        } else {
            let indication = StunMessageBuilder::new().data().indication();
            let message = indication.xor_peer_address(*peer).data(datagram).build(TransId::new());
            out.extend(write(message, None).unwrap_or_default());
        }
    }

    fn respond(
        &mut self,
        request: Request,
        message: &StunMessage<'_>,
        now: SystemTime,
    ) -> Option<Vec<u8>> {
        let key = self.authenticate(message, now);
        let outcome =
            key.ok_or(UNAUTHENTICATED).and_then(|key| self.execute(request, message, key));
        let response = StunMessageBuilder::new();
        let response = match request {
            Request::Allocate => response.allocate(),
            Request::Refresh => response.refresh(),
            Request::CreatePermission => response.create_permission(),
            Request::ChannelBind => response.channel_bind(),
        };
        let response = match (outcome, request, &self.allocation) {
            (Err(refusal @ (code, reason)), ..) => {
                let failure = response.failure().error_code(code, reason);
                if refusal == UNAUTHENTICATED {
                    failure.realm(REALM).nonce(&self.nonce)
                } else {
                    failure
                }
            }
            (Ok(()), Request::Allocate, Some(allocation)) => response
                .success()
                .xor_relayed_address(allocation.relayed.address)
                .xor_mapped_address(self.client)
                .lifetime(LIFETIME_SECONDS),
            (Ok(()), Request::Refresh, allocation) => {
                response.success().lifetime(allocation.as_ref().map_or(0, |_| LIFETIME_SECONDS))
            }
            (Ok(()), ..) => response.success(),
        };
        write(response.build(message.trans_id()), key)
    }

    /// The key with which a request is signed, if that is right (RFC 8489 §9.2.4).
    fn authenticate(&self, message: &StunMessage<'_>, now: SystemTime) -> Option<[u8; 16]> {
        // A client's first request has no login: the refusal tells it the realm and the nonce.
        let username = message.username()?;
        let key = self.allocation.as_ref().map(|allocation| allocation.key).or_else(|| {
            let TurnLogin { password, .. } = TurnLogin::find(&self.server.secret, username, now)?;
            Some(Md5::digest(format!("{username}:{REALM}:{password}")).into())
        });
        let has_nonce = message.nonce() == Some(&self.nonce);
        let key = key.filter(|key| has_nonce && message.verify(key, sha1_hmac));
        if key.is_none() {
            metrics::turn_refused("login");
        }
        key
    }

    fn execute(
        &mut self,
        request: Request,
        message: &StunMessage<'_>,
        key: [u8; 16],
    ) -> Result<(), Refusal> {
        let peer = message.xor_peer_address().ok_or(BAD_REQUEST);
        let is_own = |is_it: &dyn Fn(&SocketAddr) -> bool| {
            let found = self.server.has_peer(is_it);
            found.then_some(()).ok_or(FORBIDDEN).inspect_err(|_| metrics::turn_refused("peer"))
        };
        match (request, &mut self.allocation) {
            (Request::Allocate, None) => {
                let relayed = self.server.allocate(self.local).ok_or(INSUFFICIENT_CAPACITY)?;
                let (permissions, channels) = Default::default();
                self.allocation =
                    Some(Allocation { relayed, key, permissions, channels, peer: None });
            }
            (Request::Allocate, Some(_)) | (_, None) => return Err(ALLOCATION_MISMATCH),
            (Request::Refresh, Some(_)) if message.lifetime() == Some(0) => self.allocation = None,
            (Request::Refresh, Some(_)) => {}
            (Request::CreatePermission, Some(allocation)) => {
                let ip = peer?.ip();
                is_own(&|own| own.ip() == ip)?;
                allocation.permit(ip);
            }
            (Request::ChannelBind, Some(allocation)) => {
                let (channel, peer) = (message.channel_number().ok_or(BAD_REQUEST)?, peer?);
                is_own(&|own| *own == peer)?;
                let mut bound = allocation.channels.iter();
                match bound.find(|(number, to)| *number == channel || *to == peer) {
                    Some(binding) if *binding != (channel, peer) => return Err(BAD_REQUEST),
                    Some(_) => {}
                    None => allocation.channels.push((channel, peer)),
                }
                allocation.permit(peer.ip());
            }
        }
        Ok(())
    }
}

fn write(message: StunMessage<'_>, key: Option<[u8; 16]>) -> Option<Vec<u8>> {
    let mut bytes = vec![0; ATTRIBUTES_BYTES_MAX + message.data().map_or(0, <[u8]>::len)];
    let key = key.as_ref().map(<[u8; 16]>::as_slice);
    let length = message.to_bytes(key, &mut bytes, sha1_hmac).ok()?;
    bytes.truncate(length);
    Some(bytes)
}
