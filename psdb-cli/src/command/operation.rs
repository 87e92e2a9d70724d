//! Which operation each command is, and what follows from that.

use psdb::operations::{Edit, Effect, Operation};

use super::{
    Backup, Command, Constraint, Feed, Index, Lock, MemberChange, Migrate, PipelineOrigin, Reshard,
    User,
};

impl Command {
    /// The operation that the command asks for; `None` if it asks the database for nothing.
    pub(crate) fn operation(&self) -> Option<Operation> {
        Some(match self {
            Command::Create { .. } => Operation::CreateDatabase,
            Command::Configure { .. } => Operation::ConfigureDatabase,
            Command::Index(index) => index.operation(),
            Command::Constraint(constraint) => constraint.operation(),
            Command::Use { .. } => Operation::GetDatabase,
            Command::List | Command::Migrate(Migrate::Show) => Operation::ListDatabases,
            Command::Describe { .. } => Operation::Describe,
            Command::Delete { .. } => Operation::DeleteDatabase,
            Command::Clear { .. } => Operation::ClearDatabase,
            Command::Insert { .. } => Operation::Insert,
            Command::InsertAll { .. } => Operation::InsertMany,
            Command::Read { .. } => Operation::Get,
            Command::ReadBy { .. } => Operation::GetBy,
            Command::UpsertBy { .. } => Operation::UpsertBy,
            Command::Query(_) | Command::Search(_) => Operation::Query,
            Command::Pipeline(it) if it.spec.target().is_some() => Operation::PipelineInto,
            Command::Pipeline(_) => Operation::Pipeline,
            Command::Explain { .. }
            | Command::ExplainSearch { .. }
            | Command::ExplainPipeline { .. } => Operation::Explain,
            Command::Count(_) => Operation::Count,
            Command::Distinct(_) => Operation::Distinct,
            Command::Group { .. } => Operation::Group,
            Command::WriteOne { spec, .. } => match spec.edit {
                Edit::Update(_) => Operation::Update,
                Edit::Replace(_) => Operation::Replace,
                Edit::Delete => Operation::Delete,
            },
            Command::WriteFirst { spec, .. } if spec.edit == Edit::Delete => {
                Operation::FindAndDelete
            }
            Command::WriteFirst { .. } => Operation::FindAndUpdate,
            Command::WriteAll { spec, .. } if spec.edit == Edit::Delete => Operation::DeleteMany,
            Command::WriteAll { .. } => Operation::UpdateMany,
            Command::Begin => Operation::Begin,
            Command::BeginReadOnly { .. } => Operation::BeginReadOnly,
            Command::Commit => Operation::Commit,
            Command::Abort => Operation::Abort,
            Command::Snapshot(command) | Command::Stale(_, command) => command.operation()?,
            Command::Feed(Feed::Show | Feed::Token) => Operation::GetFeed,
            Command::Feed(Feed::On { .. }) => Operation::EnableFeed,
            Command::Feed(Feed::Off { .. }) => Operation::DisableFeed,
            Command::Watch(_) => Operation::Watch,
            Command::History { .. } => Operation::History,
            Command::Undo(undo) if undo.dry_run => Operation::PlanUndo,
            Command::Undo(_) | Command::ApplyUndo { .. } => Operation::Undo,
            Command::Copy { .. } => Operation::CopyDatabase,
            Command::Import(_) => Operation::Import,
            Command::Export(_) => Operation::Export,
            Command::Backup(Backup::Write { .. }) => Operation::Backup,
            Command::Backup(Backup::Restore { .. } | Backup::Abandon { .. }) => Operation::Restore,
            Command::Compact => Operation::Compact,
            Command::Reshard(Reshard::Begin { .. }) => Operation::Reshard,
            Command::Reshard(Reshard::Abort) => Operation::AbortResharding,
            Command::Reshard(Reshard::Show | Reshard::Estimate { .. }) => Operation::GetResharding,
            Command::Migrate(_) => Operation::Migrate,
            Command::Workers => Operation::ListWorkers,
            Command::Masters => Operation::ListMasters,
            Command::Shards { .. } => Operation::ListShards,
            Command::Status { .. } => Operation::Status,
            Command::Lock(lock) => lock.operation(),
            Command::User(user) => user.operation(),
            Command::Member(change) => change.operation(),
            Command::Backup(Backup::Verify(_) | Backup::Prune(_))
            | Command::Fault(_)
            | Command::Console { .. }
            | Command::Set(_)
            | Command::Help { .. }
            | Command::Version
            | Command::Completion { .. }
            | Command::Man
            | Command::Exit => return None,
        })
    }

    /// Whether the command changes data or settings of the cluster.
    pub(crate) fn is_write(&self) -> bool {
        // The audit log counts `abort` as a write, but it changes nothing that is stored.
        self.operation().is_some_and(|it| it.effect() != Effect::Reads && it != Operation::Abort)
    }

    /// Whether the command changes documents in a way that can be a part of a transaction.
    pub(crate) fn writes_documents(&self) -> bool {
        matches!(
            self,
            Command::Insert { .. }
                | Command::InsertAll { .. }
                | Command::UpsertBy { .. }
                | Command::WriteOne { .. }
                | Command::WriteFirst { .. }
                | Command::WriteAll { .. }
        ) || self.operation() == Some(Operation::PipelineInto)
    }

    /// Whether the command is a pipeline that has only files and given values.
    pub(crate) fn uses_no_database(&self) -> bool {
        let (Command::Pipeline(it) | Command::ExplainPipeline { pipeline: it, .. }) = self else {
            return false;
        };
        let first = it.spec.reads_database().then_some(it.source.database.as_str());
        let is_file = |name: &str| it.files.iter().any(|file| file.name == name);
        it.spec.target().is_none() && it.spec.joined().chain(first).all(is_file)
    }

    /// The database that the command reads instead of the current one.
    pub(crate) fn source(&self) -> Option<&PipelineOrigin> {
        match self {
            Command::Pipeline(pipeline) | Command::ExplainPipeline { pipeline, .. } => {
                Some(&pipeline.source)
            }
            Command::Snapshot(command) | Command::Stale(_, command) => command.source(),
            _ => None,
        }
    }

    /// Whether the command creates or deletes a database. Completion then needs the new names.
    pub(crate) fn changes_databases(&self) -> bool {
        use Operation::{CopyDatabase, CreateDatabase, DeleteDatabase, Import, Restore};
        matches!(
            self.operation(),
            Some(CreateDatabase | CopyDatabase | DeleteDatabase | Import | Restore)
        )
    }

    /// Whether other documents can be in use afterwards. Completion then needs their fields.
    pub(crate) fn changes_documents(&self) -> bool {
        match self {
            Command::Use { .. } => true,
            Command::Member(_)
            | Command::Lock(_)
            | Command::User(_)
            | Command::Compact
            | Command::Migrate(_)
            | Command::Reshard(_) => false,
            _ => self.is_write(),
        }
    }

    /// Whether the command is about the whole cluster, and succeeds in one that has no database.
    /// `list` does not count, because a script asks it whether to create the first one.
    pub(crate) fn reports_on_cluster(&self) -> bool {
        match self {
            Command::Snapshot(command) | Command::Stale(_, command) => command.reports_on_cluster(),
            Command::Status { .. }
            | Command::Workers
            | Command::Masters
            | Command::Shards { .. }
            | Command::Compact
            | Command::Lock(Lock::List)
            | Command::User(User::List)
            | Command::Migrate(_) => true,
            _ => false,
        }
    }

    /// Whether the command can change a cluster that has no database, and so needs its directory.
    pub(crate) fn changes_an_empty_cluster(&self) -> bool {
        match self {
            Command::Import(import) => !import.dry_run,
            Command::Create { .. }
            | Command::Backup(Backup::Restore { .. })
            | Command::Lock(Lock::Acquire { .. })
            | Command::Member(_)
            | Command::Console { .. }
            | Command::Fault(_) => true,
            _ => false,
        }
    }
}

impl Index {
    fn operation(&self) -> Operation {
        match self {
            Index::Create { .. } | Index::CreateUnique { .. } => Operation::CreateIndex,
            Index::List => Operation::ListIndexes,
            Index::Drop { .. } => Operation::DropIndex,
        }
    }
}

impl Constraint {
    fn operation(&self) -> Operation {
        match self {
            Constraint::SetExpiry { .. } => Operation::SetExpiry,
            Constraint::DropExpiry => Operation::DropExpiry,
            Constraint::SetRule { .. } => Operation::SetRule,
            Constraint::DropRule { .. } => Operation::DropRule,
            Constraint::List => Operation::ListConstraints,
        }
    }
}

impl Lock {
    fn operation(&self) -> Operation {
        match self {
            Lock::Acquire { .. } => Operation::AcquireLock,
            Lock::Renew { .. } => Operation::RenewLock,
            Lock::Release { .. } => Operation::ReleaseLock,
            Lock::List => Operation::ListLocks,
        }
    }
}

impl User {
    fn operation(&self) -> Operation {
        match self {
            User::Create { .. } => Operation::CreateUser,
            User::List => Operation::ListUsers,
            User::Password { .. } => Operation::SetPassword,
            User::Grant { .. } => Operation::Grant,
            User::Revoke { .. } => Operation::Revoke,
            User::Delete { .. } => Operation::DeleteUser,
            User::CreateToken { .. } => Operation::CreateToken,
            User::RevokeToken { .. } => Operation::RevokeToken,
            User::Require { .. } => Operation::RequireUsers,
        }
    }
}

impl MemberChange {
    fn operation(&self) -> Operation {
        match self {
            MemberChange::DrainWorker { .. } | MemberChange::UndrainWorker { .. } => {
                Operation::DrainWorker
            }
            MemberChange::RemoveWorker { .. } => Operation::RemoveWorker,
            MemberChange::FinishUpgrade { .. } => Operation::FinishUpgrade,
            MemberChange::AddMaster { .. } => Operation::AddMaster,
            MemberChange::RemoveMaster { .. } => Operation::RemoveMaster,
            MemberChange::MoveShard { .. } => Operation::MoveShard,
            MemberChange::MoveLeader { .. } => Operation::MoveLeader,
            MemberChange::GrowCluster { .. } => Operation::GrowCluster,
        }
    }
}
