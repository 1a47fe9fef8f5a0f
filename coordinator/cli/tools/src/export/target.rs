//! Where the bytes of an export go.

use crate::output_file::OutputFile;
use flate2::write::GzEncoder;
use std::io::{self, BufWriter, Stdout, Write};
use std::path::Path;

#[derive(Clone, Copy)]
pub enum Compression {
    Gzip,
    Zstd,
}

impl Compression {
    pub fn of(path: &Path) -> Option<Compression> {
        match path.extension()?.to_ascii_lowercase().to_str()? {
            "gz" => Some(Compression::Gzip),
            "zst" => Some(Compression::Zstd),
            _ => None,
        }
    }
}

pub enum Target {
    Stdout(BufWriter<Stdout>),
    Plain(OutputFile),
    /// This encoder is slow with writes as short as a row.
    Gzip(Box<BufWriter<GzEncoder<OutputFile>>>),
    Zstd(zstd::Encoder<'static, OutputFile>),
}

impl Target {
    pub fn stdout() -> Target {
        Target::Stdout(BufWriter::new(io::stdout()))
    }

    pub fn file(path: &Path, compression: Option<Compression>) -> anyhow::Result<Target> {
        let file = OutputFile::create(path)?;
        Ok(match compression {
            None => Target::Plain(file),
            Some(Compression::Gzip) => {
                Target::Gzip(Box::new(BufWriter::new(GzEncoder::new(file, flate2::Compression::default()))))
            }
            Some(Compression::Zstd) => {
                let mut encoder = zstd::Encoder::new(file, zstd::DEFAULT_COMPRESSION_LEVEL)?;
                encoder.include_checksum(true)?;
                Target::Zstd(encoder)
            }
        })
    }

    pub fn finish(self) -> anyhow::Result<()> {
        match self {
            Target::Stdout(mut out) => Ok(out.flush()?),
            Target::Plain(file) => file.finish(),
            Target::Gzip(buffer) => buffer.into_inner().map_err(io::Error::from)?.finish()?.finish(),
            Target::Zstd(encoder) => encoder.finish()?.finish(),
        }
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Target::Stdout(out) => out,
            Target::Plain(file) => file,
            Target::Gzip(buffer) => buffer,
            Target::Zstd(encoder) => encoder,
        }
    }
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().flush()
    }
}
