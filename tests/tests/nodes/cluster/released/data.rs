//! Runs this release's program on copies of released data.

use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use headwater_tests::cluster::Member;
use headwater_tests::cluster::claims::offer;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::program::Program;
use serde_json::json;

use crate::cluster::kept::token;

const NAMES: [&str; 4] = ["eu-1", "eu-2", "eu-3", "us-1"];

/// The path of a file in `tests/fixtures`.
pub(super) fn fixture(name: &str) -> String {
    format!("{}/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub(super) fn read_fixture(name: &str) -> Vec<u8> {
    std::fs::read(fixture(name)).expect(name)
}

/// Three origins and a relay on copies of released folders, not started yet.
pub(super) fn unpack(folder: &Path, archives: &[&str], date: i64) -> Vec<Member> {
    std::fs::create_dir_all(folder).expect("a folder");
    for archive in archives {
        let archive = fixture(&format!("{archive}.tar.gz"));
        let unpacked = Command::new("tar").args(["xzf", &archive, "-C"]).arg(folder).status();
        assert!(unpacked.is_ok_and(|status| status.success()), "the data can be unpacked");
    }
    let member = |(index, name): (usize, &str)| {
        // The address that the other nodes have stored for it.
        let listen = format!("127.0.0.{}:4443", index + 1);
        let role = if index < 3 { "origin" } else { "relay" };
        let settings =
            [("CLUSTER__LISTEN", &*listen), ("CLUSTER__NAME", name), ("CLUSTER__ROLE", role)];
        let mut member =
            Member::new(index, folder.join(format!("at-{name}")), &settings).expect("a node");
        std::fs::rename(folder.join(name), member.data()).expect("its data");
        if let Ok(config) = std::fs::read_to_string(folder.join(format!("{name}.toml"))) {
            member.configure(&config).expect("its configuration");
        }
        member.wrap_command(&["env", "-C", folder.to_str().expect("a path")]);
        set_date(&mut member, date);
        member
    };
    NAMES.into_iter().enumerate().map(member).collect()
}

/// Has the node's clock go on from `date`, in seconds since 1970.
pub(super) fn set_date(member: &mut Member, date: i64) {
    let today = SystemTime::now().duration_since(UNIX_EPOCH).expect("a date").as_secs() as i64;
    member.use_fake_clock().expect("libfaketime");
    member.set_clock(date - today).expect("its clock");
}

pub(super) async fn start(members: &mut [Member]) {
    members.iter_mut().for_each(|member| member.launch(None).expect("the process starts"));
    for member in members {
        member.ready().await.expect("the node opens its data");
    }
}

/// Publishes a stream, and returns its epoch and its first segment's number.
pub(super) async fn claim(node: &Member, stream: &str) -> (u64, u64) {
    let request = http::Request::post(format!("/whip/{stream}?token={}", token(json!({}))));
    let request = request.header("content-type", "application/sdp");
    let granted = node.client().send(request, offer().into()).await.expect("a response");
    assert_eq!(granted.status, 201, "{}", String::from_utf8_lossy(&granted.body));
    let logged = || node.logged("publishing").into_iter().find(|line| line["stream"] == stream);
    until("the node logs the publisher", || async { logged().is_some() })
        .await
        .expect("no timeout");
    let line = logged().expect("the line");
    (line["epoch"].as_u64().expect("an epoch"), line["first_group"].as_u64().expect("a number"))
}

/// What `headwater ARGUMENTS` prints. It must succeed.
pub(super) async fn headwater(arguments: &[&str]) -> String {
    let binary = headwater_tests::node::binary().expect("the node");
    let program = Program::start(binary.to_str().expect("a path"), arguments);
    let output = program.expect("the command").finish(TIMEOUT).await.expect("it ends");
    assert!(output.status.success(), "{arguments:?}: {}{}", output.out, output.err);
    output.out
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
