use std::io::Write as _;

use super::*;

fn parse(text: impl AsRef<[u8]>) -> anyhow::Result<Playlist> {
    Playlist::parse(&Url::parse("https://cdn.example/show/index?token=1").unwrap(), text.as_ref())
}

fn media(text: impl AsRef<[u8]>) -> MediaPlaylist {
    let Playlist::Media(playlist) = parse(text).unwrap() else { panic!("it lists variants") };
    playlist
}

/// A live playlist of ten segments of two seconds.
fn live(first: u64) -> MediaPlaylist {
    let segments: String =
        (first..first + 10).map(|number| format!("#EXTINF:2,\n{number}.ts\n")).collect();
    media(format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}"))
}

#[test]
fn a_playlist_may_be_written_sloppily_or_compressed() {
    let text = "\u{feff}#EXTM3U\r\n#EXT-X-TARGETDURATION:2.5\r\n#EXT-X-PROGRAM-DATE-TIME:now\r\n\
        #EXTINF:2.000\r\n\r\n a b \r\n#EXTINF: 1.5 ,Title, with commas\r\n/other/2?x=1";
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), Default::default());
    gzip.write_all(text.as_bytes()).unwrap();
    for playlist in [media(text), media(gzip.finish().unwrap())] {
        let listed: Vec<_> = playlist
            .segments
            .iter()
            .map(|it| (it.location.url.as_str(), it.duration.as_millis()))
            .collect();
        assert_eq!(
            listed,
            [("https://cdn.example/show/a%20b", 2_000), ("https://cdn.example/other/2?x=1", 1_500)]
        );
    }
}

#[test]
fn byte_ranges_keys_and_init_sections_carry_over_to_later_segments() {
    let playlist = media(
        "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:7\n#EXT-X-MAP:URI=\"all\",BYTERANGE=\"10@0\"\n\
         #EXT-X-KEY:METHOD=AES-128,URI=\"key\"\n#EXTINF:2,\n#EXT-X-BYTERANGE:20@10\nall\n\
         #EXTINF:2,\n#EXT-X-BYTERANGE:5\nall\n#EXT-X-KEY:METHOD=NONE\n#EXT-X-GAP\n#EXTINF:2,\nclear\n",
    );
    let facts =
        |it: &Listed| (it.location.range.clone(), it.key.as_ref().map(|(_, iv)| iv[15]), it.is_gap);
    let facts: Vec<_> = playlist.segments.iter().map(facts).collect();
    assert_eq!(
        facts,
        [(Some(10..30), Some(7), false), (Some(30..35), Some(8), false), (None, None, true)]
    );
    assert!(playlist.segments.iter().all(|it| it.init.as_ref().unwrap().range == Some(0..10)));
}

#[test]
fn the_largest_variant_is_taken_with_its_audio_and_the_default_first() {
    let text = "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"en\",LANGUAGE=\"en\",FORCED=NO,URI=\"en\"\n\
        #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"de\",LANGUAGE=\"de\",DEFAULT=YES,URI=\"de\"\n\
        #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"b\",NAME=\"fr\",URI=\"fr\"\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION=640x360,AUDIO=\"b\"\nsmall\n\
        #EXT-X-STREAM-INF:BANDWIDTH=2,RESOLUTION=1280x720,AUDIO=\"a\"\nlarge\n";
    let Playlist::Multivariant(variant, audio) = parse(text).unwrap() else {
        panic!("it lists segments")
    };
    let audio: Vec<_> = audio
        .iter()
        .map(|(url, language)| (url.path(), language.as_ref().unwrap().as_str()))
        .collect();
    assert_eq!(
        (variant.path(), &audio[..]),
        ("/show/large", &[("/show/de", "de"), ("/show/en", "en")][..])
    );
}

#[test]
fn a_live_playlist_begins_near_its_end_and_repeats_nothing() {
    let playlist = live(100);
    assert_eq!([playlist.start(0, None), playlist.start(0, Some(&(108, "108.ts".into())))], [8, 9]);
    // It goes on; a cache is behind; the window has moved past; the numbers have started anew.
    assert_eq!([105, 112, 50, 5_000].map(|next| playlist.resume(next)), [5, 10, 8, 8]);
}

#[test]
fn a_damaged_playlist_is_no_panic() {
    let text = "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:18446744073709551615\n#EXT-X-TARGETDURATION:9e9\n\
        #EXT-X-KEY:METHOD=AES-128,URI=\"k\",IV=0x01\n#EXTINF:1e30,\n#EXT-X-BYTERANGE:18446744073709551615@9\na\n#EXTINF:NaN,\nb\n";
    let mut parsed = 0;
    for (at, byte) in (0..text.len()).flat_map(|at| b"\0\n\",-:@9\xff".map(|byte| (at, byte))) {
        let mut damaged = text.as_bytes().to_vec();
        damaged[at] = byte;
        if let Ok(Playlist::Media(playlist)) = parse(damaged) {
            assert!(
                playlist.start(1, None).max(playlist.resume(u64::MAX)) <= playlist.segments.len()
            );
            parsed += 1;
        }
    }
    assert!(parsed > 100);
}
