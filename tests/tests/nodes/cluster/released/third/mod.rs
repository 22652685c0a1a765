//! The data of release 8357e66b: stored settings, signed tokens, sales, recordings and a backup.

mod expected;
mod listener;
mod recordings;
mod rooms;
mod settings;

use std::path::Path;

use headwater_tests::cluster::Member;
use headwater_tests::namespace::run_isolated;

use self::expected::{EXPECTED, assert_includes, list, members_of, number, text};
use self::listener::Listener;
use super::data::{claim, fixture, headwater, start, unpack};
use crate::cluster::guards::support::Scratch;

/// 2027-01-04 at 16:00, within the hour after the cluster was stopped.
const SOON_AFTER: i64 = 1_799_078_400;
const ARCHIVES: [&str; 2] = ["cluster-data-3", "recordings-2"];

#[test]
fn its_cluster_opens_whole() {
    run_isolated(async {
        let scratch = Scratch::new("released-3");
        let listener = Listener::start().await;
        let mut members = unpack(&scratch.0, &ARCHIVES, SOON_AFTER);
        start(&mut members).await;
        for node in &members {
            assert_includes(&node.status().await.expect("a status"), &EXPECTED["cluster"]);
            settings::check_tokens_and_users(node).await;
        }
        for origin in &members[..3] {
            rooms::check_logs(origin).await;
        }
        let (origin, relay) = (&members[1], &members[3]);
        check_what_a_backup_holds(origin, &listener, list(&EXPECTED["audit"]).len()).await;
        recordings::check_stored(relay).await;
        recordings::check_spooled(relay).await;
        check_numbers_continue(origin).await;
    });
}

#[test]
fn its_backup_is_restored_whole() {
    run_isolated(async {
        let scratch = Scratch::new("released-3-backup");
        let listener = Listener::start().await;
        let mut members = unpack(&scratch.0, &ARCHIVES, SOON_AFTER);
        restore(&scratch.0, &members[0].data()).await;
        start(&mut members[..1]).await;
        let node = &members[0];
        settings::check_tokens_and_users(node).await;
        rooms::check_logs(node).await;
        let audit_entries = number(&EXPECTED["audit entries in the backup"]) as usize;
        check_what_a_backup_holds(node, &listener, audit_entries).await;
    });
}

/// Replaces the data folder with the backup's.
async fn restore(scratch: &Path, data: &Path) {
    std::fs::remove_dir_all(data).expect("the released folder");
    let passphrase = scratch.join("passphrase");
    std::fs::write(&passphrase, text(&EXPECTED["passphrase"])).expect("a file");
    let passphrase = passphrase.to_str().expect("a path");
    let backup = fixture("cluster-backup-1.backup");
    let data = data.to_str().expect("a path");
    headwater(&["cluster", "restore", &backup, "--passphrase-file", passphrase, "--data", data])
        .await;
}

/// What only reads comes first, since the rest changes settings and rooms.
async fn check_what_a_backup_holds(origin: &Member, listener: &Listener, audit_entries: usize) {
    settings::check_entries(origin).await;
    settings::check_audit_log(origin, audit_entries).await;
    settings::check_waiting_events(listener).await;
    recordings::check_content_key(origin).await;
    rooms::check_state(origin).await;
    rooms::check_repeats(origin).await;
    rooms::check_sale_goes_on(origin).await;
    settings::check_remotes_secrets(origin, listener).await;
}

async fn check_numbers_continue(origin: &Member) {
    for (stream, last) in members_of(&EXPECTED["streams"]) {
        let (epoch, segment) = claim(origin, stream).await;
        assert!(epoch > number(&last["epoch"]), "{stream}: epoch {epoch}");
        assert!(segment > number(&last["segment"]), "{stream}: segment {segment}");
    }
}
