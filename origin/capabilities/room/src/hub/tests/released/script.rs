//! Drives an origin and a relay without any randomness, and notes all that they write and say.

use std::time::Duration;

use headwater_sale::{Command, LotCommand};
use serde_json::Value;

use crate::entry::Hash;
use crate::hub::tests::sales::{listen, visitor};
use crate::hub::tests::{RELAY, ROOM, World, name, pass};
use crate::hub::{Call, Listener, Query, Visitor};
use crate::rules::{Action, Batch, Note, Operation, SaleAction, SaleRequest};
use crate::secret::Secret;

pub(super) struct Script {
    pub(super) world: World,
    listeners: Vec<Listener>,
    operations: u64,
    pub(super) bytes: Vec<String>,
    pub(super) messages: Vec<String>,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Script {
    pub(super) async fn start() -> Self {
        let world = World::start(1).await;
        world.shared.lock().has_first_rules_only = true;
        world.launch(RELAY, &[]);
        let listeners = vec![listen(&world, RELAY, "ann")];
        let mut script =
            Self { world, listeners, operations: 0, bytes: Vec::new(), messages: Vec::new() };
        script.hear().await;
        script
    }

    /// Notes what the listeners get within a second.
    pub(super) async fn hear(&mut self) {
        pass(1.0).await;
        for listener in &mut self.listeners {
            let patience = Duration::from_millis(50);
            while let Ok(more) = tokio::time::timeout(patience, listener.next()).await {
                self.messages.extend(more.into_iter().map(|(_, text)| text));
            }
        }
    }

    /// Replaces the listeners by a new one.
    pub(super) async fn listen_as(&mut self, paddle: &str) {
        self.listeners = vec![listen(&self.world, RELAY, paddle)];
        self.hear().await;
    }

    pub(super) async fn commit(&mut self, action: Action, notes: Option<Vec<Note>>) {
        self.operations += 1;
        let id = self.operations.to_string();
        let operation = Operation { room: ROOM.into(), subject: String::new(), id, action };
        let batch =
            Batch { operations: vec![operation], notes, has_newest_rules: false }.encode().unwrap();
        let applied = self.world.apply(self.world.now(), &batch);
        self.bytes.push(format!("batch {} gives {}", hex(&batch), Hash::of(&applied)));
        self.hear().await;
    }

    pub(super) async fn perform(&mut self, action: Action) {
        self.commit(action, Some(Vec::new())).await;
    }

    pub(super) async fn request(&mut self, request: SaleRequest) {
        let clerk = Some("Cleo".to_owned());
        let action = SaleAction { clerk, request, secret: Some(Secret::default()) };
        self.perform(Action::Sale(Box::new(action))).await;
    }

    pub(super) async fn command(&mut self, command: Command) {
        self.request(SaleRequest::Command(command)).await;
    }

    pub(super) async fn on_lot(&mut self, lot: &str, command: LotCommand) {
        self.command(Command::Lot(lot.into(), command)).await;
    }

    pub(super) async fn send(&mut self, paddle: &str, message: Value) -> Value {
        self.send_as(&visitor(paddle), message).await
    }

    pub(super) async fn send_as(&mut self, visitor: &Visitor, message: Value) -> Value {
        let answer = self
            .world
            .hub(RELAY)
            .intake
            .handle(visitor, &message.to_string(), None)
            .await
            .to_json();
        self.messages.push(answer.to_string());
        self.hear().await;
        answer
    }

    pub(super) async fn query(&mut self, query: Query) {
        let call = Call::Sale { room: name(ROOM), query, proof: b"clerk".to_vec() };
        let call = postcard::to_vec(&call).unwrap();
        let answer = self.world.hub(1).answer(&call).await;
        type Answer = Result<Result<String, crate::message::Refused>, String>;
        self.bytes.push(format!("call {}", hex(&call)));
        self.messages.push(postcard::from_bytes::<Answer>(&answer).unwrap().unwrap().unwrap());
    }

    pub(super) async fn call(&mut self, node: u64, call: Call) {
        let call = postcard::to_vec(&call).unwrap();
        let answer = self.world.hub(node).answer(&call).await;
        self.bytes.push(format!("call {} gives {}", hex(&call), Hash::of(&answer)));
    }

    pub(super) fn leading_bid(&self, lot: &str) -> u64 {
        let replica = self.world.replica(1);
        let rooms = replica.rooms();
        let sale = &rooms.sale(ROOM).unwrap().sale;
        sale.lot(lot).unwrap().view(sale.terms()).bid.unwrap()
    }

    pub(super) fn note_snapshot(&mut self) {
        self.bytes.push(format!("snapshot {}", Hash::of(&self.world.replica(1).snapshot())));
    }

    pub(super) async fn note_state(&mut self) {
        let (state, _) = self.world.hub(RELAY).describe(&name(ROOM)).await.unwrap();
        self.messages.push(state.to_string());
        self.note_snapshot();
    }

    pub(super) async fn note_log(&mut self) {
        let log = String::from_utf8(self.world.export(RELAY, ROOM).await.unwrap()).unwrap();
        self.bytes.extend(log.lines().map(str::to_owned));
    }
}
