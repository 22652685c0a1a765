use std::cell::RefCell;

use anyhow::anyhow;
use tokio::time::Instant;

use super::*;

#[derive(Clone, Copy)]
enum Answer {
    Status(u16),
    Disconnects,
    Hangs,
}

/// The outcome, and the second of each attempt. The last answer repeats.
async fn deliver_to(answers: &[Answer]) -> (Result<(), String>, Vec<u64>) {
    let began = Instant::now();
    let attempts = RefCell::new(Vec::new());
    let post = || async {
        let number = attempts.borrow().len();
        attempts.borrow_mut().push(began.elapsed().as_secs());
        match answers[number.min(answers.len() - 1)] {
            Answer::Status(status) => Ok(StatusCode::from_u16(status).unwrap()),
            Answer::Disconnects => Err(anyhow!("the connection is reset")),
            Answer::Hangs => std::future::pending().await,
        }
    };
    let outcome = post_with_retries(post).await;
    (outcome, attempts.into_inner())
}

#[tokio::test(start_paused = true)]
async fn an_event_outlasts_each_kind_of_passing_failure() {
    let statuses = [408, 429, 500, 503].map(Answer::Status);
    for failure in statuses.into_iter().chain([Answer::Disconnects, Answer::Hangs]) {
        let (outcome, attempts) = deliver_to(&[failure, Answer::Status(204)]).await;
        assert_eq!((outcome, attempts.len()), (Ok(()), 2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_taken_or_refused_for_good_is_not_sent_again() {
    for (status, is_taken) in [(200, true), (202, true), (400, false), (410, false)] {
        let (outcome, attempts) = deliver_to(&[Answer::Status(status)]).await;
        assert_eq!((outcome.is_ok(), attempts), (is_taken, vec![0]), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_slow_down_and_end_with_the_last_cause() {
    let (outcome, attempts) = deliver_to(&[Answer::Disconnects, Answer::Status(502)]).await;
    assert_eq!(attempts, [0, 1, 3, 7, 15, 31]);
    assert_eq!(outcome.unwrap_err(), "it answered 502 Bad Gateway");
}
