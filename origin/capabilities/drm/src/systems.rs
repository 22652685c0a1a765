//! How each DRM system is told about a key, unless the key server says so.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::BufMut as _;
use headwater_hls::packager::protection::{Signal, uuid};
use headwater_media::fmp4::cenc::{Scheme, pssh, pssh_data};

use crate::config::KeySystem;
use crate::cpix::Issued;

/// The id under which DASH-IF lists ClearKey. Its `pssh` has the W3C's common id.
const DASH_CLEARKEY: [u8; 16] = 0xe271_9d58_a985_b3c9_781a_b030_af78_d30e_u128.to_be_bytes();

pub(crate) fn system_id(system: KeySystem) -> [u8; 16] {
    u128::to_be_bytes(match system {
        KeySystem::Widevine => 0xedef_8ba9_79d6_4ace_a3c8_27dc_d51d_21ed,
        KeySystem::PlayReady => 0x9a04_f079_9840_4286_ab92_e65b_e088_5f95,
        KeySystem::FairPlay => 0x94ce_86fb_07ff_4f43_adb8_93d2_fa96_8ca2,
        KeySystem::ClearKey => 0x1077_efec_c0b2_4d02_ace3_3c1e_52e2_fb4b,
    })
}

pub(crate) fn signal(system: KeySystem, scheme: Scheme, issued: &Issued) -> Signal {
    let (id, given) = (
        system_id(system),
        issued.systems.iter().find(|signalled| signalled.system == system_id(system)),
    );
    let boxed = |key, data: &[u8]| {
        given.and_then(|signalled| signalled.pssh.clone()).unwrap_or_else(|| pssh(&id, key, data))
    };
    let data_uri = |kind: &str, data: &[u8]| {
        format!("data:text/plain;{kind}base64,{}", BASE64_STANDARD.encode(data))
    };
    let (key_format, uri, dash_ids, pssh) = match system {
        KeySystem::ClearKey => (
            "org.w3.clearkey".into(),
            data_uri("", &issued.id),
            vec![id, DASH_CLEARKEY],
            boxed(Some(&issued.id), &[]),
        ),
        KeySystem::Widevine => {
            let pssh = boxed(None, &widevine_data(&issued.id, scheme));
            (format!("urn:uuid:{}", uuid(&id)), data_uri("", &pssh), vec![id], pssh)
        }
        KeySystem::PlayReady => {
            let object = playready_object(&issued.id, scheme);
            let pssh = boxed(None, &object);
            let uri = data_uri("charset=UTF-16;", pssh_data(&pssh).unwrap_or(&object));
            ("com.microsoft.playready".into(), uri, vec![id], pssh)
        }
        KeySystem::FairPlay => (
            "com.apple.streamingkeydelivery".into(),
            format!("skd://{}", uuid(&issued.id)),
            vec![],
            vec![],
        ),
    };
    Signal {
        key_format,
        uri: given.and_then(|signalled| signalled.uri.clone()).unwrap_or(uri),
        dash_ids,
        pssh,
    }
}

/// Protobuf: `key_ids` is field 2, `protection_scheme` field 9.
fn widevine_data(id: &[u8; 16], scheme: Scheme) -> Vec<u8> {
    let mut data = Vec::new();
    prost::encoding::bytes::encode(2, &id.to_vec(), &mut data);
    let code = scheme.as_str().bytes().fold(0, |code, byte| code << 8 | u32::from(byte));
    prost::encoding::uint32::encode(9, &code, &mut data);
    data
}

/// A PlayReady Object with one record: the header, in UTF-16.
fn playready_object(id: &[u8; 16], scheme: Scheme) -> Vec<u8> {
    // The first three fields of a GUID are little-endian.
    let guid = BASE64_STANDARD
        .encode([3, 2, 1, 0, 5, 4, 7, 6, 8, 9, 10, 11, 12, 13, 14, 15].map(|at| id[at]));
    let (version, algorithm) =
        if scheme == Scheme::Cbcs { ("4.3", "AESCBC") } else { ("4.2", "AESCTR") };
    let header = format!(
        "<WRMHEADER xmlns=\"http://schemas.microsoft.com/DRM/2007/03/PlayReadyHeader\" version=\"{version}.0.0\"><DATA>\
         <PROTECTINFO><KIDS><KID ALGID=\"{algorithm}\" VALUE=\"{guid}\"></KID></KIDS></PROTECTINFO></DATA></WRMHEADER>"
    );
    let (length, mut object) = (2 * header.len() as u16, Vec::new());
    object.put_u32_le(u32::from(length) + 10);
    [1, 1, length]
        .into_iter()
        .chain(header.encode_utf16())
        .for_each(|word| object.put_u16_le(word));
    object
}
