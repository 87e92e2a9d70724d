//! Writes that accept only the type of their database, so that the compiler refuses another one.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::database::Database;
use super::document::{FromDocument, Stored};
use super::route::receipt::Inserted;
use super::write::one::WriteOne;
use crate::types::{DocumentId, Result};

/// A type that documents are read and written as: any serde type, or [`Stored`] of one.
pub trait DocumentType: FromDocument + Serialize {
    /// The type of a document that is not stored yet.
    type New: Serialize;
}

impl<T: Serialize + DeserializeOwned> DocumentType for T {
    type New = T;
}

impl<T: Serialize + DeserializeOwned> DocumentType for Stored<T> {
    type New = T;
}

impl<T: DocumentType> Database<T> {
    /// Inserts a document of the type of this database.
    ///
    /// Prefer [`Database::insert_one`], unless the compiler has to check the type.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_one`], which accepts any type.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, Stored};
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Film {
    ///     year: u32,
    /// }
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let films = cluster.client().create_database("films").await?.typed::<Stored<Film>>();
    /// let id = films.insert(&Film { year: 1958 }).await?.id;
    /// films.extend(&[Film { year: 1950 }, Film { year: 1985 }]).await?;
    ///
    /// let mut film = films.get(&id).await?.expect("it exists");
    /// film.value.year = 1985;
    /// films.replace(&id, &film).await?;
    /// assert_eq!(films.count("lambda d: d['year'] == 1985").await?.count, 2);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Another type does not compile:
    ///
    /// ```compile_fail,E0308
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Film { year: u32 }
    /// async fn wrong(films: psdb_core::Database<Film>) {
    ///     let _ = films.insert(&serde_json::json!({"name": "Ada"})).await;
    /// }
    /// ```
    pub async fn insert(&self, document: &T::New) -> Result<Inserted> {
        self.insert_one(document).await
    }

    /// Inserts documents of the type of this database.
    ///
    /// Prefer [`Database::insert_all`], unless the compiler has to check the type.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_all`], which accepts any type.
    pub async fn extend(&self, documents: &[T::New]) -> Result<Vec<Inserted>> {
        self.insert_all(documents).await
    }

    /// As [`Database::replace_one`], with a document of the type of this database.
    ///
    /// Prefer [`Database::replace_one`], unless the compiler has to check the type.
    pub fn replace(&self, id: &DocumentId, document: &T) -> WriteOne<T> {
        self.replace_one(id, document)
    }
}
