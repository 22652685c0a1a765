//! Let's Encrypt's test server, with a DNS server that resolves every name to one node.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;

use headwater_tests::cluster::member::{Member, until};
use headwater_tests::program::Program;
use serde_json::{Value, json};

use crate::access::https::{DOMAIN, Https, write_certificate};
use crate::access::support::free_address;

pub(crate) struct Pebble {
    /// The root of the certificates that it issues.
    pub(crate) root: String,
    directory: SocketAddr,
    trusted_file: String,
    _programs: [Program; 2],
}

impl Pebble {
    /// It validates challenges at `http` and `https`, and issues certificates that last `seconds`.
    pub(crate) async fn start(
        folder: &Path,
        http: SocketAddr,
        https: SocketAddr,
        seconds: u32,
    ) -> Self {
        Self::start_with(folder, (http, https), json!({ "certificateValidityPeriod": seconds }))
            .await
    }

    /// With further keys of its configuration.
    pub(crate) async fn start_with(
        folder: &Path,
        (http, https): (SocketAddr, SocketAddr),
        keys: Value,
    ) -> Self {
        let own = write_certificate(folder);
        let [directory, management, dns, dns_management] = [0; 4].map(free_address);
        let file = |name| folder.join(name).display().to_string();
        let mut config = json!({ "pebble": {
            "listenAddress": directory, "managementListenAddress": management,
            "certificate": file("cert.pem"), "privateKey": file("key.pem"),
            "httpPort": http.port(), "tlsPort": https.port(),
        }});
        config["pebble"].as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        std::fs::write(file("pebble.json"), config.to_string()).unwrap();
        let lines = [
            format!(
                "pebble-challtestsrv -dns01={dns} -management={dns_management} -defaultIPv4={} \
                 -defaultIPv6= -http01= -https01= -tlsalpn01=",
                http.ip()
            ),
            format!(
                "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config {} -dnsserver {dns}",
                file("pebble.json")
            ),
        ];
        let programs = lines.map(|line| {
            let log = File::options().create(true).append(true).open(file("pebble.log")).unwrap();
            Program::start_logging("sh", ["-c", &format!("exec env {line} >&2")], log).unwrap()
        });
        let root = || async { Https::connect(management, &own).await?.text("/roots/0").await };
        until("pebble responds", || async { root().await.is_ok() }).await.unwrap();
        Self {
            root: root().await.unwrap(),
            directory,
            trusted_file: file("cert.pem"),
            _programs: programs,
        }
    }

    /// Makes `node` trust the server, and returns its `[http.tls]`.
    pub(crate) fn config_for(
        &self,
        node: &mut Member,
        listen: SocketAddr,
        challenge: &str,
    ) -> String {
        node.wrap_command(&["env", &format!("SSL_CERT_FILE={}", self.trusted_file)]);
        format!(
            "[http.tls]\nlisten = '{listen}'\n[http.tls.acme]\ndomains = ['{DOMAIN}']\n\
             email = 'ops@example.org'\ndirectory = 'https://{}/dir'\nchallenge = '{challenge}'\n",
            self.directory
        )
    }

    /// The certificate at `address`, once there is a valid one other than `old`.
    pub(crate) async fn next_certificate(&self, address: SocketAddr, old: &[u8]) -> Vec<u8> {
        let found = parking_lot::Mutex::new(Vec::new());
        until("there is a new certificate", || async {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            let Ok(connection) = Https::connect(address, &self.root).await else { return false };
            *found.lock() = connection.certificate;
            *found.lock() != old
        })
        .await
        .unwrap();
        found.into_inner()
    }
}
