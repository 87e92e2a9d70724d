//! Proves, for any commands at any times, that the locks behave like a plain list of claims in the
//! order of their arrival, that no token is used twice, and that every limit holds and is named in
//! its error.

use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;

use crate::metadata::lock_command::{LockAnswer, LockCommand};
use crate::metadata::locks::{ClaimState, Locks, PRESENCE_MILLIS};
use crate::protocol::{LockClaim, LockLease};
use crate::types::{ClientId, Code, Error, Limits, Timestamp};

fn claim() -> impl Strategy<Value = LockClaim> {
    (0..3_u64, 0..6_u64)
        .prop_map(|(client, sequence)| LockClaim { client: ClientId(client), sequence })
}

/// Any command about one of two locks. There are only a few claims and tokens, so the commands
/// often concern the same ones.
pub(crate) fn lock_command() -> impl Strategy<Value = LockCommand> {
    let name = || "[xy]";
    let ttl = 0..40_u64;
    prop_oneof![
        6 => (name(), claim(), ttl.clone(), 0..60_u64).prop_map(|(name, claim, ttl, wait)| {
            LockCommand::Acquire {
                name,
                claim,
                holder: format!("{}", claim.client),
                ttl_millis: ttl,
                wait_millis: wait,
            }
        }),
        1 => (name(), claim()).prop_map(|(name, claim)| LockCommand::KeepPlace { name, claim }),
        2 => (name(), 0..12_u64, ttl)
            .prop_map(|(name, token, ttl_millis)| LockCommand::Renew { name, token, ttl_millis }),
        2 => (name(), 0..12_u64).prop_map(|(name, token)| LockCommand::Release { name, token }),
        2 => Just(LockCommand::Expire),
    ]
}

/// The state of one claim in the model.
#[derive(Clone, Debug, PartialEq)]
enum ClaimModel {
    Waits { until: u64, keep_by: u64 },
    Holds { token: u64, expires: u64 },
    Over,
}

/// A simple model of the locks: all claims, in the order of their arrival.
#[derive(Default)]
struct Model {
    /// The lock's name, the claim, its ttl and its state.
    claims: Vec<(String, LockClaim, u64, ClaimModel)>,
    /// How many tokens were used.
    tokens: u64,
}

impl Model {
    fn end_overdue(&mut self, name: &str, now: u64) {
        for (at, _, _, stand) in &mut self.claims {
            let over = match stand {
                ClaimModel::Waits { until, keep_by } => *until.min(keep_by) <= now,
                ClaimModel::Holds { expires, .. } => *expires <= now,
                ClaimModel::Over => false,
            };
            if at == name && over {
                *stand = ClaimModel::Over;
            }
        }
        self.pass_on(name, now);
    }

    fn pass_on(&mut self, name: &str, now: u64) {
        if self.holder(name).is_some() {
            return;
        }
        let waits = |stand: &ClaimModel| matches!(stand, ClaimModel::Waits { .. });
        if let Some((_, _, ttl, stand)) =
            self.claims.iter_mut().find(|(at, _, _, stand)| at == name && waits(stand))
        {
            self.tokens += 1;
            *stand = ClaimModel::Holds { token: self.tokens, expires: now + (*ttl).max(1) };
        }
    }

    fn holder(&mut self, name: &str) -> Option<(u64, &mut ClaimModel)> {
        self.claims.iter_mut().find_map(|(at, _, _, stand)| match *stand {
            ClaimModel::Holds { token, .. } if at == name => Some((token, stand)),
            _ => None,
        })
    }

    fn due(&self, name: &str) -> Option<u64> {
        let here = self.claims.iter().filter(|(at, ..)| at == name);
        let due = here.filter_map(|(.., stand)| match stand {
            ClaimModel::Waits { until, keep_by } => Some(*until.min(keep_by)),
            ClaimModel::Holds { expires, .. } => Some(*expires),
            ClaimModel::Over => None,
        });
        due.min()
    }

    fn stand(&self, name: &str, claim: LockClaim) -> &ClaimModel {
        let lives = |(at, known, _, stand): &&(String, LockClaim, u64, ClaimModel)| {
            at == name && *known == claim && *stand != ClaimModel::Over
        };
        self.claims.iter().find(lives).map_or(&ClaimModel::Over, |(.., stand)| stand)
    }

    fn apply(&mut self, now: u64, command: &LockCommand) {
        match command {
            LockCommand::Acquire { name, claim, ttl_millis, wait_millis, .. } => {
                self.end_overdue(name, now);
                let free = self.holder(name).is_none();
                if *self.stand(name, *claim) == ClaimModel::Over && (free || *wait_millis > 0) {
                    // A claim that finds the lock free is first in an empty queue.
                    let until = now + wait_millis;
                    let stand = ClaimModel::Waits { until, keep_by: now + PRESENCE_MILLIS };
                    self.claims.push((name.clone(), *claim, *ttl_millis, stand));
                    self.pass_on(name, now);
                }
            }
            LockCommand::KeepPlace { name, claim } => {
                self.end_overdue(name, now);
                for (at, known, _, stand) in &mut self.claims {
                    if let ClaimModel::Waits { keep_by, .. } = stand
                        && (&*at, &*known) == (name, claim)
                    {
                        *keep_by = now + PRESENCE_MILLIS;
                    }
                }
            }
            LockCommand::Renew { name, token, ttl_millis } => {
                self.end_overdue(name, now);
                if let Some((held, stand)) = self.holder(name)
                    && held == *token
                {
                    *stand = ClaimModel::Holds { token: held, expires: now + ttl_millis };
                }
            }
            LockCommand::Release { name, token } => {
                self.end_overdue(name, now);
                if let Some((held, stand)) = self.holder(name)
                    && held == *token
                {
                    *stand = ClaimModel::Over;
                    self.pass_on(name, now);
                }
            }
            LockCommand::Expire => {
                // The lock with the earliest end comes first, since that decides the order of the
                // tokens.
                while let Some((_, name)) = ["x", "y"]
                    .iter()
                    .filter_map(|name| Some((self.due(name)?, *name)))
                    .min()
                    .filter(|(due, _)| *due <= now)
                {
                    self.end_overdue(name, now);
                }
            }
        }
    }

    fn withdraw(&mut self, now: u64, name: &str, claim: LockClaim) {
        self.end_overdue(name, now);
        self.claims.retain(|(at, known, ..)| (at.as_str(), *known) != (name, claim));
        self.pass_on(name, now);
    }
}

proptest! {
    #[test]
    fn locks_behave_like_a_list_of_claims(
        commands in vec((0..25_u64, weighted(0.1, ("[xy]", claim())), lock_command()), 1..80),
    ) {
        let mut locks = Locks::default();
        let mut model = Model::default();
        let mut now = 1_000;
        for (pause, withdrawn, command) in commands {
            now += pause;
            if let Some((name, claim)) = withdrawn {
                locks.withdraw(Timestamp(now), &name, claim);
                model.withdraw(now, &name, claim);
            }
            let answer = locks.apply(Timestamp(now), command.clone());
            model.apply(now, &command);
            prop_assert_eq!(locks.last_token, model.tokens);
            locks.check_invariants().unwrap();

            for (name, claim, ..) in &model.claims {
                let known = locks.records.get(name.as_str()).and_then(|r| r.claim_state(*claim));
                match (model.stand(name, *claim), known) {
                    (ClaimModel::Over, None)
                    | (ClaimModel::Waits { .. }, Some(ClaimState::Waiting { .. })) => {}
                    (ClaimModel::Holds { token, expires }, Some(ClaimState::Held(lease))) => {
                        let expires_at = Timestamp(*expires);
                        prop_assert_eq!(lease, LockLease { token: *token, expires_at });
                    }
                    (model, known) => {
                        prop_assert!(false, "{name} {claim:?}: {model:?} is {known:?}");
                    }
                }
            }

            if let LockCommand::Renew { name, token, .. } | LockCommand::Release { name, token } =
                &command
            {
                let failed = matches!(answer, LockAnswer::Failed(Error::LockNotHeld { .. }));
                let granted = matches!(answer, LockAnswer::Granted(_) | LockAnswer::Done);
                prop_assert!(failed != granted, "{name} {token}: {answer:?}");
            }
        }
    }
}

fn acquire(name: &str, sequence: u64, wait_millis: u64) -> LockCommand {
    LockCommand::Acquire {
        name: name.into(),
        claim: LockClaim { client: ClientId(1), sequence },
        holder: "somebody".into(),
        ttl_millis: 1_000,
        wait_millis,
    }
}

fn refused(answer: LockAnswer) -> Error {
    match answer {
        LockAnswer::Failed(error) => error,
        other => panic!("{other:?} instead of an error"),
    }
}

#[test]
fn locks_above_the_limit_are_refused_until_a_lease_ends() {
    let mut locks = Locks::default();
    for number in 0..Limits::LOCKS as u64 {
        let granted = locks.apply(Timestamp(number), acquire(&format!("{number}"), number, 0));
        assert!(matches!(granted, LockAnswer::Granted(_)), "{number}: {granted:?}");
    }

    let mut now = Timestamp(999);
    let error = refused(locks.apply(now, acquire("one more", 0, 0)));
    assert_eq!(error.code(), Code::ResourceExhausted);
    assert_eq!(error.to_string(), "too many locks: the limit is 10000");

    now.0 = 1_000;
    locks.apply(now, LockCommand::Expire);
    let granted = locks.apply(now, acquire("one more", 0, 0));
    assert!(matches!(granted, LockAnswer::Granted(_)), "{granted:?}");
    locks.check_invariants().unwrap();
}

#[test]
fn one_queue_and_all_queues_together_have_a_limit() {
    let mut locks = Locks::default();
    let mut sequence = 0;
    let mut claim = |locks: &mut Locks, name: &str| {
        sequence += 1;
        locks.apply(Timestamp(0), acquire(name, sequence, 500))
    };
    let full = Limits::LOCK_CLAIMS / Limits::LOCK_QUEUE;
    for lock in 0..full {
        let name = format!("lock-{lock}");
        claim(&mut locks, &name);
        for ahead in 0..Limits::LOCK_QUEUE as u64 {
            assert_eq!(claim(&mut locks, &name), LockAnswer::Queued { ahead });
        }
        let error = refused(claim(&mut locks, &name));
        let expected = format!("too many requests in the queue of lock '{name}': the limit is 256");
        assert_eq!(error.to_string(), expected);
    }

    claim(&mut locks, "last");
    for _ in 0..Limits::LOCK_CLAIMS % Limits::LOCK_QUEUE {
        assert!(matches!(claim(&mut locks, "last"), LockAnswer::Queued { .. }));
    }
    let error = refused(claim(&mut locks, "last"));
    assert_eq!(error.to_string(), "too many requests waiting for locks: the limit is 10000");
    assert_eq!(error.code(), Code::ResourceExhausted);
    locks.apply(Timestamp(500), LockCommand::Expire);
    assert_eq!(claim(&mut locks, "last"), LockAnswer::Queued { ahead: 0 });
    locks.check_invariants().unwrap();
}

#[test]
fn one_expiry_ends_a_bounded_number_of_leases() {
    let mut locks = Locks::default();
    for number in 0..1_500 {
        locks.apply(Timestamp(0), acquire(&format!("{number}"), number, 0));
    }
    locks.apply(Timestamp(1_000), LockCommand::Expire);
    assert_eq!(locks.records.len(), 500);
    locks.apply(Timestamp(1_000), LockCommand::Expire);
    assert_eq!(locks.records.len(), 0);
    locks.check_invariants().unwrap();
}
