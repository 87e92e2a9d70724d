//! `update_many` and `delete_many`.
//!
//! **See also:** [`confirm`](crate::shell::confirm), which asks before `delete_many` deletes all
//! documents.

use super::queries::skipped_fields;
use super::{Done, Runner, lambda_failure};
use crate::command::Lambda;

impl Runner {
    pub(super) async fn update_many(&mut self, filter: &Lambda, patch: &str) -> Done {
        let database = self.current()?;
        let result = self.documents().update_many(&database, &filter.text, patch).await;
        let result = result.map_err(|error| lambda_failure(error, &[filter]))?;

        let text = format!("Updated {} of {} matching documents", result.changed, result.matched);
        let mut fields =
            vec![("matched", result.matched.into()), ("modified", result.changed.into())];
        fields.extend(skipped_fields(&result.skipped));
        self.output.answer("update_many", &text, fields)?;
        self.note_operators(patch);
        self.note_skipped(&result.skipped);
        Ok(())
    }

    pub(super) async fn delete_many(&mut self, filter: &Lambda) -> Done {
        let database = self.current()?;
        let result = self.documents().delete_many(&database, &filter.text).await;
        let result = result.map_err(|error| lambda_failure(error, &[filter]))?;

        let text = format!("Deleted {} of {} matching documents", result.changed, result.matched);
        let mut fields =
            vec![("matched", result.matched.into()), ("deleted", result.changed.into())];
        fields.extend(skipped_fields(&result.skipped));
        self.output.answer("delete_many", &text, fields)?;
        self.note_skipped(&result.skipped);
        Ok(())
    }
}
