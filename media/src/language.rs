//! Track languages as BCP 47 tags, which playlists use.

use std::fmt;
use std::sync::Arc;

/// A language tag such as `en` or `pt-BR`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Language(Arc<str>);

/// Maximum size of a tag (RFC 5646 §4.4.1).
const BYTES_MAX: usize = 35;

/// ISO 639-1 codes, which BCP 47 prefers, with their ISO 639-2 equivalents (both, if there are
/// two).
const TWO_LETTER_CODES: &str = "aa:aar ab:abk ae:ave af:afr ak:aka am:amh an:arg ar:ara as:asm av:ava ay:aym az:aze ba:bak \
    be:bel bg:bul bh:bih bi:bis bm:bam bn:ben bo:bod bo:tib br:bre bs:bos ca:cat ce:che ch:cha co:cos cr:cre \
    cs:ces cs:cze cu:chu cv:chv cy:cym cy:wel da:dan de:deu de:ger dv:div dz:dzo ee:ewe el:ell el:gre en:eng \
    eo:epo es:spa et:est eu:eus eu:baq fa:fas fa:per ff:ful fi:fin fj:fij fo:fao fr:fra fr:fre fy:fry ga:gle \
    gd:gla gl:glg gn:grn gu:guj gv:glv ha:hau he:heb hi:hin ho:hmo hr:hrv ht:hat hu:hun hy:hye hy:arm hz:her \
    ia:ina id:ind ie:ile ig:ibo ii:iii ik:ipk io:ido is:isl is:ice it:ita iu:iku ja:jpn jv:jav ka:kat ka:geo \
    kg:kon ki:kik kj:kua kk:kaz kl:kal km:khm kn:kan ko:kor kr:kau ks:kas ku:kur kv:kom kw:cor ky:kir la:lat \
    lb:ltz lg:lug li:lim ln:lin lo:lao lt:lit lu:lub lv:lav mg:mlg mh:mah mi:mri mi:mao mk:mkd mk:mac ml:mal \
    mn:mon mr:mar ms:msa ms:may mt:mlt my:mya my:bur na:nau nb:nob nd:nde ne:nep ng:ndo nl:nld nl:dut nn:nno \
    no:nor nr:nbl nv:nav ny:nya oc:oci oj:oji om:orm or:ori os:oss pa:pan pi:pli pl:pol ps:pus pt:por qu:que \
    rm:roh rn:run ro:ron ro:rum ru:rus rw:kin sa:san sc:srd sd:snd se:sme sg:sag si:sin sk:slk sk:slo sl:slv \
    sm:smo sn:sna so:som sq:sqi sq:alb sr:srp ss:ssw st:sot su:sun sv:swe sw:swa ta:tam te:tel tg:tgk th:tha \
    ti:tir tk:tuk tl:tgl tn:tsn to:ton tr:tur ts:tso tt:tat tw:twi ty:tah ug:uig uk:ukr ur:urd uz:uzb ve:ven \
    vi:vie vo:vol wa:wln wo:wol xh:xho yi:yid yo:yor za:zha zh:zho zh:chi zu:zul";

/// Codes that name no language: undetermined, multiple, none, uncoded, and MPEG-TS muxers' code for
/// original audio.
const NOT_LANGUAGES: [&str; 5] = ["und", "mul", "zxx", "mis", "qaa"];

impl Language {
    /// Parses a BCP 47 tag or an ISO 639 code; `None` if it is malformed or names no language.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (first, rest) = text.split_once('-').map_or((text, None), |(a, b)| (a, Some(b)));
        let first = first.to_ascii_lowercase();
        let is_word = |word: &str| {
            (1..=8).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        let is_valid = (2..=8).contains(&first.len())
            && first.bytes().all(|byte| byte.is_ascii_lowercase())
            && rest.is_none_or(|rest| rest.split('-').all(is_word));
        if !is_valid || text.len() > BYTES_MAX || NOT_LANGUAGES.contains(&first.as_str()) {
            return None;
        }
        let pairs = TWO_LETTER_CODES.split(' ').filter_map(|pair| pair.split_once(':'));
        let short = pairs.clone().find_map(|(short, long)| (long == first).then_some(short));
        let first = short.unwrap_or(&first);
        Some(Self(rest.map_or(first.into(), |rest| format!("{first}-{rest}").into())))
    }

    /// The three letters of ISO 639-2/T, which MP4 files use.
    #[must_use]
    pub fn three_letters(&self) -> Option<[u8; 3]> {
        let first = self.0.split('-').next()?;
        let mut pairs = TWO_LETTER_CODES.split(' ').filter_map(|pair| pair.split_once(':'));
        let long = pairs.find_map(|(short, long)| (short == first).then_some(long));
        long.unwrap_or(first).as_bytes().try_into().ok()
    }

    /// The tag.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_normalized_to_bcp_47() {
        for (text, tag) in [
            ("eng", Some("en")),
            ("ger", Some("de")),
            ("deu", Some("de")),
            ("EN", Some("en")),
            ("pt-BR", Some("pt-BR")),
            ("gsw", Some("gsw")),
            ("und", None),
            ("", None),
            ("e", None),
            ("en\"", None),
            ("en-", None),
            ("\0\0\0", None),
            ("en-aaaaaaaa-bbbbbbbb-cccccccc-dddddddd", None),
        ] {
            assert_eq!(Language::parse(text).as_ref().map(Language::as_str), tag, "{text}");
        }
    }
}
