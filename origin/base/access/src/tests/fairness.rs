//! One client cannot take the tables and queues that all share.

use std::time::Duration;

use tokio::task::JoinSet;

use super::services::with_webhook;
use super::*;

#[tokio::test]
async fn a_subject_or_address_has_a_share_of_the_viewers_sessions() {
    let access = access(|settings| settings.limits.viewer_sessions = 1);
    let [named, nameless] =
        [json!({ "play": "cam", "sub": "a" }), json!({ "play": "cam" })].map(token);
    let first = access.admit(from_host(1, &named)).await.unwrap();
    assert_eq!(reason(access.admit(from_host(2, &named)).await), Some(Reason::Limit));
    let _second = access.admit(from_host(1, &nameless)).await.unwrap();
    assert_eq!(reason(access.admit(from_host(1, &nameless)).await), Some(Reason::Limit));
    let local = AccessRequest { address: [127, 0, 0, 1].into(), ..from_host(1, &named) };
    assert_eq!(reason(access.admit(local).await), None);
    drop(first);
    assert_eq!(reason(access.admit(from_host(2, &named)).await), None);
}

#[tokio::test]
async fn one_token_cannot_fill_the_table_of_players() {
    let access = access(|_| {});
    let play = async |subject| {
        let request =
            from_host(1, &token(json!({ "play": "cam", "sub": subject, "max_sessions": 1 })));
        let grant = access.authorize(&request).await.unwrap();
        let pass = access.issue_pass(&request, &grant).await.unwrap().unwrap();
        reason(access.check_pass(&name("cam"), &pass))
    };
    for _ in 0..64 {
        assert_eq!(play("greedy").await, None);
    }
    assert_eq!(play("greedy").await, Some(Reason::Limit));
    assert_eq!(play("other").await, None);
}

#[tokio::test]
async fn one_address_cannot_fill_the_cache_of_verdicts() {
    let (access, services) = with_webhook(|_| Some((200, "")));
    let settings = access.policy.load().settings.clone();
    access.configure(Settings { webhook_cache: Duration::from_secs(3_600), ..settings });
    for number in 0..20_001 {
        access.authorize(&from_host(1, &format!("n={number}"))).await.unwrap();
    }
    services.asked.lock().clear();
    for _ in 0..2 {
        access.authorize(&from_host(2, "")).await.unwrap();
    }
    assert_eq!(services.asked.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn one_address_cannot_take_all_questions_to_the_webhook() {
    let (access, services) =
        with_webhook(|question| (question["token"] == "quick").then_some((200, "")));
    let mut hanging = JoinSet::new();
    for number in 0..1_000 {
        let (access, request) = (access.clone(), from_host(1, &format!("token={number}")));
        hanging.spawn(async move { access.authorize(&request).await });
    }
    // The paused clock moves only once all of them wait.
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(services.asked.lock().len(), 64);
    assert!(access.authorize(&from_host(2, "token=quick")).await.is_ok());
    assert!(hanging.try_join_next().is_none());
}

#[tokio::test]
async fn one_address_cannot_queue_its_passwords_before_all_others() {
    let access = access(with_operator);
    let mut log_ins = JoinSet::new();
    for (number, host) in [1; 50].into_iter().chain([2]).enumerate() {
        let query = format!("user=ops&pass=right&n={number}");
        let (access, request) = (access.clone(), from_host(host, &query));
        let request = AccessRequest { action: Action::Admin, ..request };
        log_ins.spawn(async move { access.authorize(&request).await.map(|_| host) });
    }
    let order = log_ins.join_all().await;
    assert_ne!(order.last(), Some(&Ok(2)), "{order:?}");
}
