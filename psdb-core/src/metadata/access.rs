//! Changes of users, permissions and tokens.
//!
//! Invariants:
//! 1. While users are required, at least one of them has the role `cluster`. So an administrator
//!    cannot lock out all of them by mistake.
//! 2. `since` of a user is a version that no earlier user of the name had. So a login or a token of
//!    a deleted user is not valid for a new one of the same name.
//! 3. The first user makes users required in the same step, unless they were made optional before.
//!    So no cluster looks protected and serves everyone, unless that was chosen.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use super::{Metadata, Response, invalid};
use crate::protocol::{
    AccessChange, AccessRules, Hidden, Right, Role, SavedToken, SavedUser, SavedUsers, TokenRecord,
    UserRecord,
};
use crate::sorted::SortedSet;
use crate::types::{Error, Feature, Limits, Result, Timestamp};

/// The permission to change users.
const CLUSTER: Right = Right { role: Role::Cluster, database: None };

impl Metadata {
    /// Who may do what.
    pub fn access(&self) -> &Arc<AccessRules> {
        &self.access
    }

    /// Changes the rules. `key` becomes the secret for logins, if there is none yet.
    pub(super) fn change_access(
        &mut self,
        time: Timestamp,
        change: AccessChange,
        key: Hidden<[u8; 32]>,
    ) -> Result<Response> {
        let mut rules = (*self.access).clone();
        if rules.version == 0 {
            rules.login_key = key;
        }
        rules.version += 1;
        rules.tokens.retain(|_, token| token.expires_at > time);

        let token_for = match &change {
            AccessChange::CreateToken { user, .. } => Some(user.clone()),
            _ => None,
        };
        let mut are_users_optional = self.are_users_optional;
        if Feature::FirstUser.exists_at(self.level) {
            match &change {
                AccessChange::Require(is_required) => are_users_optional = !is_required,
                AccessChange::CreateUser { name, rights, .. }
                    if rules.users.is_empty() && !are_users_optional =>
                {
                    if !rights.contains(&CLUSTER) {
                        return Err(first_user_is_no_administrator(name));
                    }
                    rules.is_required = true;
                }
                _ => {}
            }
        }
        apply(&mut rules, time, change)?;
        self.check_tokens(&rules, token_for.as_deref())?;

        // A port outside loopback needs users, also while the cluster does not.
        let keeps_one = Feature::FirstUser.exists_at(self.level)
            && self.access.users.values().any(may_administer);
        if (rules.is_required || keeps_one) && !rules.users.values().any(may_administer) {
            return Err(invalid(
                "no user would have the role 'cluster', so nobody could change users any more",
            ));
        }
        self.access = Arc::new(rules);
        self.are_users_optional = are_users_optional;
        Ok(Response::Done)
    }

    /// Checks the number of tokens after a change, which may have made one for `token_for`. A user
    /// keeps the tokens that it got under the earlier limit, also in a restore.
    fn check_tokens(&self, rules: &AccessRules, token_for: Option<&str>) -> Result<()> {
        let has_user_limit = Feature::UserTokens.exists_at(self.level);
        if let Some(user) = token_for.filter(|_| has_user_limit)
            && rules.tokens.values().filter(|token| token.user == user).count()
                > Limits::USER_TOKENS
        {
            let limit = Limits::USER_TOKENS;
            return Err(invalid(format!(
                "user '{user}' may have {limit} tokens; revoke one first"
            )));
        }

        // With a limit for each user, only a restore can reach this one.
        let of_users = if has_user_limit { Limits::USERS * Limits::USER_TOKENS } else { 0 };
        let limit = Limits::TOKENS + of_users;
        match (rules.tokens.len(), token_for) {
            (count, _) if count <= limit => Ok(()),
            (_, Some(_)) => Err(invalid(format!("there are {limit} tokens, the limit"))),
            (count, None) => Err(too_many_restored(count, limit, "tokens")),
        }
    }
}

fn may_administer(user: &UserRecord) -> bool {
    user.rights.contains(&CLUSTER)
}

fn first_user_is_no_administrator(name: &str) -> Error {
    invalid(format!(
        "'{name}' would be the first user, and requests without a user are refused from then on, \
         so it needs the permission 'cluster': 'user create admin admin cluster'. To secure a \
         running cluster step by step, give 'user require off' first, and 'user require on' when \
         all clients have a user"
    ))
}

fn apply(rules: &mut AccessRules, time: Timestamp, change: AccessChange) -> Result<()> {
    let since = rules.version;
    match change {
        AccessChange::CreateUser { name, password, rights } => {
            if rules.users.contains_key(&name) {
                return Err(Error::UserExists { name });
            }
            if rules.users.len() >= Limits::USERS {
                return Err(invalid(format!("there are {} users, the limit", Limits::USERS)));
            }
            rules.users.insert(name, UserRecord { password, rights, since });
        }
        AccessChange::SetPassword { name, password } => {
            let user = user(rules, &name)?;
            user.password = password;
            user.since = since;
        }
        AccessChange::Grant { name, right } => {
            user(rules, &name)?.rights.insert(right);
        }
        AccessChange::Revoke { name, right } => {
            if !user(rules, &name)?.rights.remove(&right) {
                return Err(invalid(format!(
                    "user '{name}' does not have the permission '{right}'"
                )));
            }
        }
        AccessChange::DeleteUser { name } => {
            user(rules, &name)?;
            rules.users.remove(&name);
            rules.tokens.retain(|_, token| token.user != name);
        }
        AccessChange::Require(required) => rules.is_required = required,
        AccessChange::CreateToken { user: owner, name, hash, lifetime } => {
            user(rules, &owner)?;
            if rules.tokens.values().any(|token| token.user == owner && token.name == name) {
                return Err(invalid(format!("user '{owner}' has a token '{name}' already")));
            }
            let lifetime = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
            let expires_at = Timestamp(time.0.saturating_add(lifetime));
            rules.tokens.insert(hash.0, TokenRecord { name, user: owner, expires_at });
        }
        AccessChange::RevokeToken { user: owner, name } => {
            let before = rules.tokens.len();
            rules.tokens.retain(|_, token| token.user != owner || token.name != name);
            if rules.tokens.len() == before {
                return Err(Error::UserNotFound { kind: "token".into(), name });
            }
        }
        AccessChange::Restore(saved) => restore(rules, time, saved)?,
    }
    Ok(())
}

/// Adds the users of a backup that are missing. Tokens of users that exist are left out, since they
/// may have been revoked after the backup.
fn restore(rules: &mut AccessRules, time: Timestamp, saved: SavedUsers) -> Result<()> {
    let since = rules.version;
    let mut added = SortedSet::new();
    for SavedUser { name, password, rights } in saved.users {
        if let Entry::Vacant(place) = rules.users.entry(name.clone()) {
            place.insert(UserRecord { password, rights, since });
            added.insert(name);
        }
    }
    for SavedToken { name, user, hash, expires_at } in saved.tokens {
        if expires_at > time && added.contains(&user) {
            rules.tokens.insert(hash.0, TokenRecord { name, user, expires_at });
        }
    }

    if rules.users.len() > Limits::USERS {
        return Err(too_many_restored(rules.users.len(), Limits::USERS, "users"));
    }
    Ok(())
}

fn too_many_restored(count: usize, limit: usize, things: &str) -> Error {
    invalid(format!(
        "with those of the backup there would be {count} {things}; the limit is {limit}"
    ))
}

fn user<'a>(rules: &'a mut AccessRules, name: &str) -> Result<&'a mut UserRecord> {
    let missing = || Error::UserNotFound { kind: "user".into(), name: name.to_owned() };
    rules.users.get_mut(name).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    //! Proves that no change locks out all administrators, that deleted users have no tokens, that
    //! each user has its own limit of them, that a snapshot keeps the rules, that a restore
    //! changes no user, and that the first user makes users required.

    use std::collections::BTreeSet;
    use std::time::Duration;

    use crate::metadata::{Command, Metadata, Response};
    use crate::protocol::{
        AccessChange, Hidden, Right, Role, SavedToken, SavedUser, SavedUsers, TokenRecord,
    };
    use crate::raft::{Position, StateMachine as _};
    use crate::types::{LogIndex, Term, Timestamp};

    /// Applies a change at this time. Returns the code of a refusal.
    fn change(metadata: &mut Metadata, millis: u64, change: AccessChange) -> &'static str {
        let position = Position { term: Term(1), index: LogIndex(1), time: Timestamp(millis) };
        let command = Command::ChangeAccess { change, key: Hidden([millis as u8; 32]) };
        match Metadata::apply(metadata, position, command).expect("it is applied") {
            Response::Refused(error) => error.code().as_str(),
            _ => "OK",
        }
    }

    fn create(name: &str, right: &str) -> AccessChange {
        let rights = BTreeSet::from([Right::parse(right).expect("a right")]);
        AccessChange::CreateUser { name: name.into(), password: Hidden("h".into()), rights }
    }

    fn token(user: &str, number: u16) -> AccessChange {
        let hash = Hidden(std::array::from_fn(|at| number.to_le_bytes()[at % 2]));
        let lifetime = Duration::from_millis(100);
        AccessChange::CreateToken { user: user.into(), name: format!("t{number}"), hash, lifetime }
    }

    #[test]
    fn changes_and_their_refusals() {
        let metadata = &mut Metadata::default();
        let delete = |name: &str| AccessChange::DeleteUser { name: name.into() };
        let revoke = |name: &str| AccessChange::Revoke {
            name: name.into(),
            right: Right::parse("cluster").expect("a right"),
        };

        for (millis, made, expected) in [
            (1, create("eve", "read:films"), "OK"),
            (2, create("eve", "cluster"), "ALREADY_EXISTS"),
            (3, AccessChange::Require(true), "INVALID_ARGUMENT"),
            (4, create("ada", "cluster"), "OK"),
            (5, AccessChange::Require(true), "OK"),
            (6, revoke("ada"), "INVALID_ARGUMENT"),
            (7, delete("ada"), "INVALID_ARGUMENT"),
            (8, token("eve", 1), "OK"),
            (9, token("eve", 1), "INVALID_ARGUMENT"),
            (10, token("bob", 2), "NOT_FOUND"),
            (11, token("ada", 3), "OK"),
        ] {
            assert_eq!(change(metadata, millis, made.clone()), expected, "{made:?}");
        }

        let rules = metadata.access().clone();
        assert_eq!((rules.version, rules.tokens.len()), (5, 2), "a refusal changes nothing");
        assert_eq!(rules.login_key, Hidden([1; 32]), "the first key stays");
        let mut saved = Vec::new();
        metadata.save(&mut saved).expect("memory accepts it");
        let loaded = Metadata::load(&mut &saved[..]).expect("it is whole");
        assert_eq!(loaded.access(), &rules);

        // A new user of the same name has another `since`, and none of the tokens.
        let before = rules.users["eve"].since;
        assert_eq!(change(metadata, 12, delete("eve")), "OK");
        assert_eq!(change(metadata, 13, create("eve", "read")), "OK");
        let rules = metadata.access();
        assert!(rules.users["eve"].since > before && rules.tokens.len() == 1);

        // Tokens that have expired go with the next change.
        assert_eq!(change(metadata, 200, AccessChange::Require(false)), "OK");
        assert!(metadata.access().tokens.is_empty());
        assert_eq!(change(metadata, 201, delete("ada")), "OK");
    }

    fn at_level(level: u32) -> Metadata {
        let mut metadata = Metadata::default();
        metadata.raise(level, Timestamp(0));
        metadata
    }

    /// Old logs have first users that require nothing.
    #[test]
    fn the_first_user_makes_users_required_from_level_6_on() {
        for (level, right, result, users, is_required) in [
            (5, "read", "OK", 1, false),
            (5, "cluster", "OK", 1, false),
            (6, "read", "INVALID_ARGUMENT", 0, false),
            (6, "admin", "INVALID_ARGUMENT", 0, false),
            (6, "cluster", "OK", 1, true),
        ] {
            let metadata = &mut at_level(level);
            assert_eq!(change(metadata, 1, create("ada", right)), result, "{level} {right}");
            let rules = metadata.access();
            assert_eq!((rules.users.len(), rules.is_required), (users, is_required));
        }
    }

    #[test]
    fn users_that_were_made_optional_stay_so_also_in_a_snapshot() {
        for right in ["read", "cluster"] {
            let metadata = &mut at_level(6);
            assert_eq!(change(metadata, 1, AccessChange::Require(false)), "OK");
            let mut saved = Vec::new();
            metadata.save(&mut saved).expect("memory accepts it");
            let loaded = &mut Metadata::load(&mut &saved[..]).expect("it is whole");
            loaded.raise(6, Timestamp(0));

            assert_eq!(change(loaded, 2, create("ada", right)), "OK");
            assert!(!loaded.access().is_required, "{right}");
        }
    }

    #[test]
    fn a_stored_cluster_keeps_its_setting_while_it_has_users() {
        let metadata = &mut at_level(5);
        assert_eq!(change(metadata, 1, create("eve", "read")), "OK");
        metadata.raise(6, Timestamp(1));
        assert_eq!(change(metadata, 2, create("ada", "read")), "OK");
        assert!(!metadata.access().is_required);

        for name in ["eve", "ada"] {
            assert_eq!(change(metadata, 3, AccessChange::DeleteUser { name: name.into() }), "OK");
        }
        assert_eq!(change(metadata, 4, create("eve", "read")), "INVALID_ARGUMENT");
        assert_eq!(change(metadata, 5, create("ada", "cluster")), "OK");
        assert!(metadata.access().is_required);
    }

    #[test]
    fn the_last_administrator_stays_also_while_users_are_optional() {
        let metadata = &mut at_level(6);
        assert_eq!(change(metadata, 1, create("ada", "cluster")), "OK");
        assert_eq!(change(metadata, 2, AccessChange::Require(false)), "OK");
        let delete = || AccessChange::DeleteUser { name: "ada".into() };
        assert_eq!(change(metadata, 3, delete()), "INVALID_ARGUMENT");
        assert_eq!(change(metadata, 4, create("bob", "cluster")), "OK");
        assert_eq!(change(metadata, 5, delete()), "OK");
    }

    /// Below level 4 all users share one limit, as they do on replicas of release 0.1.1.
    #[test]
    fn a_user_cannot_use_up_the_tokens_of_others() {
        for (level, most, for_others) in [(3, 1_000, "INVALID_ARGUMENT"), (4, 100, "OK")] {
            let metadata = &mut Metadata::default();
            metadata.raise(level, Timestamp(0));
            assert_eq!(change(metadata, 1, create("eve", "read")), "OK");
            assert_eq!(change(metadata, 1, create("ada", "cluster")), "OK");

            let made = (0..2_000).take_while(|n| change(metadata, 1, token("eve", *n)) == "OK");
            assert_eq!(made.count(), most, "level {level}");
            assert_eq!(change(metadata, 1, token("ada", 2_000)), for_others, "level {level}");
        }
    }

    /// A restore adds users that are missing. Those that exist stay as they are, and their revoked
    /// tokens stay revoked.
    #[test]
    fn a_restore_changes_no_user_that_exists() {
        let metadata = &mut Metadata::default();
        assert_eq!(change(metadata, 1, create("eve", "read:films")), "OK");
        let eve = metadata.access().users["eve"].clone();

        let user = |name: &str| SavedUser {
            name: name.into(),
            password: Hidden("saved".into()),
            rights: BTreeSet::from([Right { role: Role::Cluster, database: None }]),
        };
        let token = |user: &str, number: u8, millis: u64| SavedToken {
            name: "t".into(),
            user: user.into(),
            hash: Hidden([number; 32]),
            expires_at: Timestamp(millis),
        };
        let saved = SavedUsers {
            is_required: true,
            users: vec![user("ada"), user("eve")],
            tokens: vec![token("ada", 1, 100), token("ada", 2, 2), token("eve", 3, 100)],
        };
        for millis in [2, 3] {
            assert_eq!(change(metadata, millis, AccessChange::Restore(saved.clone())), "OK");
            let rules = metadata.access();
            assert_eq!((&rules.users["eve"], rules.users.len()), (&eve, 2));
            assert_eq!(rules.users["ada"].password, Hidden("saved".into()));
            assert_eq!(rules.users["ada"].since, 2, "it was added once");
            let kept =
                TokenRecord { name: "t".into(), user: "ada".into(), expires_at: Timestamp(100) };
            assert_eq!(rules.tokens.iter().collect::<Vec<_>>(), [(&[1_u8; 32], &kept)]);
            assert!(!rules.is_required);
        }
    }
}
