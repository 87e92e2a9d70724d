//! `create`, `use`, `list`, `delete` and `clear`.

use psdb::client::CreateDatabase;
use psdb::internal::types::validate_database_name;

use super::{Done, Runner};
use crate::output::Json;
use crate::output::simple::counted;

impl Runner {
    pub(super) async fn create(
        &mut self,
        name: &str,
        indexes: &[Vec<String>],
        shards: Option<u32>,
        deny_full_scan: bool,
    ) -> Done {
        validate_database_name(name)?;
        let mut request = self.client().create_database(name);
        request = indexes.iter().fold(request, CreateDatabase::index_on);
        request = shards.into_iter().fold(request, CreateDatabase::shards);
        if deny_full_scan { request.deny_full_scan() } else { request }.await?;
        self.database_answer("create", name, &format!("Database '{name}' created"))
    }

    pub(super) async fn use_database(&mut self, name: String) -> Done {
        validate_database_name(&name)?;
        self.client().get_database(&name).await?;
        self.database_answer("use", &name, &format!("Using database '{name}'"))?;
        self.database = Some(name);
        Ok(())
    }

    pub(super) async fn list(&mut self) -> Done {
        let databases = self.client().list_databases().await?;
        let names: Vec<&str> =
            databases.iter().map(|database| database.info.name.as_str()).collect();
        let text = names.join("\n");

        let objects = databases
            .iter()
            .map(|database| {
                let indexes = database
                    .info
                    .indexes
                    .iter()
                    .map(|index| Json::text(index.name.as_str()))
                    .collect();
                let mut fields = vec![
                    ("name", Json::text(&database.info.name)),
                    ("shards", (database.info.shards.len() as u64).into()),
                    ("documents", database.documents.into()),
                    ("bytes", database.bytes.into()),
                    ("indexes", Json::List(indexes)),
                ];
                // The field is left out when it is false, as for most databases.
                if database.info.deny_full_scan {
                    fields.push(("deny_full_scan", Json::Bool(true)));
                }
                Json::Object(fields)
            })
            .collect();
        self.output.answer("list", &text, vec![("databases", Json::List(objects))])
    }

    pub(super) async fn delete(&mut self, name: &str) -> Done {
        validate_database_name(name)?;
        self.client().delete_database(name).await?;
        if self.database.as_deref() == Some(name) {
            self.database = None;
        }
        let text = format!("Database '{name}' deleted");

        // The database is deleted, so a failure of this question is not one of the command.
        let rights = self.client().rights_on(name).await.unwrap_or_default();
        if rights.is_empty() {
            return self.database_answer("delete", name, &text);
        }
        let named: Vec<_> =
            rights.iter().map(|(user, right)| format!("{right} of {user}")).collect();
        let text = format!(
            "{text}; permissions on its name remain, and apply to a new database of this name: {}",
            named.join(", ")
        );
        let objects = rights.iter().map(|(user, right)| {
            Json::Object(vec![("user", Json::text(user)), ("right", Json::text(right.to_string()))])
        });
        let fields = vec![
            ("database", Json::text(name)),
            ("remaining_rights", Json::List(objects.collect())),
        ];
        self.output.answer("delete", &text, fields)
    }

    pub(super) async fn clear(&mut self) -> Done {
        let name = self.current()?;
        let deleted = self.client().clear_database(&name).await?;
        let text = format!("Database '{name}' cleared: {}", counted(deleted, "documents"));
        self.output.answer("clear", &text, vec![("deleted", deleted.into())])
    }

    fn database_answer(&mut self, command: &'static str, name: &str, text: &str) -> Done {
        self.output.answer(command, text, vec![("database", Json::text(name))])
    }
}
