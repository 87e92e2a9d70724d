//! Golden scripts that show, step by step, what recovery does with a log.
//!
//! The scripts are in `testscripts/`; `psdb_golden` describes how to write and update them.
//!
//! ```text
//! append STREAM INDEX TEXT    each of these five writes one batch and waits until it is durable
//! slot STREAM SLOT TEXT
//! purge STREAM THROUGH NOTE
//! truncate STREAM FROM
//! forget STREAM
//! segments                    shows the files: their names, the bytes in use, and their sizes
//! close                       closes the log with a seal
//! crash                       drops the log without a seal, and loses its end mark
//! cut BYTES                   cuts bytes off the end of the last batch
//! flip SEGMENT OFFSET         inverts a byte; a negative offset counts from the end
//! remove SEGMENT              removes a segment
//! open                        opens the log and shows what it holds
//! ```
//!
//! `x*250` as a TEXT means 250 times the letter x.

use std::fmt::Write as _;

use super::*;
use psdb_golden::run_scripts;

/// The log that a script works on.
struct Script {
    disk: SimDisk,
    wal: Option<Wal>,
    output: String,
}

impl Script {
    async fn run(commands: &[&str]) -> Vec<String> {
        let disk = SimDisk::new();
        let wal = Some(open(&disk, SMALL).await.unwrap().0);
        let mut script = Script { disk, wal, output: String::new() };
        let mut answers = Vec::new();
        for line in commands {
            script.command(line).await;
            answers.push(std::mem::take(&mut script.output));
        }
        answers
    }

    async fn command(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u64>().unwrap();

        match words[0] {
            "segments" => self.show_segments(),
            "open" => self.open().await,
            "close" => self.wal.take().unwrap().close().await.unwrap(),
            "crash" => {
                self.wal = None;
                EndMark::remove(&self.disk, dir()).unwrap();
            }
            "cut" => {
                let newest = self.segments().pop().unwrap();
                let used = used_bytes(&self.disk, newest);
                self.file(newest).set_len(used - number(1)).unwrap();
            }
            "flip" => self.flip(number(1), words[2].parse().unwrap()),
            "remove" => self.disk.remove(&dir().join(file_name(number(1)))).unwrap(),
            _ => {
                let text = &expanded(words.get(3).copied().unwrap_or_default());
                let stream = number(1);
                let record = match words[0] {
                    "append" => append(stream, number(2), text),
                    "slot" => slot(stream, number(2) as u8, text),
                    "purge" => purge(stream, number(2), text),
                    "truncate" => Record::Truncate { stream, from: number(2) },
                    "forget" => Record::Forget { stream },
                    unknown => panic!("unknown command {unknown}"),
                };

                let wal = self.wal.as_ref().unwrap();
                if let Err(error) = wal.write(vec![record]).await {
                    writeln!(self.output, "{line}: {error}").unwrap();
                }
                // Wait until the writer has removed segments, which it does before the next answer.
                wal.write(Vec::new()).await.unwrap();
            }
        }
    }

    fn segments(&self) -> Vec<u64> {
        let names = self.disk.list(dir()).unwrap();
        names.iter().filter_map(|name| number_of(name)).collect()
    }

    fn file(&self, segment: u64) -> std::sync::Arc<dyn crate::env::File> {
        self.disk.open(&dir().join(file_name(segment)), OpenMode::Write).unwrap()
    }

    fn flip(&self, segment: u64, offset: i64) {
        let file = self.file(segment);
        let used = used_bytes(&self.disk, segment);
        let at = if offset < 0 { used - offset.unsigned_abs() } else { offset as u64 };
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_at(&[!byte[0]], at).unwrap();
    }

    fn show_segments(&mut self) {
        for segment in self.segments() {
            let used = used_bytes(&self.disk, segment);
            let bytes = self.file(segment).len().unwrap();
            writeln!(self.output, "{} {used} of {bytes} bytes", file_name(segment)).unwrap();
        }
    }

    async fn open(&mut self) {
        let (wal, streams) = match open(&self.disk, SMALL).await {
            Ok(opened) => opened,
            Err(error) => return writeln!(self.output, "open: {error}").unwrap(),
        };
        let stats = wal.stats();
        let segments = stats.segments;
        let torn = stats.torn_bytes;
        writeln!(self.output, "open: segments={segments} torn_bytes={torn}").unwrap();

        for (stream, RecoveredStream { floor, entries, slots }) in streams {
            write!(self.output, "  stream {stream}:").unwrap();
            if let Some((index, note)) = floor {
                write!(self.output, " floor {index}={note:?}").unwrap();
            }
            for (index, payload) in entries {
                write!(self.output, " {index}={}", shortened(&payload)).unwrap();
            }
            for (slot, payload) in slots {
                write!(self.output, " slot {slot}={}", shortened(&payload)).unwrap();
            }
            self.output.push('\n');
        }
        self.wal = Some(wal);
    }
}

/// Replaces `x*250` by the letter 250 times.
fn expanded(text: &str) -> String {
    match text.split_once('*') {
        Some((letter, times)) => letter.repeat(times.parse().unwrap()),
        None => text.to_owned(),
    }
}

fn shortened(payload: &Bytes) -> String {
    match payload.len() {
        0..12 => format!("{payload:?}"),
        length => format!("{:?}...({length} bytes)", payload.slice(..4)),
    }
}

#[test]
fn golden_scripts() {
    run_scripts("storage/wal/testscripts", |commands| run(Script::run(commands)));
}
