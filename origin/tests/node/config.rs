//! Warnings and secrets, as `headwater check` and a running node treat them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::cli::{headwater, outcome};
use crate::process::{Process, empty_folder, until};
use crate::support::{request, send};

const FREE_PORTS: &str = "http.listen = '127.0.0.1:0'\ncluster.listen = '127.0.0.1:0'\n\
                          webrtc.enabled = false\nsrt.enabled = false\nrtmp.enabled = false\n";

#[tokio::test]
async fn a_node_starts_despite_mistakes_and_logs_what_check_says_of_them() {
    let slips = "[[record]]\nstreams = '**'\nto = 's3:/bucket'\nkeep = '6m'\n\
                 [[auth.keys]]\nsecret = '${STREAMING_TOKEN_SIGNING_SECRET}'\n";
    let node = Process::start(empty_folder("slips"), &format!("{FREE_PORTS}{slips}"), 1_024).await;
    let check = |arguments: &[&str]| {
        outcome(headwater(arguments).current_dir(&node.folder).output().unwrap())
    };
    let checked = check(&["check", "headwater.toml"]);
    assert_eq!(check(&["check", "-c", "headwater.toml"]), checked);
    assert_eq!(check(&["check", "-c", "headwater.toml", "headwater.toml"]).0, Some(2));
    let (code, out, err) = checked;
    assert!(code == Some(0) && out.contains("is valid, but has warnings"), "{out}{err}");
    assert_eq!(err.lines().count(), 3, "{err}");
    for line in err.lines() {
        let warning = line.strip_prefix("warning: ").unwrap();
        until(warning, async || node.log().contains(warning).then_some(())).await;
    }
}

#[tokio::test]
async fn a_reload_reads_a_secret_again_and_keeps_the_old_one_if_it_cannot() {
    let folder = empty_folder("secret-file");
    let file = folder.join("password");
    std::fs::write(&file, "hidden, the first\n").unwrap();
    let user = "[[auth.users]]\nname = 'a'\npassword = { file = 'password' }\napi = true\n";
    let node = Process::start(folder, &format!("{FREE_PORTS}{user}"), 1_024).await;
    let logs_in = async |password: &str| {
        let login = format!("Basic {}", BASE64_STANDARD.encode(format!("a:{password}")));
        let headers = [("Authorization", login.as_str()), ("X-Forwarded-For", "203.0.113.7")];
        send(node.http, request("GET", "/api/v1/streams", &headers, ""), false).await.status == 200
    };
    assert!(logs_in("hidden, the first").await);
    std::fs::write(&file, "hidden, the second\n").unwrap();
    assert_eq!(node.reload().await.status, 200);
    assert!(logs_in("hidden, the second").await && !logs_in("hidden, the first").await);

    std::fs::remove_file(&file).unwrap();
    let mut reload = headwater(&["reload", "-c", "headwater.toml", "--data", "data"]);
    let (code, _, err) = outcome(reload.current_dir(&node.folder).output().unwrap());
    assert!(code == Some(1) && err.contains("cannot read password"), "{err}");
    assert!(logs_in("hidden, the second").await);
    until("the failure is logged", async || node.log().contains("cannot reload").then_some(()))
        .await;
    assert!(!node.log().contains("hidden"));
}

#[tokio::test]
async fn neither_log_rotations_signals_nor_an_emptied_file_end_anything() {
    let user = "[[auth.users]]\nname = 'a'\npassword = 'a hidden password'\napi = true\n";
    let node = Process::start(empty_folder("emptied"), &format!("{FREE_PORTS}{user}"), 1_024).await;
    node.signal("USR1");
    node.signal("USR2");
    std::fs::write(node.folder.join("headwater.toml"), "\n").unwrap();
    let refused = node.reload().await.json();
    assert!(refused["detail"].as_str().unwrap().contains("file is empty"), "{refused}");
    assert_eq!(node.call("GET", "/api/v1/node", "").await.json()["protected"], true);
}

#[tokio::test]
async fn a_mistyped_query_parameter_is_named_and_the_answer_stays() {
    let node = Process::start(empty_folder("mistyped"), FREE_PORTS, 1_024).await;
    let answer = node.call("GET", "/api/v1/sessions?strem=cam&limit=1", "").await;
    assert_eq!((answer.status, answer.json()["total"].as_u64()), (200, Some(0)));
    assert!(answer.header("warning").contains("parameter strem; known here: stream, limit"));
}

#[tokio::test]
async fn the_first_visitor_from_elsewhere_is_told_a_command_that_makes_an_admin() {
    let node = Process::start(empty_folder("first-admin"), FREE_PORTS, 1_024).await;
    let visit = async |login: &str| {
        let login = format!("Basic {}", BASE64_STANDARD.encode(login));
        let headers = [("X-Forwarded-For", "203.0.113.7"), ("Authorization", login.as_str())];
        send(node.http, request("GET", "/api/v1/node", &headers, ""), false).await
    };
    let refusal = visit("nobody:nothing").await.json();
    assert!(refusal["detail"].as_str().unwrap().contains("[auth] open"), "the console's sign");
    let command = refusal["detail"].as_str().unwrap().split('`').nth(1).unwrap();
    let command = command.replace("headwater", env!("CARGO_BIN_EXE_headwater")) + " --data data";
    let made =
        std::process::Command::new("sh").args(["-c", &command]).current_dir(&node.folder).output();
    assert_eq!(outcome(made.unwrap()).0, Some(0), "{command}");
    until("the admin gets in", async || {
        (visit("ops:choose a long one").await.status == 200).then_some(())
    })
    .await;
}
