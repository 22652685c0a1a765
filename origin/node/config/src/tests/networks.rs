//! Warnings that depend on where an address or a folder is.

use super::*;

#[test]
fn plain_http_is_reported_only_where_it_crosses_the_internet() {
    let is_reported = |host: &str| {
        let tree = accepted(&format!("[auth];webhook = 'http://{host}/check'"));
        tree.warnings().iter().any(|warning| warning.contains("plain HTTP"))
    };
    for private in [
        "localhost:9000",
        "auth",
        "auth.default.svc",
        "auth.internal",
        "127.0.0.1",
        "172.31.0.1",
        "100.64.0.1",
        "[::1]:9000",
        "[fd00::1]",
    ] {
        assert!(!is_reported(private), "{private}");
    }
    for public in ["example.org", "local.example.org", "203.0.113.7", "[2001:db8::1]"] {
        assert!(is_reported(public), "{public}");
    }
}

#[test]
fn a_data_folder_is_temporary_by_its_first_component_and_not_by_its_first_letters() {
    for (folder, is_temporary) in
        [("/dev/shm/node", true), ("/run", true), ("/runner/data", false), ("/srv/tmp", false)]
    {
        let tree = accepted(&format!("data = '{folder}'"));
        assert_eq!(tree.warnings().len(), usize::from(is_temporary), "{folder}");
    }
}
