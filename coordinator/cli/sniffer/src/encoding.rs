//! Files as text: packed or not, in any usual encoding.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

const BUFFER_BYTES: usize = 1 << 20;
const DETECTION_BYTES: usize = 64 << 10;

/// What a file says when all of it was looked at.
#[derive(Debug, Clone)]
pub struct Contents {
    pub encoding: &'static Encoding,
    /// It begins with the byte order mark of UTF-8, as a file for a spreadsheet does.
    pub has_mark: bool,
    /// Tells it from other contents.
    pub digest: String,
    /// After decompression.
    pub bytes: u64,
}

/// The bytes of a file, unpacked.
///
/// # Errors
/// Of opening it.
pub fn unpacked(path: &Path) -> anyhow::Result<Box<dyn BufRead + Send>> {
    let file = File::open(path)?;
    let mut file = BufReader::with_capacity(BUFFER_BYTES, file);
    let start = file.fill_buf()?;
    Ok(match start {
        [0x1f, 0x8b, ..] => {
            Box::new(BufReader::with_capacity(BUFFER_BYTES, flate2::bufread::MultiGzDecoder::new(file)))
        }
        [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            Box::new(BufReader::with_capacity(BUFFER_BYTES, zstd::Decoder::with_buffer(file)?))
        }
        _ => Box::new(file),
    })
}

/// Whether it is a Parquet file.
///
/// # Errors
/// Of reading.
pub fn is_parquet(path: &Path) -> anyhow::Result<bool> {
    let mut start = Vec::new();
    let file = File::open(path)?;
    file.take(4).read_to_end(&mut start)?;
    Ok(start == *b"PAR1")
}

/// # Errors
/// Of reading; for what is no text.
pub fn looked_over(path: &Path) -> anyhow::Result<Contents> {
    let mut input = unpacked(path)?;
    let (mut is_start, mut hash) = (true, xxhash_rust::xxh3::Xxh3::new());
    let (mut encoding, mut is_utf8, mut left) = (None, true, Vec::new());
    let (mut bytes, mut legacy) = (0, WINDOWS_1252);
    loop {
        let chunk = input.fill_buf()?;
        if chunk.is_empty() {
            break;
        }
        let length = chunk.len();
        if std::mem::take(&mut is_start) {
            encoding = marked(chunk);
        }
        hash.update(chunk);
        bytes += length as u64;
        if is_utf8 && encoding.is_none() {
            // A character may lie across two chunks.
            left.extend_from_slice(chunk);
            match std::str::from_utf8(&left) {
                Ok(_) => left.clear(),
                Err(error) if error.error_len().is_none() => {
                    left.drain(..error.valid_up_to());
                }
                Err(_) => (is_utf8, legacy) = (false, legacy_encoding(&left)),
            }
        }
        input.consume(length);
    }
    let plain = if is_utf8 && left.is_empty() { UTF_8 } else { legacy };
    let (has_mark, digest) = (encoding == Some(UTF_8), format!("{:032x}", hash.digest128()));
    Ok(Contents { bytes, encoding: encoding.unwrap_or(plain), has_mark, digest })
}

/// A few accents and degree signs are too little for statistics. Whole words outside of ASCII show another script.
fn legacy_encoding(text: &[u8]) -> &'static Encoding {
    if !text.split(u8::is_ascii).any(|run| run.len() >= 4 && str::from_utf8(run).is_err()) {
        return WINDOWS_1252;
    }
    let mut detector = chardetng::EncodingDetector::new();
    let start = Encoding::ascii_valid_up_to(text);
    detector.feed(&text[start..text.len().min(start + DETECTION_BYTES)], false);
    detector.guess(None, false)
}

/// By its mark, or by the zeros that UTF-16 has between letters.
fn marked(start: &[u8]) -> Option<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(start) {
        return Some(encoding);
    }
    let start = &start[..start.len().min(64) & !1];
    let zeros = |odd: usize| start.iter().skip(odd).step_by(2).filter(|byte| **byte == 0).count();
    let (first, second, pairs) = (zeros(0), zeros(1), start.len() / 2);
    match pairs >= 4 {
        true if first == 0 && second * 4 > pairs * 3 => Some(UTF_16LE),
        true if second == 0 && first * 4 > pairs * 3 => Some(UTF_16BE),
        _ => None,
    }
}

/// The file as UTF-8, without a mark.
///
/// # Errors
/// Of opening it.
pub fn text(path: &Path, encoding: &'static Encoding) -> anyhow::Result<Box<dyn BufRead + Send>> {
    let input = unpacked(path)?;
    let decoder = DecodeReaderBytesBuilder::new().encoding(Some(encoding)).bom_override(true).build(input);
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, decoder)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let wanted = "time,ort\n2026-03-01,K\u{fc}che \u{20ac}\n";
        let dir = tempfile::tempdir().unwrap();
        let utf16 = |little: bool| {
            let bytes = |unit: u16| if little { unit.to_le_bytes() } else { unit.to_be_bytes() };
            wanted.encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(wanted.as_bytes()).unwrap();
        let forms = [
            wanted.as_bytes().to_vec(),
            [&[0xef, 0xbb, 0xbf], wanted.as_bytes()].concat(),
            [&[0xff, 0xfe][..], &utf16(true)].concat(),
            [&[0xfe, 0xff][..], &utf16(false)].concat(),
            utf16(true),
            b"time,ort\n2026-03-01,K\xfcche \x80\n".to_vec(),
            packed.finish().unwrap(),
            zstd::encode_all(wanted.as_bytes(), 1).unwrap(),
        ];
        for (number, form) in forms.iter().enumerate() {
            let path = dir.path().join(format!("{number}.csv"));
            std::fs::write(&path, form).unwrap();
            let contents = looked_over(&path).unwrap();
            let mut found = String::new();
            text(&path, contents.encoding).unwrap().read_to_string(&mut found).unwrap();
            assert_eq!(found, wanted, "form {number}");
        }
    }
}
