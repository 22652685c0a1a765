//! Asks any node, including a relay, how it receives a stream.

use std::time::Duration;

use headwater_media::id::StreamName;

use super::Inner;
use crate::control::holder::Arrival;
use crate::control::messages::{Request, Response};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::transport::link::{Live, ask_on};
use crate::transport::wire::CONTROL_MAX;

/// Short, because an API client is waiting.
const WITHIN: Duration = Duration::from_secs(1);
/// Below all other control requests.
const PRIORITY: i32 = 0;

impl Inner {
    pub(crate) async fn arrival_at(&self, node: NodeId, stream: &StreamName) -> Option<Arrival> {
        let request = Request::Arrival { stream: stream.clone() };
        let asked = async {
            let linked = self.links.get(Alpn::Control, node).and_then(|link| link.live());
            let live = match linked {
                Some(live) => live,
                None => self.call(node).await?,
            };
            if live.hello.protocol.1 < request.since() {
                return None;
            }
            let answer = ask_on(&live.connection, &request, PRIORITY, CONTROL_MAX, WITHIN).await;
            match answer {
                Ok(Response::Arrival(arrival)) => arrival,
                _ => None,
            }
        };
        tokio::time::timeout(WITHIN, asked).await.ok()?
    }

    /// Opens a connection for one request, since there are no persistent links to relays.
    async fn call(&self, node: NodeId) -> Option<Live> {
        let (endpoint, registry) = self.net()?;
        let address = self.address_of(node);
        let connection = endpoint.connect(&address, Alpn::Control, Some(node)).await.ok()?;
        let hello = registry.greet(&connection, &address).await.ok()?;
        Some(Live { connection, hello })
    }
}
