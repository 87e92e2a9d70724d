//! Checks the zip archive of a workbook before calamine reads it.
//!
//! calamine keeps all shared strings and styles in memory, has no limits, and stops before the
//! checksum of a part. So each part is decompressed once, and what calamine would keep is added up.
//!
//! Invariant: a workbook that passes is undamaged, and can be read in about that much memory.

use std::cell::Cell;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::rc::Rc;

use quick_xml::events::Event;
use zip::ZipArchive;

use super::{damaged, refusal};

/// The longest XML of a cell, a shared string, or a tag.
const MAX_ITEM_BYTES: u64 = 16 << 20;
/// The longest list of parts.
const MAX_LIST_BYTES: u64 = 8 << 20;
/// The most memory for the names of tags that are open.
const MAX_OPEN_BYTES: usize = 1 << 20;
/// A workbook may decompress to this many times its size, or to [`SMALL_BYTES`].
const MAX_RATIO: u64 = 200;
const SMALL_BYTES: u64 = 256 << 20;

/// Reads the list of parts. It is that of a workbook, and the sizes that it states are plausible.
pub(super) fn open<F: Read + Seek>(mut file: F) -> io::Result<ZipArchive<Limited<F>>> {
    let size = file.seek(SeekFrom::End(0))?;
    let left = Rc::new(Cell::new(MAX_LIST_BYTES));
    let zip = ZipArchive::new(Limited { file, left: left.clone() }).map_err(|error| {
        refusal(format!("it is a workbook or a zip archive that is cut off or damaged ({error})"))
    })?;
    left.set(u64::MAX);

    let has = |name| zip.index_for_name(name).is_some();
    if has("xl/workbook.bin") {
        return Err(unsupported_format(
            "it is a binary workbook (xlsb); save it as .xlsx and import that",
        ));
    }
    if has("word/document.xml") || has("ppt/presentation.xml") {
        return Err(unsupported_format(
            "it is a file of Word or PowerPoint; copy its table into a workbook",
        ));
    }
    if !has("[Content_Types].xml") && !has("xl/workbook.xml") {
        return Err(unsupported_format("it is a zip archive; unpack it and import the files"));
    }

    let mut room = SMALL_BYTES.max(size.saturating_mul(MAX_RATIO));
    for index in 0..zip.len() {
        let stated = zip.by_index_data(index).map_err(damaged)?.size();
        room = room.checked_sub(stated).ok_or_else(|| {
            too_much(&format!("it unpacks to more than {MAX_RATIO} times its size"))
        })?;
    }
    Ok(zip)
}

/// Checks a workbook, for which calamine may keep `max_held` bytes. Returns how many it will keep.
pub(super) fn check(file: impl Read + Seek, max_held: u64) -> io::Result<u64> {
    let mut zip = open(file)?;
    let mut held = Held { max: max_held, ..Held::default() };
    for index in 0..zip.len() {
        let part = zip.by_index(index).map_err(damaged)?;
        let stated = part.size();
        let mut part = part.take(stated + 1);
        held.add(&mut part)?;
        io::copy(&mut part, &mut io::sink()).map_err(damaged)?;
        if part.limit() == 0 {
            return Err(damaged("a part is longer than it says"));
        }
    }
    Ok(held.total_bytes())
}

/// What calamine would keep in memory.
#[derive(Default)]
struct Held {
    max: u64,
    bytes: u64,
    /// The number of styles and sheets. Each has copies of a font, a format or a path.
    copies: u64,
    /// The longest tag with one of these.
    longest: u64,
}

impl Held {
    fn total_bytes(&self) -> u64 {
        self.bytes + self.copies * 2 * self.longest
    }

    /// Adds a part. It is read as far as it is XML, because calamine reads no further.
    fn add(&mut self, part: impl Read) -> io::Result<()> {
        let mut xml = quick_xml::Reader::from_reader(BufReader::new(part).take(MAX_ITEM_BYTES));
        xml.config_mut().expand_empty_elements = true;
        let mut buffer = Vec::new();
        let (mut open, mut open_bytes) = (Vec::new(), 0);
        // The depth of the item that is being read, and whether it is kept.
        let mut item: Option<(usize, bool)> = None;
        loop {
            // Drawings may have HTML. In an item, a wrong tag could hide its end.
            xml.config_mut().check_end_names = item.is_some();
            if item.is_none() {
                xml.get_mut().set_limit(MAX_ITEM_BYTES);
            }
            buffer.clear();
            let event = xml.read_event_into(&mut buffer);
            let length = MAX_ITEM_BYTES - xml.get_ref().limit();
            if length == MAX_ITEM_BYTES {
                return Err(too_much(&format!("a cell has more than {} MiB", length >> 20)));
            }

            match event {
                Ok(Event::Start(tag)) => {
                    let name = tag.local_name();
                    let name: &str = name.as_ref();
                    if item.is_none() && matches!(name, "c" | "si" | "definedName") {
                        item = Some((open.len(), name != "c"));
                    }
                    self.add_tag(name, &tag)?;
                    open.push(tag.name().as_ref().len() + 16);
                    open_bytes += open[open.len() - 1];
                    if open_bytes > MAX_OPEN_BYTES {
                        return Err(damaged("its XML is nested too deeply"));
                    }
                }
                Ok(Event::End(_)) => {
                    open_bytes -= open.pop().unwrap_or(0);
                    if let Some((_, true)) = item.take_if(|(depth, _)| *depth == open.len()) {
                        self.bytes += length + 64;
                    }
                }
                Err(quick_xml::Error::Io(error)) => return Err(damaged(error)),
                Err(error) if item.is_some() => return Err(damaged(error)),
                Ok(Event::Eof) | Err(_) => return Ok(()),
                Ok(_) => {}
            }

            if self.total_bytes() > self.max {
                let limit = self.max >> 20;
                return Err(too_much(&format!(
                    "its strings and styles need more than {limit} MiB"
                )));
            }
        }
    }

    fn add_tag(&mut self, name: &str, tag: &str) -> io::Result<()> {
        let length = tag.len() as u64;
        match name {
            "mergeCell" => self.bytes += 64,
            "font" | "fill" | "border" => self.bytes += 512,
            "xf" | "sheet" => {
                self.bytes += 512 + 2 * length;
                self.copies += 1;
            }
            // calamine counts the brackets of a format in one byte.
            "numFmt" if tag.matches('[').count() > 255 => {
                return Err(damaged("a format of numbers is too long"));
            }
            "name" | "family" | "numFmt" | "Relationship" => {
                self.bytes += 128 + length;
                self.longest = self.longest.max(length);
            }
            _ => {}
        }
        Ok(())
    }
}

pub(super) fn too_much(reason: &str) -> io::Error {
    refusal(format!("{reason}; save the sheet as 'CSV UTF-8' and import that"))
}

/// A file with a limit on the bytes that are read from it.
pub(super) struct Limited<F> {
    file: F,
    left: Rc<Cell<u64>>,
}

impl<F: Read> Read for Limited<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        let left = self.left.get().checked_sub(read as u64);
        self.left.set(left.ok_or_else(|| io::Error::other("no list of parts was found"))?);
        Ok(read)
    }
}

impl<F: Seek> Seek for Limited<F> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

/// The error of a zip archive that is no such workbook, as for all formats that are not read.
fn unsupported_format(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
