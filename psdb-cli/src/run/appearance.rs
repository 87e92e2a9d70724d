//! `set`: how answers are shown from now on.

use super::{Done, Runner};
use crate::command::Setting;
use crate::failure::Failure;
use crate::output::Json;

impl Runner {
    pub(super) fn set(&mut self, setting: Option<Setting>) -> Done {
        match setting {
            None => {}
            Some(Setting::Output(format)) => self.output.set_format(format),
            Some(Setting::Rows(rows)) => self.output.screen_rows = rows,
            Some(Setting::SkipErrors(on)) => self.skips_errors = on,
            Some(Setting::Pager(on)) => match self.output.screen() {
                Some(screen) if !on || screen.has_pager() => screen.uses_pager = on,
                Some(_) => {
                    let message = "no pager is installed; PSDB_PAGER can name one";
                    return Err(Failure::usage(message));
                }
                None if on => {
                    return Err(Failure::usage("a pager needs a terminal"));
                }
                None => {}
            },
        }

        let format = self.output.format().name();
        let rows = self.output.screen_rows;
        let uses_pager = self.output.screen().is_some_and(|screen| screen.uses_pager);
        let pager = if uses_pager { "on" } else { "off" };
        let fields = vec![
            ("output", Json::text(format)),
            ("pager", Json::Bool(uses_pager)),
            ("rows", (rows as u64).into()),
            ("skip_errors", Json::Bool(self.skips_errors)),
        ];
        let skips = if self.skips_errors { "on" } else { "off" };
        let text = format!("output {format}, pager {pager}, rows {rows}, skip_errors {skips}");
        self.output.answer("set", &text, fields)
    }
}
