//! Asks a key server for one key, by CPIX 2.3 as SPEKE 2.0 uses it.

use headwater_config::Header;
use headwater_config::HttpUrl;
use std::fmt::Write as _;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use headwater_hls::packager::protection::uuid;
use http::Request;
use http::header::CONTENT_TYPE;
use roxmltree::{Document, Node};

use crate::config::{KeySystem, parse_key};
use crate::keys::KeyRequest;
use crate::systems::system_id;

/// Shorter than a relay's wait for its origin.
const TIMEOUT: Duration = Duration::from_secs(4);

/// A key, with what its issuer says about it.
pub(crate) struct Issued {
    pub(crate) id: [u8; 16],
    pub(crate) key: [u8; 16],
    pub(crate) iv: Option<[u8; 16]>,
    pub(crate) systems: Vec<SystemData>,
}

pub(crate) struct SystemData {
    pub(crate) system: [u8; 16],
    pub(crate) pssh: Option<Vec<u8>>,
    /// For `EXT-X-KEY`.
    pub(crate) uri: Option<String>,
}

impl Issued {
    pub(crate) fn plain(id: [u8; 16], key: [u8; 16]) -> Self {
        Self { id, key, iv: None, systems: Vec::new() }
    }
}

/// Errors reach viewers, so they contain neither the URL nor the answer.
pub(crate) async fn fetch(
    client: &headwater_tls::HttpsClient,
    url: &HttpUrl,
    headers: &[Header],
    wanted: &KeyRequest,
) -> Result<Issued, String> {
    let request = Request::post(url.as_str())
        .header(CONTENT_TYPE, "application/xml")
        .header("x-speke-version", "2.0");
    let request = headers.iter().fold(request, |request, header| header.add_to(request));
    let request = request.body(Bytes::from(document(wanted))).map_err(|error| error.to_string())?;
    let response = tokio::time::timeout(TIMEOUT, client.send(request)).await;
    let response =
        response.map_err(|_| format!("the key server has not answered within {TIMEOUT:?}"))?;
    let response =
        response.map_err(|error| format!("the key server cannot be reached: {error:#}"))?;
    if !response.status().is_success() {
        return Err(format!("the key server answers {}", response.status()));
    }
    let issued = read(&String::from_utf8_lossy(response.body()))
        .map_err(|why| format!("the key server's answer {why}"))?;
    // ClearKey licences find a key by its id.
    if issued.id != wanted.key_id() && wanted.terms.systems.contains(&KeySystem::ClearKey) {
        return Err(
            "the key server has changed the key's id, which \"clearkey\" does not allow".into()
        );
    }
    Ok(issued)
}

/// One key for audio and video. A stream's name needs no escaping.
fn document(request: &KeyRequest) -> String {
    let (KeyRequest { stream, terms, period, .. }, id) = (request, uuid(&request.key_id()));
    let mut systems = String::new();
    for system in terms.systems.iter().filter(|system| **system != KeySystem::ClearKey) {
        let pssh = if *system == KeySystem::FairPlay {
            ""
        } else {
            "<cpix:PSSH/><cpix:ContentProtectionData/>"
        };
        let _ = write!(
            systems,
            "<cpix:DRMSystem kid=\"{id}\" systemId=\"{}\">{pssh}<cpix:HLSSignalingData playlist=\"media\"/>\
             <cpix:HLSSignalingData playlist=\"master\"/></cpix:DRMSystem>",
            uuid(&system_id(*system))
        );
    }
    let (periods, filter) = match terms.rotate.is_zero() {
        true => Default::default(),
        false => (
            format!(
                "<cpix:ContentKeyPeriodList><cpix:ContentKeyPeriod id=\"period-{period}\" index=\"{period}\"/></cpix:ContentKeyPeriodList>"
            ),
            format!("<cpix:KeyPeriodFilter periodId=\"period-{period}\"/>"),
        ),
    };
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<cpix:CPIX contentId=\"{stream}\" version=\"2.3\" \
         xmlns:cpix=\"urn:dashif:org:cpix\" xmlns:pskc=\"urn:ietf:params:xml:ns:keyprov:pskc\"><cpix:ContentKeyList>\
         <cpix:ContentKey kid=\"{id}\" explicitIV=\"{}\" commonEncryptionScheme=\"{}\"/></cpix:ContentKeyList>\
         <cpix:DRMSystemList>{systems}</cpix:DRMSystemList>{periods}<cpix:ContentKeyUsageRuleList>\
         <cpix:ContentKeyUsageRule kid=\"{id}\" intendedTrackType=\"ALL\">{filter}<cpix:VideoFilter/><cpix:AudioFilter/>\
         </cpix:ContentKeyUsageRule></cpix:ContentKeyUsageRuleList></cpix:CPIX>\n",
        BASE64_STANDARD.encode(request.constant_iv()),
        terms.scheme.as_str(),
    )
}

fn named<'a, 'b>(node: Node<'a, 'b>, name: &'static str) -> impl Iterator<Item = Node<'a, 'b>> {
    node.descendants().filter(move |element| element.tag_name().name() == name)
}

fn decode(text: Option<&str>) -> Option<Vec<u8>> {
    BASE64_STANDARD
        .decode(text?.split_whitespace().collect::<String>())
        .ok()
        .filter(|bytes| !bytes.is_empty())
}

fn read(text: &str) -> Result<Issued, &'static str> {
    let document = Document::parse(text.trim_start_matches('\u{feff}').trim_start())
        .map_err(|_| "is not XML")?;
    let key = named(document.root(), "ContentKey").next().ok_or("has no ContentKey")?;
    let value = named(key, "PlainValue")
        .next()
        .ok_or("has no PlainValue; encrypted keys are not supported")?;
    let block = |text| decode(text).and_then(|bytes| bytes.try_into().ok());
    Ok(Issued {
        id: key.attribute("kid").and_then(parse_key).ok_or("has no valid kid")?,
        key: block(value.text()).ok_or("has a key of other than 16 bytes")?,
        iv: block(key.attribute("explicitIV")),
        systems: named(document.root(), "DRMSystem").filter_map(system_data).collect(),
    })
}

fn system_data(node: Node<'_, '_>) -> Option<SystemData> {
    let content = |name| named(node, name).find_map(|element| decode(element.text()));
    let is_box = |bytes: &Vec<u8>| {
        bytes.starts_with(&[&(bytes.len() as u32).to_be_bytes()[..], b"pssh"].concat())
    };
    let uri = content("HLSSignalingData").and_then(|tag| {
        Some(str::from_utf8(&tag).ok()?.split("URI=\"").nth(1)?.split('"').next()?.to_owned())
    });
    Some(SystemData {
        system: parse_key(node.attribute("systemId")?)?,
        pssh: content("PSSH").filter(is_box),
        uri: uri.filter(|uri| !uri.contains(char::is_control)),
    })
}

/// Reads untrusted text as a key server's answer, for fuzzing.
pub fn fuzz_target(text: &str) {
    drop(read(text));
}
