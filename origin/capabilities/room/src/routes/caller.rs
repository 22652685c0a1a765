//! Who a room's client is, by its credentials and by each fresh token that it sends.

use headwater_access::{
    AccessRequest, Credentials, Grant, Nearness, Refusal, RoomRights, SaleRights,
};
use headwater_media::{SessionId, StreamName};
use headwater_sale::Identity;

use crate::config::Rooms;
use crate::hub::{Client, GUEST_PREFIX, Visitor};
use crate::message::{self, NAME_MAX, Refused};
use crate::service::RoomService;

/// What a request says about its client.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) room: StreamName,
    pub(super) question: AccessRequest,
    /// `?name=`, which counts for guests.
    pub(super) name: Option<String>,
}

impl Caller {
    pub(super) fn visitor(&self, rooms: &RoomService, grant: &Grant) -> Result<Visitor, Refused> {
        let (access, AccessRequest { address, nearness, .. }) =
            (&rooms.context.access, &self.question);
        let SaleRights { clerk, paddle, name, bid_limit, issued, .. } =
            access.sale_rights(&self.question, grant);
        let subject = grant.subject().map(str::to_owned);
        let hidden =
            subject.clone().filter(|subject| paddle.as_ref().is_some_and(|shown| shown != subject));
        let identity = Identity { subject: hidden, name, limit: bid_limit, issued };
        let mut client = Client {
            room: self.room.clone(),
            subject: paddle.or(subject),
            rights: access.room_rights(&self.question, grant),
            address: Some(*address)
                .filter(|address| !access.is_own(*address) || *nearness == Nearness::Proxied),
        };
        if let Some(name) =
            self.name.as_deref().filter(|_| client.subject.is_none() && self.may_be_guest(rooms))
        {
            let name = message::text(&name.into(), "name", NAME_MAX / 2)?;
            let name = message::printable(name.trim().to_owned(), "name")?;
            client.subject = Some(format!("{GUEST_PREFIX}{name}"));
            client.rights =
                RoomRights { moderate: client.rights.moderate, ..RoomRights::PARTICIPANT };
        }
        Ok(Visitor { client, identity, is_clerk: clerk, proof: rooms.proof(&self.question) })
    }

    /// Whether the room takes guests.
    pub(super) fn may_be_guest(&self, rooms: &RoomService) -> bool {
        let config = rooms.context.config();
        rooms.demo.lock().contains(&self.room)
            || config.section::<Rooms>().guests.iter().any(|pattern| pattern.matches(&self.room))
    }

    /// What an open session keeps: all but the credentials.
    pub(super) fn of_session(&self, session: SessionId) -> Self {
        let mut caller = self.with_token(None);
        caller.question.session = Some(session);
        caller
    }

    fn with_token(&self, token: Option<&str>) -> Self {
        let mut caller = self.clone();
        caller.question.credentials = Credentials::new(token, None, None);
        caller
    }

    /// Gives the session of `current` a fresh token. Its rights and its limit may differ, but not its paddle.
    pub(super) async fn renew(
        &self,
        rooms: &RoomService,
        current: &Visitor,
        token: &str,
    ) -> Result<Visitor, Refused> {
        let fresh = self.with_token(Some(token));
        let is_same = |grant: &Grant| {
            let visitor = fresh.visitor(rooms, grant);
            visitor.is_ok_and(|visitor| visitor.client.subject == current.client.subject)
        };
        let grant = rooms.context.access.renew(&fresh.question, is_same).await;
        fresh.visitor(rooms, &grant.map_err(|refusal| refused(&refusal))?)
    }
}

fn refused(refusal: &Refusal) -> Refused {
    match refusal.retry_after() {
        Some(_) => Refused::unreadable(refusal),
        None => Refused::new(refusal.problem().0, refusal.to_string()),
    }
}
