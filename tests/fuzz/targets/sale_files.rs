//! A sale's catalogues, bidders and commission bids: CSV, JSON, XLSX and ODS.
#![no_main]

use std::io::{Cursor, Read as _, Write as _};

use headwater_sale::catalogue::{Reading, read_bidders, read_lots, read_maximums};
use libfuzzer_sys::fuzz_target;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

const XLSX: &[u8] = include_bytes!("../../../origin/base/sale/src/catalogue/tests/saved/sale.xlsx");
const ODS: &[u8] = include_bytes!("../../../origin/base/sale/src/catalogue/tests/saved/sale.ods");
/// A changed archive fails its checksum, so the input also takes the place of each of these parts.
const PARTS: [(&[u8], &str); 4] = [
    (XLSX, "xl/worksheets/sheet2.xml"),
    (XLSX, "xl/styles.xml"),
    (XLSX, "xl/workbook.xml"),
    (ODS, "content.xml"),
];

fn part(workbook: &[u8], name: &str) -> Vec<u8> {
    let mut archive = ZipArchive::new(Cursor::new(workbook)).expect("an archive");
    let mut part = Vec::new();
    archive.by_name(name).expect("the part").read_to_end(&mut part).expect("its bytes");
    part
}

fn with_part(workbook: &[u8], name: &str, part: &[u8]) -> zip::result::ZipResult<Vec<u8>> {
    let mut archive = ZipArchive::new(Cursor::new(workbook))?;
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for index in 0..archive.len() {
        let file = archive.by_index_raw(index)?;
        if file.name_raw() != name.as_bytes() {
            writer.raw_copy_file(file)?;
        }
    }
    let stored = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    writer.start_file(name, stored)?;
    writer.write_all(part)?;
    Ok(writer.finish()?.into_inner())
}

fn seed() {
    let mut samples = vec![XLSX.to_vec(), ODS.to_vec()];
    samples.extend(PARTS.map(|(workbook, name)| part(workbook, name)));
    samples.push(b"Lot,Title,Paddle,Max bid,Estimate\n1,Vase,7,250,2-300".to_vec());
    headwater_fuzz::seed_corpus(&samples);
}

fuzz_target!(init: seed(), |data: &[u8]| {
    let reading = Reading { currency: "GBP", time_zone: Some("Europe/London"), ..Reading::default() };
    for is_json in [false, true] {
        let reading = Reading { is_json, ..reading };
        let _ = read_lots(data, &reading);
        let _ = read_bidders(data, &reading);
        let _ = read_maximums(data, &reading);
    }
    let columns = std::str::from_utf8(data).ok();
    let _ = read_lots(b"Lot,Lead\n1,Vase", &Reading { columns, ..reading });
    for (workbook, name) in PARTS.into_iter().filter(|_| data.starts_with(b"<")) {
        let changed = with_part(workbook, name, data).expect("an archive in memory");
        let _ = read_lots(&changed, &reading);
    }
});
