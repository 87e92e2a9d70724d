//! Parses `worker`, `master`, `shard` and `upgrade`, which change the members of a cluster.
//!
//! The masters check whether a node of that name exists.

use super::resharding::shard_count;
use super::{Parsed, Parser, number};
use crate::command::MemberChange;

impl Parser<'_> {
    pub(super) fn worker(&mut self) -> Parsed<MemberChange> {
        let action = self.word("drain, undrain or remove")?;
        match action.as_str() {
            "drain" => {
                let (worker, no_wait) = self.with_flag("the worker's name", "--no-wait")?;
                Ok(MemberChange::DrainWorker { worker, wait: !no_wait })
            }
            "undrain" => {
                Ok(MemberChange::UndrainWorker { worker: self.word("the worker's name")? })
            }
            "remove" => {
                let (worker, yes) = self.with_flag("the worker's name", "--yes")?;
                Ok(MemberChange::RemoveWorker { worker, yes })
            }
            other => {
                Err(format!("unexpected '{other}'; a worker is drained, undrained or removed"))
            }
        }
    }

    pub(super) fn master(&mut self) -> Parsed<MemberChange> {
        let action = self.word("add, remove or lead")?;
        match action.as_str() {
            "add" => {
                let text = self.word("the master as ID=HOST:PORT")?;
                match text.split_once('=') {
                    Some((master, address)) if !master.is_empty() && !address.is_empty() => {
                        let (master, address) = (master.to_string(), address.to_string());
                        Ok(MemberChange::AddMaster { master, address })
                    }
                    _ => Err(format!("'{text}' is no master; write ID=HOST:PORT")),
                }
            }
            "remove" => {
                let (master, yes) = self.with_flag("the master's name", "--yes")?;
                Ok(MemberChange::RemoveMaster { master, yes })
            }
            "lead" => {
                Ok(MemberChange::MoveLeader { shard: None, to: self.word("the master's name")? })
            }
            other => Err(format!("unexpected '{other}'; write add, remove or lead")),
        }
    }

    pub(super) fn upgrade(&mut self) -> Parsed<MemberChange> {
        match self.with_flag("finish", "--yes")? {
            (action, yes) if action == "finish" => Ok(MemberChange::FinishUpgrade { yes }),
            (other, _) => Err(format!("unexpected '{other}'; an upgrade is finished")),
        }
    }

    pub(super) fn shard(&mut self) -> Parsed<MemberChange> {
        let action = self.word("move, lead or grow")?;
        if action == "grow" {
            let (count, yes) =
                self.with_flag("how many shards the cluster should have", "--yes")?;
            return Ok(MemberChange::GrowCluster { shards: shard_count(&count)?, yes });
        }
        if action != "move" && action != "lead" {
            return Err(format!("unexpected '{action}'; write move, lead or grow"));
        }
        let shard = number(&action, &self.word("the shard's number")?)?;
        let shard = u32::try_from(shard).map_err(|_| format!("there is no shard {shard}"))?;
        if action == "lead" {
            let to = self.word("the worker that should lead")?;
            return Ok(MemberChange::MoveLeader { shard: Some(shard), to });
        }
        let from = self.word("the worker that has the replica")?;
        let (to, no_wait) = self.with_flag("the worker it goes to", "--no-wait")?;
        Ok(MemberChange::MoveShard { shard, from, to, wait: !no_wait })
    }

    /// Takes a word. Returns it, and whether `flag` comes before or after it.
    pub(super) fn with_flag(&mut self, what: &str, flag: &str) -> Parsed<(String, bool)> {
        let before = self.flag(flag)?;
        let word = self.word(what)?;
        Ok((word, self.flag(flag)? || before))
    }
}
