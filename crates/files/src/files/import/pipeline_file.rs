//! Files as the source of a pipeline: they are read as an import reads them, and nothing is stored.

use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::stream::{once, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};

use super::report::ImportTally;
use super::{ImportEvent, ImportOptions, ImportSource, Reader};
use crate::client::ResultStream;
use crate::files::document::ImportedDocument;
use crate::files::room::ImportRoom;
use crate::files::source::Remarks;
use crate::files::{FileError, FileFormat};
use crate::internal::client::DocumentFile;
use crate::internal::codec::EncodedDocument;
use crate::internal::codec::document::Builder;
use crate::{Error, Result};

/// How many bytes of a pipe decide whether it has CSV.
const PEEKED_BYTES: u64 = 64;
/// How gzip, zstd, zip, an archive of MongoDB and Parquet begin.
const MAGIC: [&[u8]; 5] =
    [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"PK\x03", b"\x6d\xe2\x99\x81", b"PAR1"];

/// One or more files, or standard input, which a pipeline reads in place of a database.
#[derive(Debug)]
pub struct PipelineFile {
    /// What the pipeline calls it.
    name: String,
    /// `None` for standard input.
    paths: Option<Vec<PathBuf>>,
    options: ImportOptions,
    was_read: AtomicBool,
    notes: Remarks,
}

/// One pass through the documents.
struct Pass {
    name: String,
    reader: Reader,
    tally: ImportTally<'static>,
}

impl PipelineFile {
    /// These files, or without `paths` standard input.
    pub fn new(name: &str, paths: Option<Vec<PathBuf>>, options: ImportOptions) -> PipelineFile {
        let (name, was_read, notes) = (name.to_owned(), AtomicBool::new(false), Remarks::default());
        PipelineFile { name, paths, options, was_read, notes }
    }
}

impl DocumentFile for PipelineFile {
    fn read(&self) -> ResultStream<Vec<EncodedDocument>> {
        let was_read = self.was_read.swap(true, Ordering::Relaxed);
        // A second pass would have the same notes.
        let notes = if was_read { Remarks::default() } else { self.notes.clone() };
        let (name, paths, options) = (self.name.clone(), self.paths.clone(), self.options.clone());

        let begin = async move {
            let mut tally = ImportTally::new(Box::new(move |event| {
                if let ImportEvent::Note { text, .. } = event {
                    notes.add(text);
                }
            }));
            let opened = async {
                let source = tokio::task::spawn_blocking(move || {
                    source(paths.as_deref(), options, was_read)
                });
                let (source, options) =
                    source.await.map_err(io::Error::other).flatten().map_err(FileError::Open)?;
                source.open(&options, &mut tally).await
            };
            let (input, options) = opened.await.map_err(|error| failed(&name, &tally, &error))?;
            let reader = Reader::start(input, options, ImportRoom::default(), &mut tally);
            Ok::<_, Error>(try_unfold(Pass { name, reader, tally }, Pass::next))
        };
        once(begin).try_flatten().boxed()
    }

    fn take_notes(&self) -> Vec<String> {
        let has_several = self.paths.as_ref().is_some_and(|paths| paths.len() > 1);
        let named = |note| if has_several { note } else { format!("{}: {note}", self.name) };
        self.notes.take().into_iter().map(named).collect()
    }
}

impl Pass {
    async fn next(mut self) -> Result<Option<(Vec<EncodedDocument>, Pass)>> {
        let Pass { name, reader, tally } = &mut self;
        let batch = reader.next(tally).await.map_err(|error| failed(name, tally, &error))?;
        let Some(batch) = batch else { return Ok(None) };
        if batch.collections.len() > 1 {
            let reason =
                format!("{name}: it has several collections; name one of them, or import it");
            return Err(Error::InvalidRequest { reason });
        }
        if let Some(refused) = batch.refused.into_iter().next() {
            tally.fatal_file = Some(refused.file);
            let error = FileError::Document { line: refused.line, error: refused.error };
            return Err(failed(name, tally, &error));
        }

        let mut builder = Builder::default();
        let documents = batch.documents.into_iter().map(|it| with_id(it, &mut builder)).collect();
        Ok(Some((documents, self)))
    }
}

/// The source of an import, and its options. No name says what a pipe has, so its first bytes do.
/// This blocks.
fn source(
    paths: Option<&[PathBuf]>,
    mut options: ImportOptions,
    was_read: bool,
) -> io::Result<(ImportSource, ImportOptions)> {
    let is_pipe = |path: &PathBuf| path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir());
    if was_read && paths.is_none_or(|paths| paths.iter().any(is_pipe)) {
        return Err(io::Error::other("a pipe can be read only once; save it in a file first"));
    }
    let mut pipe: Box<dyn Read + Send> = match paths {
        None => Box::new(io::stdin()),
        Some([only]) if is_pipe(only) && only.extension().is_none() => {
            Box::new(std::fs::File::open(only)?)
        }
        Some([only]) => return Ok((ImportSource::Path(only.clone()), options)),
        Some(several) => return Ok((ImportSource::Paths(several.to_vec()), options)),
    };

    let mut first = Vec::new();
    pipe.by_ref().take(PEEKED_BYTES).read_to_end(&mut first)?;
    // Byte order marks are not ASCII, and UTF-16 has zeros.
    let is_json = matches!(first.iter().find(|it| it.is_ascii_graphic()), None | Some(b'{' | b'['));
    if !is_json && !MAGIC.iter().any(|magic| first.starts_with(magic)) {
        options.format.get_or_insert(FileFormat::Csv);
    }
    Ok((ImportSource::Reader(Box::new(Cursor::new(first).chain(pipe))), options))
}

/// A document with its id, if it has one, as its first field.
fn with_id((id, body): ImportedDocument, builder: &mut Builder) -> EncodedDocument {
    let Some(id) = id else { return body };
    builder.restart();
    builder.name("_id");
    builder.string(id.as_str());
    builder.copy_fields(body.root(), 0..body.root().len());
    // A body that has kept its metadata has its id already.
    builder.root().map_or_else(|_| body.clone(), EncodedDocument::copy_of)
}

/// The error of a pipeline, which names the file.
fn failed(name: &str, tally: &ImportTally<'_>, error: &FileError) -> Error {
    let file = tally.fatal_file.and_then(|position| tally.file(position));
    let name = file.map_or(name.to_owned(), |file| file.display().to_string());
    Error::InvalidRequest { reason: format!("{name}: {error}") }
}
