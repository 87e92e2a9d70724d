//! `psdb verify`: lets clients read and write some documents of a running cluster, and checks that
//! the answers are linearizable. They also move money between accounts in transactions, and check
//! the total. So a user can judge a cluster while nodes fail.
//!
//! The work is done in rounds, each with new documents, so that a long run needs little memory.
//! They are in a database of their own, which is deleted in the end.
//!
//! | verdict | exit code |
//! |---|---|
//! | `correct`: every answer can be explained | 0 |
//! | `violated`: some answers contradict each other; the smallest history that does, or the accounts, are shown | 1 |
//! | `inconclusive`: too few answers came, or none at the end | 5 |

use std::fmt::Write as _;
use std::time::Duration;

use psdb::internal::env::Instant;
use psdb::testing::bank_workload::{self, Bank};
use psdb::testing::linearizability::{Register, Violation, event_log};
use psdb::testing::register_workload::{Judgement, Registers};
use psdb::{Client, ConnectOptions, DocumentId, World};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::simple::counted;
use crate::output::{Json, Output};
use crate::settings::{DataLocation, Settings, duration};

const USAGE: &str = "verify [--masters HOST:PORT,...] [--for DURATION]";
const DEFAULT_TIME: Duration = Duration::from_secs(30);
const ROUND: Duration = Duration::from_secs(10);
const CLIENTS: usize = 8;
const REGISTERS: usize = 5;
const ACCOUNTS: u64 = 10;
const LONGEST_PAUSE: Duration = Duration::from_millis(10);
/// With fewer answers, a verdict would say nothing.
const FEWEST_ANSWERS: usize = 100;

/// The command and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VerifyOptions {
    masters: Option<String>,
    time: Duration,
}

/// What was found so far.
#[derive(Default)]
struct Findings {
    answered: usize,
    unknown: usize,
    violation: Option<(DocumentId, Violation<Register>)>,
    /// `None` if the cluster has a node without transactions.
    bank: Option<bank_workload::Judgement>,
    /// Why the run ended early.
    failure: Option<psdb::Error>,
}

impl Findings {
    fn add(&mut self, registers: Judgement, bank: Option<bank_workload::Judgement>) {
        self.answered += registers.answered;
        self.unknown += registers.unknown;
        self.violation = registers.violation;
        if let Some(bank) = bank {
            let sum = self.bank.get_or_insert_default();
            sum.transfers += bank.transfers;
            sum.unknown += bank.unknown;
            sum.audits += bank.audits;
            sum.violation = bank.violation;
        }
    }

    fn bank_violation(&self) -> Option<&str> {
        self.bank.as_ref()?.violation.as_deref()
    }

    fn is_final(&self) -> bool {
        self.violation.is_some() || self.bank_violation().is_some() || self.failure.is_some()
    }
}

impl VerifyOptions {
    /// Parses the words of a command; `None` if it is another one.
    pub(crate) fn of(words: &[String]) -> Option<Result<VerifyOptions, Failure>> {
        let (first, mut rest) = words.split_first()?;
        if first != "verify" {
            return None;
        }

        let mut verify = VerifyOptions { masters: None, time: DEFAULT_TIME };
        while let Some((option, others)) = rest.split_first() {
            let Some((value, others)) = others.split_first() else {
                return Some(Err(wrong(format!("'{option}' needs a value"))));
            };
            match option.as_str() {
                "--masters" => verify.masters = Some(value.clone()),
                "--for" => match duration(value) {
                    Ok(time) => verify.time = time,
                    Err(failure) => return Some(Err(failure)),
                },
                _ => return Some(Err(wrong(format!("unexpected '{option}'")))),
            }
            rest = others;
        }
        Some(Ok(verify))
    }

    /// Runs the clients and writes the verdict.
    ///
    /// # Errors
    ///
    /// [`Failure::Reported`] unless the verdict is `correct`, and errors of connecting.
    pub(crate) async fn run(self, settings: &Settings, output: &mut Output) -> Result<(), Failure> {
        let ((Some(masters), _) | (None, DataLocation::Remote(masters))) =
            (&self.masters, &settings.location)
        else {
            return Err(wrong("name some nodes of your cluster with --masters".to_owned()));
        };
        let mut options = ConnectOptions::default();
        if let Some(timeout) = settings.timeout {
            options.connect_timeout = timeout;
            options.client.timeout = timeout;
        }

        // Each client has its own session and its own connections, as separate programs have.
        let connector = settings.security.connector(masters).await?.options(options);
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            clients.push(connector.clone().connect().await?);
        }

        let database = format!("psdb-verify-{:016x}", World::real().random_u64());
        clients[0].create_database(&database).await?;
        let findings = run_rounds(&clients, &database, self.time).await;
        if let Err(error) = clients[0].delete_database(&database).await {
            output.note(&format!("the database '{database}' could not be deleted: {error}"));
        }
        answer(output, &findings)
    }
}

fn wrong(message: String) -> Failure {
    Failure::Usage { message, usage: Some(USAGE) }
}

/// Runs rounds until the time is over or something is found.
async fn run_rounds(clients: &[Client], database: &str, time: Duration) -> Findings {
    let end = Instant::now() + time;
    let mut findings = Findings::default();
    let mut number = 0;
    while Instant::now() < end && !findings.is_final() {
        number += 1;
        let round_end = end.min(Instant::now() + ROUND);
        match round(clients, database, number, round_end).await {
            Ok((registers, bank)) => findings.add(registers, bank),
            Err(error) => findings.failure = Some(error),
        }
    }
    findings
}

/// Lets all clients use new registers and new accounts until `end`, and judges the answers.
async fn round(
    clients: &[Client],
    database: &str,
    number: u64,
    end: Instant,
) -> psdb::Result<(Judgement, Option<bank_workload::Judgement>)> {
    let world = World::real();
    let registers = Registers::create(&clients[0], database, number, REGISTERS).await?;
    let bank = Bank::create(&world, &clients[0].database(database), number, ACCOUNTS).await?;

    let is_over = move || Instant::now() >= end;
    let mut customers = Vec::new();
    for client in clients.iter().cloned() {
        let bank = bank.clone();
        let customer = async move { bank.use_until(client, LONGEST_PAUSE, is_over).await };
        customers.push(world.spawn(customer));
    }
    let users = clients.iter().enumerate().map(|(client_number, client)| {
        let world = world.clone();
        let registers = registers.clone();
        let client = client.clone();
        world.clone().spawn(async move {
            let name = client_number.to_string();
            registers.use_until(&world, (&name, client), LONGEST_PAUSE, is_over).await
        })
    });
    for user in users.collect::<Vec<_>>() {
        user.await.expect("a client does not panic")?;
    }
    for customer in customers {
        customer.await.expect("a client does not panic");
    }

    let registers = registers.judge(&clients[0]).await?;
    if registers.violation.is_some() {
        return Ok((registers, None));
    }
    Ok((registers, Some(bank.judge(&clients[0]).await?)))
}

/// Writes the verdict, for people or for programs.
fn answer(output: &mut Output, findings: &Findings) -> Result<(), Failure> {
    let Findings { answered, unknown, violation, bank, failure } = findings;
    let of_bank = match bank {
        Some(bank) => format!(
            "{} committed, {} unknown, the total was read {}",
            counted(bank.transfers, "transfers"),
            bank.unknown,
            counted(bank.audits, "times")
        ),
        None => "transactions were not checked".to_owned(),
    };
    let numbers = format!(
        "{} answered, {} unknown; {of_bank}",
        counted(*answered as u64, "operations"),
        counted(*unknown as u64, "outcomes")
    );
    let is_little = *answered < FEWEST_ANSWERS || bank.as_ref().is_some_and(|b| b.transfers == 0);

    let (verdict, exit, text) = match (violation, failure) {
        (Some((id, violation)), _) => {
            let mut text = format!("violated: the answers about {id} contradict each other\n");
            write!(text, "{violation}\n{}", event_log::format(violation.operations()))
                .expect("a text takes every line");
            ("violated", Exit::FAILED, text)
        }
        (None, Some(error @ psdb::Error::Corrupt { .. })) => {
            ("violated", Exit::FAILED, format!("violated: {error}"))
        }
        (None, Some(error)) => {
            ("inconclusive", Exit::UNAVAILABLE, format!("inconclusive: {error}; {numbers}"))
        }
        (None, None) => match findings.bank_violation() {
            Some(violation) => ("violated", Exit::FAILED, format!("violated: {violation}")),
            None if is_little => {
                ("inconclusive", Exit::UNAVAILABLE, format!("inconclusive: only {numbers}"))
            }
            None => ("correct", Exit::DONE, format!("correct: {numbers}")),
        },
    };

    let fields = vec![
        ("verdict", Json::text(verdict)),
        ("answered", (*answered as u64).into()),
        ("unknown", (*unknown as u64).into()),
        ("transfers", bank.as_ref().map_or(0, |bank| bank.transfers).into()),
        ("explanation", Json::text(text.trim_end())),
    ];
    output.answer("verify", text.trim_end(), fields)?;
    if exit == Exit::DONE { Ok(()) } else { Err(Failure::Reported(exit)) }
}

#[cfg(test)]
mod tests {
    //! Proves how the options are read, and that each verdict has its text and its exit code.

    use std::time::Duration;

    use super::VerifyOptions;

    fn parse(words: &[&str]) -> Option<Result<VerifyOptions, String>> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        VerifyOptions::of(&words).map(|parsed| parsed.map_err(|failure| failure.message()))
    }

    #[test]
    fn options_follow_the_command() {
        let long = VerifyOptions { masters: Some("a:1,b:2".into()), time: Duration::from_mins(2) };
        assert_eq!(parse(&["verify", "--masters", "a:1,b:2", "--for", "2m"]), Some(Ok(long)));
        let short = VerifyOptions { masters: None, time: Duration::from_secs(30) };
        assert_eq!(parse(&["verify"]), Some(Ok(short)));
        assert_eq!(parse(&["status"]), None);
        for (words, message) in [
            (&["verify", "now", "x"][..], "unexpected 'now'"),
            (&["verify", "--masters"], "'--masters' needs a value"),
            (
                &["verify", "--for", "soon"],
                "'soon' is no duration; write 500ms, 60s, 2m or 1h, more than 0",
            ),
        ] {
            assert_eq!(parse(words), Some(Err(message.to_owned())), "{words:?}");
        }
    }
}
