//! A file that a command writes. It appears under its name only when it is complete.

use anyhow::Context;
use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tempfile::TempPath;

pub struct OutputFile {
    writer: BufWriter<File>,
    path: PathBuf,
    /// `None` for a device or a pipe, which is written in place.
    temporary: Option<TempPath>,
}

impl OutputFile {
    pub fn create(path: &Path) -> anyhow::Result<OutputFile> {
        // The target of a link is replaced, unless the link stands for an open file, as /dev/stdout does.
        let is_open = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"].iter().any(|name| path.starts_with(name));
        let target = path.canonicalize().ok().filter(|_| !is_open);
        let path = target.as_deref().unwrap_or(path);
        let created = match path.symlink_metadata() {
            Ok(found) if !found.is_file() => File::create(path).map(|file| (file, None)),
            found => tempfile::Builder::new()
                .permissions(found.map_or(Permissions::from_mode(0o666), |found| found.permissions()))
                .tempfile_in(path.parent().unwrap_or(Path::new(".")))
                .map(|file| file.into_parts())
                .map(|(file, name)| (file, Some(name))),
        };
        let (file, temporary) = created.with_context(|| failure(path))?;
        Ok(OutputFile { writer: BufWriter::new(file), path: path.to_owned(), temporary })
    }

    pub fn finish(self) -> anyhow::Result<()> {
        let OutputFile { mut writer, path, temporary } = self;
        writer.flush().with_context(|| failure(&path))?;
        let Some(temporary) = temporary else { return Ok(()) };
        writer.get_ref().sync_all().with_context(|| failure(&path))?;
        temporary.persist(&path).with_context(|| failure(&path))
    }
}

impl Write for OutputFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer
            .write(bytes)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", failure(&self.path))))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

fn failure(path: &Path) -> String {
    format!("cannot write {}", path.display())
}
