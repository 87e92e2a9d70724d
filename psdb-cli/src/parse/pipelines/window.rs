//! Parses the step `window`.
//!
//! ```text
//! window  partition shop  order day, _id  row_number  sum amount running as total
//!         partition       order           functions, each with its frame and its name
//! ```

use psdb::query::pipeline::{Frame, Window, WindowFunction};

use super::{AGGREGATES, Column, Operand, Parsed, Reader, default_name, number};

/// The functions besides the aggregates.
const FUNCTIONS: [&str; 8] =
    ["row_number", "rank", "dense_rank", "ntile", "lag", "lead", "first", "last"];

impl Reader<'_> {
    pub(super) fn window(&mut self) -> Parsed<Window> {
        let functions = [&FUNCTIONS[..], &AGGREGATES].concat();
        let mut window = Window::all();
        if self.words.take("partition")? {
            self.skip_by()?;
            let keys = self.listed(Reader::operand)?;
            window.partition = keys.into_iter().map(|key| key.lambda).collect();
        }
        if self.words.take("order")? {
            self.skip_by()?;
            window.order = self.order(&[])?;
        }

        let mut columns = Vec::new();
        let mut needs_more = true;
        loop {
            match self.words.one_of(&functions)? {
                Some(word) => {
                    let (value, field) = self.function(word)?;
                    let default = default_name(word, field);
                    columns.push(Column { value, given: self.given_name()?, default });
                }
                None if needs_more => {
                    return Err(self
                        .words
                        .unexpected("a function, such as rank or sum FIELD running"));
                }
                None => break,
            }
            needs_more = self.words.comma()?;
        }

        let given = columns.iter().filter_map(|it| it.given.clone());
        let mut taken = given.map(|name| (name, 1)).collect();
        window.functions = columns.into_iter().map(|it| it.named(&mut taken)).collect();
        Ok(window)
    }

    /// SQL has `by` here, so a field with this name needs quotes.
    fn skip_by(&mut self) -> Parsed<()> {
        let mut ahead = self.words.clone();
        if ahead.take("by")? {
            self.words = ahead;
        }
        Ok(())
    }

    /// The function that begins with `word`, and its field.
    fn function(&mut self, word: &str) -> Parsed<(WindowFunction, Option<String>)> {
        match word {
            "row_number" => return Ok((WindowFunction::RowNumber, None)),
            "rank" => return Ok((WindowFunction::Rank, None)),
            "dense_rank" => return Ok((WindowFunction::DenseRank, None)),
            "ntile" => return Ok((WindowFunction::Ntile(self.number(word)?), None)),
            _ if AGGREGATES.contains(&word) => {
                let (function, field) = self.aggregate(word)?;
                return Ok((WindowFunction::Aggregate(function, self.frame()?), field));
            }
            _ => {}
        }

        let Operand { lambda, field } = self.operand()?;
        let function = match word {
            "first" => WindowFunction::First(lambda, self.frame()?),
            "last" => WindowFunction::Last(lambda, self.frame()?),
            _ => {
                let rows = if self.words.take("by")? { self.number("by")? } else { 1 };
                let lag_or_lead =
                    if word == "lag" { WindowFunction::Lag } else { WindowFunction::Lead };
                lag_or_lead(lambda, rows)
            }
        };
        Ok((function, field))
    }

    /// `[running | preceding N|all] [following N|all] [with_ties]`. Without any it is all.
    fn frame(&mut self) -> Parsed<Frame> {
        let preceding =
            if self.words.take("running")? { Some(u64::MAX) } else { self.distance("preceding")? };
        let frame = match (preceding, self.distance("following")?) {
            (None, None) => return Ok(Frame::PARTITION),
            (preceding, following) => Frame::rows(preceding.unwrap_or(0), following.unwrap_or(0)),
        };
        Ok(if self.words.take("with_ties")? { frame.with_ties() } else { frame })
    }

    fn distance(&mut self, keyword: &'static str) -> Parsed<Option<u64>> {
        if !self.words.take(keyword)? {
            return Ok(None);
        }
        if self.words.take("all")? {
            return Ok(Some(u64::MAX));
        }
        number(keyword, self.words.text("a number or 'all'", &[])?).map(Some)
    }
}
