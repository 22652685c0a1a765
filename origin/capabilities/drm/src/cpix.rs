//! Asks a key server for one key, by CPIX 2.3 as SPEKE 2.0 uses it.

use headwater_config::HttpUrl;
use std::fmt::Write as _;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use headwater_context::xml::{self, named};
use headwater_hls::packager::protection::uuid;
use headwater_tls::HttpsClient;
use http::Request;
use http::header::CONTENT_TYPE;
use roxmltree::{Document, Node};

use crate::aws::Signer;
use crate::config::{Drm, KeySystem, parse_key};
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

pub(crate) struct Client {
    http: HttpsClient,
    signer: Signer,
}

impl Client {
    pub(crate) fn new(http: HttpsClient) -> Self {
        Self { http, signer: Signer::default() }
    }

    /// Errors reach viewers, so they contain neither the URL nor the answer.
    pub(crate) async fn fetch(
        &self,
        url: &HttpUrl,
        rule: &Drm,
        wanted: &KeyRequest,
    ) -> Result<Issued, String> {
        let answer = tokio::time::timeout(TIMEOUT, self.post(url, rule, document(wanted))).await;
        let answer =
            answer.map_err(|_| format!("the key server has not answered within {TIMEOUT:?}"))??;
        let issued = read(&xml::decode(&answer), wanted.key_id())
            .map_err(|why| format!("the key server's answer {why}"))?;
        // ClearKey licences find a key by its id.
        if issued.id != wanted.key_id() && wanted.terms.systems.contains(&KeySystem::ClearKey) {
            return Err(
                "the key server has changed the key's id, which \"clearkey\" does not allow".into(),
            );
        }
        Ok(issued)
    }

    async fn post(&self, url: &HttpUrl, rule: &Drm, body: String) -> Result<Bytes, String> {
        let request = Request::post(url.as_str())
            .header(CONTENT_TYPE, "application/xml")
            .header("x-speke-version", "2.0");
        let request = rule.headers.iter().fold(request, |request, header| header.add_to(request));
        let mut request = request.body(Bytes::from(body)).map_err(|error| error.to_string())?;
        if let Some(region) = &rule.aws_region {
            request = self.signer.sign(request, region).await?;
        }
        let response = self.http.send(request).await;
        let response =
            response.map_err(|error| format!("the key server cannot be reached: {error:#}"))?;
        let is_from_gateway = response.headers().contains_key("x-amzn-errortype");
        let remedy = match (response.status().as_u16(), &rule.aws_region) {
            (200..300, _) => return Ok(response.into_body()),
            (403, None) if is_from_gateway => {
                ": if it needs AWS signatures, set [[drm]] aws_region"
            }
            (403, Some(_)) => {
                ": check aws_region, and that the credentials allow execute-api:Invoke"
            }
            _ => "",
        };
        Err(format!("the key server answers {}{remedy}", response.status()))
    }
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

fn decode(text: &str) -> Option<Vec<u8>> {
    let bytes = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
    bytes.ok().filter(|bytes| !bytes.is_empty())
}

fn key_id(element: &Node<'_, '_>) -> Option<[u8; 16]> {
    parse_key(element.attribute("kid")?)
}

/// The key with the `wanted` id, or else the only one: a server may choose ids itself.
fn read(text: &str, wanted: [u8; 16]) -> Result<Issued, &'static str> {
    let document = Document::parse(text).map_err(|_| "is not XML")?;
    let keys: Vec<_> = named(document.root(), "ContentKey").collect();
    let key = match (keys.iter().find(|key| key_id(key) == Some(wanted)), &keys[..]) {
        (Some(key), _) | (None, [key]) => *key,
        (None, []) => return Err("has no ContentKey"),
        (None, _) => return Err("has several keys, but none with the id that was asked for"),
    };
    if named(key, "EncryptedValue").next().is_some() {
        return Err("has an encrypted key, which is not supported: have it send a PlainValue");
    }
    let value = named(key, "PlainValue").next().ok_or("has a ContentKey without a PlainValue")?;
    let id = key_id(&key).ok_or("has no valid kid")?;
    let block = |text: &str| decode(text)?.try_into().ok();
    // A server that replaces the only key's id may leave the old one elsewhere.
    let is_own = |system: &Node<'_, '_>| keys.len() == 1 || key_id(system) == Some(id);
    Ok(Issued {
        id,
        key: block(&xml::text(value)).ok_or("has a key of other than 16 bytes")?,
        iv: key.attribute("explicitIV").and_then(block),
        systems: named(document.root(), "DRMSystem")
            .filter(is_own)
            .filter_map(system_data)
            .collect(),
    })
}

fn system_data(node: Node<'_, '_>) -> Option<SystemData> {
    let content = |name| named(node, name).find_map(|element| decode(&xml::text(element)));
    let text = |name| String::from_utf8(content(name)?).ok();
    let is_box = |bytes: &Vec<u8>| {
        bytes.starts_with(&[&(bytes.len() as u32).to_be_bytes()[..], b"pssh"].concat())
    };
    let in_tag = |tag: String| Some(tag.split("URI=\"").nth(1)?.split('"').next()?.to_owned());
    let uri = text("HLSSignalingData").and_then(in_tag).or_else(|| text("URIExtXKey"));
    Some(SystemData {
        system: parse_key(node.attribute("systemId")?)?,
        pssh: content("PSSH").filter(is_box),
        uri: uri.filter(|uri| !uri.contains(char::is_control) && !uri.contains('"')),
    })
}

/// Reads untrusted text as a key server's answer, for fuzzing.
pub fn fuzz_target(text: &str) {
    drop(read(text, [0; 16]));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key whose id and value repeat `byte`, with a FairPlay address.
    fn key(byte: u8) -> String {
        let (id, value) = (uuid(&[byte; 16]), BASE64_STANDARD.encode([byte; 16]));
        let uri = BASE64_STANDARD.encode(format!("skd://{byte}"));
        format!(
            "<ContentKey kid='{id}'><PlainValue>{value}</PlainValue></ContentKey>\
             <DRMSystem kid='{id}' systemId='{}'><URIExtXKey>{uri}</URIExtXKey></DRMSystem>",
            uuid(&system_id(KeySystem::FairPlay))
        )
    }

    fn answer(keys: &[String]) -> Result<(u8, Vec<String>), &'static str> {
        let issued = read(&format!("<CPIX>{}</CPIX>", keys.concat()), [2; 16])?;
        Ok((issued.key[0], issued.systems.into_iter().filter_map(|system| system.uri).collect()))
    }

    #[test]
    fn the_key_that_was_asked_for_is_taken_with_its_own_signalling() {
        assert_eq!(answer(&[key(1), key(2)]), Ok((2, vec!["skd://2".into()])));
        assert_eq!(answer(&[key(1)]), Ok((1, vec!["skd://1".into()])));
        assert!(answer(&[key(1), key(3)]).unwrap_err().contains("several keys"));
        assert!(answer(&[key(2).replace("Plain", "Encrypted")]).unwrap_err().contains("encrypted"));
    }
}
