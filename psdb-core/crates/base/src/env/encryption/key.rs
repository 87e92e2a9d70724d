//! The user's key, which encrypts the data keys of a directory.

use std::fmt;
use std::sync::{Arc, OnceLock};

use super::{Algorithms, KeyBytes, Keyring, Salt};

/// Reads a secret again from where it came.
type Reread = Box<dyn Fn() -> Option<Vec<u8>> + Send + Sync>;

/// The key of an encrypted directory or backup. `psdb::encryption` makes one from a passphrase or a
/// file.
///
/// It is cheap to clone, and `Debug` does not show it.
#[derive(Clone)]
pub struct EncryptionKey(Arc<Secret>);

struct Secret {
    algorithms: &'static dyn Algorithms,
    bytes: Vec<u8>,
    reread: Reread,
    /// The first derivation. Opening a directory needs it several times.
    stretched: OnceLock<(Salt, KeyBytes)>,
}

#[doc(hidden)]
impl EncryptionKey {
    /// A key of any length. `reread` returns what its file has now, if it has one.
    pub fn new(
        algorithms: &'static dyn Algorithms,
        bytes: Vec<u8>,
        reread: impl Fn() -> Option<Vec<u8>> + Send + Sync + 'static,
    ) -> EncryptionKey {
        let (reread, stretched) = (Box::new(reread), OnceLock::new());
        EncryptionKey(Arc::new(Secret { algorithms, bytes, reread, stretched }))
    }

    pub fn algorithms(&self) -> &'static dyn Algorithms {
        self.0.algorithms
    }

    /// Whether both have the same secret.
    pub fn is_same_as(&self, other: &EncryptionKey) -> bool {
        self.0.bytes == other.0.bytes
    }

    /// The key that has replaced this one in its file. This blocks.
    pub fn successor(&self) -> Option<EncryptionKey> {
        let bytes = (self.0.reread)().filter(|bytes| *bytes != self.0.bytes)?;
        Some(EncryptionKey::new(self.0.algorithms, bytes, || None))
    }

    /// A keyring whose only key is derived from this one. This blocks.
    pub fn keyring(&self, salt: &Salt) -> Keyring {
        let Secret { algorithms, bytes, stretched, .. } = &*self.0;
        let known = stretched.get().filter(|(known, _)| known == salt);
        let key = known.map_or_else(|| algorithms.stretch(bytes, salt), |(_, key)| *key);
        stretched.get_or_init(|| (*salt, key));
        Keyring::new(*algorithms, &[key])
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptionKey").finish_non_exhaustive()
    }
}
