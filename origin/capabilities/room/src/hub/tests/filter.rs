//! The operator's word filter, also when it fails.

use super::sales::{heard, of_kind};
use super::*;

#[tokio::test(start_paused = true)]
async fn a_text_is_posted_only_as_the_filter_wants_it() {
    let world = World::start(1).await;
    let mut listener = world.hub(1).listen(&name(ROOM), None).unwrap();
    let cases = [
        ((204, ""), None),
        ((200, r#"{"text":"***"}"#), None),
        ((403, ""), Some(("filtered", "has refused"))),
        ((500, ""), Some(("filter-failed", "(status 500)"))),
        ((200, r#"{"text":7}"#), Some(("filter-failed", "(`text` must be a text"))),
        ((0, "connection refused"), Some(("filter-failed", "(connection refused)"))),
        ((1, ""), Some(("filter-failed", "(no answer in time)"))),
    ];
    for (id, (filter, refusal)) in cases.into_iter().enumerate() {
        world.shared.lock().filter = Some(filter);
        let chat = json!({ "kind": "chat", "id": id, "text": "Hello" }).to_string();
        let answer = world.hub(1).handle(&client(ROOM, "ann"), &chat, None).await;
        assert_eq!(answer["reason"].as_str(), refusal.map(|(reason, _)| reason), "{answer}");
        assert!(refusal.is_none_or(|(_, cause)| answer.to_string().contains(cause)), "{answer}");
    }
    assert_eq!(
        of_kind(&heard(&mut listener).await, "chat", &["text"]),
        json!([["Hello"], ["***"]])
    );
}
