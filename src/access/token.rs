//! Makes tokens for programs: `psdb_` and 256 random bits.

use psdb_core::internal::protocol::{Hidden, TokenHash};
use psdb_core::{Error, Outcome, Result};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

/// A token, and what the masters keep of it.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// The token. Only its user has it.
    pub text: Hidden<String>,
    /// Its hash, for [`psdb_core::client::AccessChange::CreateToken`].
    pub hash: Hidden<TokenHash>,
}

impl NewToken {
    /// A new random token.
    ///
    /// # Errors
    ///
    /// [`Error::Internal`] when the system has no random numbers.
    pub fn random() -> Result<NewToken> {
        let mut secret = [0_u8; 32];
        SystemRandom::new().fill(&mut secret).map_err(|_| Error::Internal {
            reason: "the system has no random numbers".into(),
            outcome: Outcome::NotApplied,
        })?;
        let text = format!("psdb_{}", hex::encode(secret));
        let hash = Hidden(hash_of_token(&text));
        Ok(NewToken { text: Hidden(text), hash })
    }
}

/// The hash of a token.
pub fn hash_of_token(text: &str) -> TokenHash {
    let hash = digest(&SHA256, text.as_bytes());
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}
