//! One table with the help of all commands.
//!
//! `help`, `help COMMAND`, the end of `psdb --help`, the usage line of a mistake, the manual page
//! and the completion of command names all use this table, so they cannot disagree.
//!
//! **See also:** [`args`](crate::settings::args), which has the options of the command line.

use std::fmt::Write as _;

use crate::output::simple::wrapped;

/// One command's help.
#[derive(Debug)]
pub(crate) struct HelpTopic {
    pub(crate) name: &'static str,
    /// The syntax.
    pub(crate) usage: &'static str,
    /// What the command does, in one line.
    pub(crate) summary: &'static str,
    /// Details and examples; may be empty.
    pub(crate) detail: &'static str,
    /// Where the command exists.
    pub(crate) place: Availability,
}

impl HelpTopic {
    /// The options that its syntax and its details name, such as `--dry-run`.
    pub(crate) fn options(&self) -> Vec<&'static str> {
        let listed = self.detail.lines().filter(|line| line.starts_with("  --"));
        let words = self
            .usage
            .split([' ', '[', ']'])
            .chain(listed.filter_map(|line| line.split_whitespace().next()));
        words.filter(|word| word.starts_with("--")).collect()
    }
}

/// Where a command exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Everywhere,
    /// Only in `psdb dev`.
    Dev,
    /// Only as one command, `psdb COMMAND`. It works on the files of a directory.
    Offline,
}

/// The commands in the groups and in the order in which `help` lists them.
const GROUPS: [(&str, &[&str]); 12] = [
    ("Databases", &["create", "use", "list", "describe", "configure", "index", "clear", "delete"]),
    (
        "Documents",
        &["insert", "insert_all", "read", "update", "replace", "delete_doc", "import", "export"],
    ),
    (
        "Queries",
        &[
            "query",
            "search",
            "from",
            "readall",
            "count",
            "distinct",
            "group",
            "explain",
            "update_many",
            "delete_many",
            "find_and_update",
            "find_and_delete",
            "stale",
        ],
    ),
    ("Constraints", &["constraints", "read_by", "upsert_by", "expiry", "rule"]),
    ("Transactions", &["begin", "commit", "abort", "snapshot"]),
    ("Change feed", &["feed", "watch", "live", "history", "undo", "copy"]),
    ("Backups", &["backup", "restore"]),
    (
        "Cluster",
        &[
            "status", "masters", "workers", "shards", "worker", "master", "shard", "upgrade",
            "reshard", "migrate", "compact", "lock", "user", "verify",
        ],
    ),
    ("Faults", &["kill", "restart", "pause", "partition", "drop", "heal"]),
    ("The shell", &["console", "set", "help", "version", "completion", "man", "exit", "quit"]),
    ("Encryption", &["key"]),
    ("On a data directory that no process uses", &["check", "export --offline"]),
];

const fn topic(
    name: &'static str,
    usage: &'static str,
    summary: &'static str,
    detail: &'static str,
) -> HelpTopic {
    HelpTopic { name, usage, summary, detail, place: Availability::Everywhere }
}

const fn dev(
    name: &'static str,
    usage: &'static str,
    summary: &'static str,
    detail: &'static str,
) -> HelpTopic {
    HelpTopic { name, usage, summary, detail, place: Availability::Dev }
}

const fn offline(
    name: &'static str,
    usage: &'static str,
    summary: &'static str,
    detail: &'static str,
) -> HelpTopic {
    HelpTopic { name, usage, summary, detail, place: Availability::Offline }
}

/// What a lambda is. `$examples` are those of the command.
macro_rules! with_lambda {
    ($examples:literal) => {
        concat!(
            "A LAMBDA is a Python lambda that gets one document. Without quotes it goes to the end \
             of the line. Put it in single or double quotes when something follows it. A missing \
             field is unknown, as NULL in SQL. Any other exception is an error, unless you set \
             skip_errors.\n\n",
            $examples
        )
    };
}

/// The environment variables that no option names.
pub(crate) const VARIABLES: [(&str, &str); 3] = [
    ("PSDB_HISTORY", "the file with the history of the shell; the default is ~/.psdb_history"),
    (
        "PSDB_PAGER",
        "shows long answers on a terminal; the default is PAGER, or less; 'off' for none",
    ),
    ("NO_COLOR", "if it is set, there are no colours"),
];

/// The exit codes, in one sentence.
pub(crate) const EXIT_CODES: &str = "0 done, 1 failed, 2 usage, 3 not found, 4 conflict, \
    5 unavailable, 6 not allowed, 7 run the transaction again, 8 unhealthy, 65 damaged data, \
    130 interrupted.";

/// The commands that can follow `snapshot`.
pub(crate) const SNAPSHOT_COMMANDS: [&str; 9] =
    ["count", "describe", "distinct", "export", "from", "group", "query", "readall", "search"];

/// The commands that can follow `stale` and its age.
pub(crate) const STALE_COMMANDS: [&str; 9] =
    ["count", "describe", "distinct", "from", "group", "query", "read", "readall", "search"];

const IMPORT: &str = "\
Documents are JSON objects, on one line each or in any other arrangement, or the rows of a CSV file, \
whose first row names the fields. In CSV a column has numbers or booleans only if all of its values \
are. A note tells each guess about a file, and the option that overrules it. Files may be packed \
with gzip or zstd. Several files, or a pattern such as *.csv, are one import, in which each column \
has one type.

An _id is kept. _version, _created_at and _updated_at of an export are ignored without \
--keep-metadata; other fields with these names become original_version and so on. \
A document that fails is reported with its line, and the import continues. \
With -v the number of stored documents is reported.

  --format ndjson|json|csv|tsv|parquet|xlsx|bson
                                 the form, if the name does not say it
  --text COLUMN,...              read these columns of CSV as text; '*' is all
  --types COLUMN=TYPE,...        read columns of CSV as text, number, boolean or json
  --delimiter C|tab|space        the character between the values of CSV
  --quote C|none                 the character around values
  --header-line N                the line that names the fields; the lines above it are left out
  --no-header                    no line does: the fields are column_1, column_2, ...
  --header-rows N                the header has N rows, whose names are joined
  --skip-footer N                leave out the last N rows, such as sums or notes
  --range B3:F20                 read only these cells, header included
  --amounts                      read $5 as 5, 37% as 0.37 and (5) as -5
  --decimal .|,                  the decimal mark of numbers
  --thousands C|space|none       the character between their groups of digits
  --null WORD,...                the values that are null, instead of NULL, NA, n/a and the like
  --encoding NAME                the encoding if not UTF-8, such as latin1
  --features                     import each feature of a GeoJSON file
  --path FIELD.FIELD             import each element of this array of a JSON file
  --keep-extended-json           do not convert values of MongoDB, such as {\"$date\": ...}
  --nan-as-text                  store NaN and Infinity of JSON or Parquet as strings, not as null
  --sheet NAME                   read this sheet of an Excel workbook, not the first one
  --on-conflict error|skip|replace|merge
                                 what to do if the _id exists: report it, keep the stored document,
                                 replace it, or set only the fields that the new one has
  --keep-metadata                keep _version, _created_at and _updated_at of documents that have
                                 all of them; needs the permission 'admin'
  --sort                         sort by _id first: faster for a large file with random ids
  --skip N                       leave out the first N documents, to continue an import
  --stop-on-error                stop after the first batch with a failure
  --dry-run                      store nothing, and show the fields and their types

  import films.ndjson
  import sales-*.csv
  import customers.csv --text zip,phone --dry-run";

const FROM: &str = "\
Each step gets the results of the one before, and steps can come in any order. L is a lambda in \
quotes, or a field such as year, made.country or 'Major Genre', which is null where it is missing.

    where L                    keep the results for which L is true
    select L                   replace each with the value of L
    set NAME L                 set a field of each
    unnest L [as NAME]         one result for each element of a list
    [left] join SOURCE on L, ... [= FIELD, ...] [as NAME]
                               add the document whose _id or FIELD equals L
    semi join ..., anti join ...
                               keep the results that have a match; that have none
    group [L [as NAME], ...] [AGGREGATE [as NAME] ...]
                               one result for each group
    window [partition L, ...] [order L [desc], ...] FUNCTION [as NAME] ...
                               add a rank, a running total, a neighbour's value
    sort L [asc|desc], ...     sort by the first key, then by the next
    skip N, limit N            all but the first N; the first N
    sample N [seed S]          N results at random
    union SOURCE, union (from ...)
                               add its results at the end
    let NAME (from ...)        make its only result a parameter of later steps
    into DATABASE              insert the results; the last step

A SOURCE is a database, or a file such as sales.csv with the options of 'import'. '-' is standard \
input. After 'from' and 'union' it can also be 'values [1, 2]' or 'range START END [by N] [as NAME]'.

An AGGREGATE is count, count_values L, count_distinct L, sum L, avg L, min L, max L, median L, \
percentile P L, stddev L, collect L, or top N by L [desc], ... [of L]. It leaves out nulls and \
missing fields. Without 'as', 'avg delay' has the name avg_delay.

A FUNCTION is row_number, rank, dense_rank, ntile N, lag L [by N], lead L [by N], first L, last L, \
or an AGGREGATE. The last three are of the whole partition, unless a frame follows: running, \
preceding N|all, following N|all, and after these with_ties.

A missing field is null; with 'strict' it is an error, as in Python. \
'to FILE' writes the results to a file. The end of its name decides the form, as for 'export'.

  from flights group origin count avg delay sort count desc limit 3
  from sales.csv window partition shop order day sum amount running as total
  from films unnest genres as genre group genre count to genres.csv
  from flights join airports on origin group airports.state count
  from films where 'lambda d: d[\"year\"] < 1960' sort year desc, title";

const SEARCH: &str = "\
WORDS go to the end of the line, and a document needs all of them. \"dark knight\" is a phrase, \
bat* a prefix, -robin excludes a word, and 'or' stands between alternatives. Any text is valid. \
Results are sorted by BM25. 'index create FIELD text' makes the search fast.

Options stand before the words. After '--' everything is a word. A LAMBDA needs quotes here.

  --in FIELD       a field or a lambda; the default is that of the text index, or else all fields
  --language NAME  the stemming, such as english or none; the default is that of the index
  --any            one of the words is enough
  --where LAMBDA   only documents that match this too
  --select LAMBDA  show this value instead of the document
  --skip N         leave out the best N results
  --limit N        show N results, not 10

  search \"dark knight\" bat* -robin
  search --in Title --limit 3 don't stop
  search --where 'lambda d: d[\"year\"] < 1960' --select 'lambda d: d[\"Title\"]' samurai

In a system shell, one argument is the whole text: psdb -d films search -- \"$WORDS\". Among \
several arguments, one with a space is a phrase.";

/// Every command.
pub(crate) const TOPICS: &[HelpTopic] = &[
    topic(
        "create",
        "create NAME [[\"FIELD\", ...]] [shards=N] [deny_full_scan=true]",
        "create a database, with an index on each field",
        "A list inside the list is one index on several fields. A name has 1 to 64 of the \
         characters A-Z a-z 0-9 _ -. With deny_full_scan=true the database refuses queries that \
         look at every document; 'configure' changes that.\n\n  create films\n  create films [\"Director\", [\"Distributor\", \"MPAA Rating\"]] shards=4",
    ),
    topic("use", "use NAME", "work on this database from now on", ""),
    topic(
        "describe",
        "describe [limit N]",
        "show the fields of the documents, with types and examples",
        "It reads the first 10,000 documents, or N. 'cast[].name' is a field of the objects in the \
         array 'cast'.",
    ),
    topic("list", "list", "name all databases", ""),
    topic(
        "configure",
        "configure deny_full_scan=true|false",
        "refuse queries that would look at every document, or allow them",
        "A query with a lambda looks at every document if it cannot use an index; 'explain' shows \
         whether it does. 'readall', 'export' and 'count' without a lambda are always allowed.",
    ),
    topic(
        "index",
        "index create FIELD[,FIELD] [name=NAME] [--no-wait] [unique [where LAMBDA] | text[=LANGUAGE] | vector=N | signs=N] | list | drop NAME",
        "create, list or delete indexes, which make queries on a field faster",
        "A field is a path such as addr.city; the last one may be a lambda. \
         If its value is an array, the index has each element. \
         Put a field name with a dot or a comma in double quotes, and the whole path in single \
         quotes. 'create' waits until the index is built; the database can be used meanwhile. \
         Ctrl-C stops only the waiting. Without name=NAME the index has the names of its \
         fields.\n\n\
         With 'unique', no two documents can have the same value. A document without the field, or \
         one that does not match 'where', is exempt. If documents have the same value already, they \
         are listed, and the index is not created.\n\n\
         With 'text' the index makes 'search' fast. A LANGUAGE, such as english or de, also finds \
         other forms of a word. 'vector=N' is for the nearest arrays of N numbers, and 'signs=N' \
         for an approximate answer. Each of these has one field or lambda, and a name such as \
         Title:text.\n\n  \
         index create Title text=english\n  index create embedding vector=384\n  \
         index create Director\n  index create email unique where lambda d: d[\"active\"]\n  index create 'Major Genre,IMDB Rating' name=genre\n  \
         index create 'addr.\"zip.code\"'\n  \
         index create 'lambda d: d[\"Title\"].lower()' name=title\n  index drop genre",
    ),
    topic("delete", "delete NAME [--yes]", "delete a database", ""),
    topic("clear", "clear [--yes]", "delete all documents of the database", ""),
    topic(
        "insert",
        "insert JSON",
        "store a new document",
        "PSDB adds _id (unless the document has one), _version, _created_at and _updated_at.\n\n  insert \
         {\"name\": \"Ada\", \"role\": \"Dev\"}",
    ),
    topic(
        "insert_all",
        "insert_all [JSON, ...]",
        "store all documents of a JSON array, or none of them",
        "It is one transaction, and has its limits. For more documents, use 'import'.\n\n  \
         insert_all [{\"name\": \"Ada\"}, {\"name\": \"Grace\"}]",
    ),
    topic("read", "read ID", "show one document", ""),
    topic(
        "read_by",
        "read_by INDEX VALUE",
        "show the document that has a value of a unique index",
        "VALUE is JSON, or else a string as it stands: 7 is a number, and \"7\" a string. For an \
         index on several fields it is an array.\n\n  \
         read_by email ada@example.com\n  read_by row,seat [\"C\", 12]",
    ),
    topic(
        "upsert_by",
        "upsert_by INDEX JSON",
        "update the document that has the same value of a unique index, or insert one",
        "An update sets the given top-level fields, and keeps the others.\n\n  \
         upsert_by email {\"email\": \"ada@example.com\", \"role\": \"Lead\"}",
    ),
    topic(
        "constraints",
        "constraints",
        "list the unique indexes, the expiry and the rules of the database",
        "'index create FIELD unique', 'expiry set' and 'rule set' add them.",
    ),
    topic(
        "expiry",
        "expiry set FIELD [after=AGE] [unit=UNIT] [--yes] | drop",
        "delete documents when their time has passed, or stop that",
        "A document is deleted at the time in FIELD, or AGE after it. That includes the documents \
         that exist now. With an AGE, such as 90s, 15m, 12h or 30d, FIELD can be _created_at or \
         _updated_at. FIELD has a time with a zone, seconds or milliseconds since 1970, or null or \
         0 for never; other values are refused. unit=seconds or unit=milliseconds allows only \
         that unit. A database has one expiry, and 'set' replaces it.\n\n  \
         expiry set valid_until\n  expiry set _updated_at after=30d",
    ),
    topic(
        "rule",
        "rule set NAME LAMBDA | drop NAME",
        "refuse documents that do not match a lambda, or stop that",
        "A document on which the lambda raises an exception is refused too. If stored documents \
         break the rule, they are listed, and it is not set.\n\n  \
         rule set stock lambda d: d[\"stock\"] >= 0",
    ),
    topic(
        "feed",
        "feed [on [age=AGE] [bytes=SIZE] | off [--yes] | token]",
        "show the change feed of the database or the token of now, or switch it on or off",
        "The feed records all changes, for 'watch', 'live', 'history', 'undo' and 'copy'. \
         It keeps them for an AGE and up to a SIZE, at first 24h and 1GiB. A limit that is \
         left out stays as it is. 'off' deletes what is recorded. Take a 'token' before a risky \
         step: it names that moment exactly, for 'undo' and 'copy'.\n\n  \
         feed on\n  \
         feed on age=7d bytes=10GiB",
    ),
    topic(
        "watch",
        "watch [LAMBDA] [after TOKEN | since TIME | snapshot] [limit N] [strict]",
        "show changes as they happen",
        "It begins now, after a token, at a TIME such as 10m or 2026-11-22T08:15:00Z, or \
         with all documents. A change is shown if the document matches the lambda before or \
         after it. Ctrl-C or the limit ends the command, and it prints the token to \
         continue with. The limit cuts no transaction, and does not count a snapshot. With \
         -o ndjson, a script continues after the last token that is not null.\n\n  \
         watch since 10m\n  \
         watch 'lambda d: d[\"year\"] < 1960' limit 1",
    ),
    topic(
        "live",
        "live LAMBDA [after TOKEN] [limit N] [strict]",
        "show the documents that match, then those that enter, change and leave",
        "With a token it continues, and does not show the documents again. See also 'help \
         watch'.\n\n  \
         live lambda d: d[\"stock\"] == 0",
    ),
    topic(
        "history",
        "history ID",
        "show the versions of a document that the feed has, oldest first",
        "Each line has a time, and then the CHANGE that 'undo' takes.",
    ),
    topic(
        "undo",
        "undo [inserts|updates|deletes|expiries] CHANGE|since TIME|TOKEN [until TIME|TOKEN] [document ID] [--yes] [--dry-run] | apply PLAN",
        "reverse one write or transaction, or the changes since a time or a token",
        "It shows its plan and asks. Without a terminal or --yes it changes nothing, and \
         prints the command that applies the plan. That command also continues an undo that \
         was stopped.\n\nA document that another write has changed since is a conflict, and \
         is not overwritten. A CHANGE, which 'history' and 'watch' show, is undone \
         completely or not at all. A TIME without an offset is in UTC, and \
         'start' is the earliest that the feed has. If a TIME \
         is finer than a millisecond, the changes in that millisecond are conflicts. A TOKEN, \
         as from 'feed token', is exact. Only a backup \
         reverses 'clear'.\n\n  \
         undo deletes since 10m\n  \
         undo since 1h document a1\n  \
         undo since 2026-11-22T08:15:00Z until 2026-11-22T08:20:00Z --dry-run",
    ),
    topic(
        "copy",
        "copy into NAME at TIME|TOKEN [--constraints]",
        "create a database with the documents that this one had at a time or a token",
        "The feed has to reach back to there. A TIME that is finer than a millisecond is refused \
         if the database has changed in that millisecond. A TOKEN, as from 'feed token', is \
         exact. The copy has the indexes. With --constraints it also has the unique indexes and \
         the rules.\n\n  \
         copy into films-before at 10m ago",
    ),
    topic(
        "readall",
        "readall [limit N] [page N [after TOKEN]]",
        "show all documents, in the order of their ids",
        "'page N' shows N documents and a token. 'after TOKEN' shows the next ones.",
    ),
    topic(
        "query",
        "query LAMBDA [sort LAMBDA [desc]] [skip N] [limit N] [select LAMBDA] [strict] [page N [after TOKEN]] [into FILE [--for-spreadsheets]]",
        "show the documents that match, or the values that 'select' computes from them",
        with_lambda!(
            "'into FILE' writes the results to a file. The end of its name decides the form, as \
             for 'export'.\n\n  \
             query lambda d: d[\"IMDB Rating\"] > 8.5\n  \
             query 'lambda d: d.get(\"Director\") == \"Steven Spielberg\"' sort 'lambda d: \
             d[\"Title\"]' limit 10\n  \
             query 'lambda d: d[\"year\"] < 1960' into old.csv"
        ),
    ),
    topic(
        "search",
        "search [OPTION ...] [--] WORDS",
        "show the documents that have these words, the best ten first",
        SEARCH,
    ),
    topic(
        "from",
        "from SOURCE [STEP ...] [strict] [to FILE [--format ndjson|json|csv|tsv|parquet] [--for-spreadsheets]]",
        "run a pipeline on a database or a file: filter, join, group, rank and sort",
        FROM,
    ),
    topic(
        "explain",
        "explain [analyze] LAMBDA [sort LAMBDA [desc]] [skip N] [limit N] [select LAMBDA] [strict] | [analyze] from SOURCE [STEP ...] | [analyze] search [OPTION ...] WORDS",
        "show how a query would be run, or run it with 'analyze' and show what it did",
        "The plan is a tree with the last step first. Shards with the same plan are one branch. With \
         'analyze' the query runs on every shard. The answer then shows what was read, how many \
         results there were and how long it took, but not the results.\n\n  \
         explain lambda d: d[\"Director\"] == \"Steven Spielberg\"\n  \
         explain analyze from films group Director count\n  explain search dark knight",
    ),
    topic(
        "count",
        "count [LAMBDA]",
        "count the documents that match, or all",
        with_lambda!(
            "  count\n  count lambda d: d[\"IMDB Rating\"] > 8.5\n\n\
         In a system shell: N=$(psdb -d films -o simple count)"
        ),
    ),
    topic(
        "distinct",
        "distinct LAMBDA [where LAMBDA] [strict]",
        "show the different values that a lambda returns",
        "The values are sorted: null, numbers, strings, arrays, objects. With 'where' only documents \
         that match the second lambda count. With 'strict' a missing field is an \
         error.\n\n  distinct lambda d: d[\"Major Genre\"]\n  distinct 'lambda d: d[\"Director\"]' \
         where 'lambda d: d[\"IMDB Rating\"] > 8.5'",
    ),
    topic(
        "group",
        "group LAMBDA [count | sum LAMBDA | avg LAMBDA | min LAMBDA | max LAMBDA | collect LAMBDA] [as NAME] ... [where LAMBDA] [sort NAME [desc]] [limit N] [strict]",
        "group documents by the value of a lambda, and count or compute something of each group",
        "Groups are sorted by their keys, or with 'sort' by what is computed: its NAME is that of \
         the function, unless 'as' gives another. A missing field is null, and the functions \
         leave out nulls; with 'strict' it is an error.\n\n\
         Each of several functions is a query of its own, so changes in between can show, \
         unless 'snapshot' stands before the command. With 'sort', psdb holds the groups in \
         memory, at most 1,000,000.\n\n  \
         group lambda d: d[\"Major Genre\"]\n  \
         group 'lambda d: d[\"Director\"]' avg 'lambda d: d[\"IMDB Rating\"]' where \
         'lambda d: d[\"Director\"] is not None'\n  \
         group 'lambda d: d[\"Director\"]' count avg 'lambda d: d[\"IMDB Rating\"]' as rating \
         sort rating desc limit 10",
    ),
    topic(
        "update",
        "update ID JSON|LAMBDA [if_version=N] [if_created_at=TIME] [upsert=true] [unset=FIELD,...] [returning old|new]",
        "set the given top-level fields of a document, and keep the others",
        "With if_version the document is changed only if it has that version, and with \
         if_created_at only if it has that _created_at. Use both if an id may be deleted and \
         inserted again. A lambda returns the fields to set. With upsert=true a missing document \
         is inserted. unset removes fields. 'returning' shows the document as it was or as it is.\
         \n\n  update a1 {} unset=addr.city\n  \
         update a1 {\"role\": \"Lead\"} if_version=1\n  update a1 lambda d: \
         {\"n\": d[\"n\"] + 1}",
    ),
    topic(
        "update_many",
        "update_many LAMBDA JSON|LAMBDA",
        "set the given top-level fields of all documents that match",
        "Each document is updated at most once, and only if it still matches at that moment. Other \
         clients may see some documents updated and others not yet.\n\n  \
         update_many 'lambda d: d[\"IMDB Rating\"] > 8.5' \
         {\"loved\": true}",
    ),
    topic(
        "delete_many",
        "delete_many [--yes] LAMBDA",
        "delete all documents that match",
        "If all documents of the database match, the shell asks first, unless there is \
         --yes. If the feed is on, 'undo deletes since 10m' repairs a mistake.\n\n  \
         delete_many lambda d: d.get(\"Title\") is None",
    ),
    topic(
        "find_and_update",
        "find_and_update LAMBDA JSON|LAMBDA [sort LAMBDA [desc]] [unset=FIELD,...] [returning old|new]",
        "set fields of the first document that matches, and show it",
        "Clients that do this at the same time get different documents, if the change ends the \
         match. So each job of a queue is claimed once. The document is shown as it is afterwards, \
         or with 'returning old' as it was. If none matches, nothing is shown and the exit code is \
         0; with -o json the document is null.\n\n  \
         find_and_update 'lambda d: d[\"state\"] == \"new\"' {\"state\": \"taken\"} sort \
         'lambda d: d[\"at\"]'",
    ),
    topic(
        "find_and_delete",
        "find_and_delete LAMBDA [sort LAMBDA [desc]]",
        "delete the first document that matches, and show it",
        "If none matches, nothing is shown and the exit code is 0; with -o json the document is \
         null.\n\n  find_and_delete 'lambda d: d[\"state\"] == \"new\"' sort 'lambda d: d[\"at\"]'",
    ),
    topic(
        "stale",
        "stale DURATION COMMAND",
        "read from any replica whose data is at most this old",
        "Such reads spread over all replicas, and most need no majority. COMMAND is count, describe, \
         distinct, from, group, query, read, readall or search. A note says how old the answer may \
         be; with -o json that is age_millis. A transaction has no stale reads.\n\n  \
         stale 5s read a1\n  stale 1m count",
    ),
    topic(
        "replace",
        "replace ID JSON [if_version=N] [if_created_at=TIME] [upsert=true] [returning old|new]",
        "replace all fields of a document",
        "A document that was read has _version and _created_at. It replaces only the document \
         that still has both.",
    ),
    topic(
        "delete_doc",
        "delete_doc ID [if_version=N] [if_created_at=TIME] [returning old]",
        "delete one document",
        "",
    ),
    topic(
        "import",
        "import FILE ... [OPTION ...]",
        "insert the documents of files: JSON, CSV, Parquet and others; '-' is a pipe",
        IMPORT,
    ),
    topic(
        "export",
        "export FILE [--format ndjson|json|csv|tsv|parquet] [--for-spreadsheets]",
        "write all documents to a file: NDJSON, JSON, CSV or Parquet; '-' is a pipe",
        "The end of the file name decides the form: *.ndjson, *.json, *.csv, *.tsv or *.parquet, \
         also with .gz or .zst to pack the file. Other names get NDJSON, unless they promise \
         another format, such as *.xlsx. --format decides for any name. The file is written \
         completely or not at all. An existing file is replaced.\n\n\
         --for-spreadsheets writes CSV for people: null is an empty cell, and text that begins with \
         = + - or @ is no formula. To import the documents again, export them without it. Before \
         the command, it applies to all CSV, also to that of -o csv.",
    ),
    topic(
        "begin",
        "begin [read only [DATABASE ...]]",
        "begin a transaction: the next commands are applied together or not at all",
        "Commands on documents and queries run inside it, in any database, and see its writes. \
         Other clients see them after 'commit'. Commands that change anything else, and 'import', \
         are refused. If another write comes in between, the transaction ends with exit code 7: \
         repeat it from 'begin' on.\n\n\
         Ctrl-C during a command aborts it, and so does the end of the input. In a script, so does \
         every error.\n\n\
         'read only' shows these databases, or all, as they are now, until 'commit' or 'abort'. It \
         never has a conflict.\n\n  \
         psdb -d bank -c begin -c 'update a {\"n\": 0}' -c 'update b {\"n\": 9}' -c commit\n  \
         begin read only orders stock",
    ),
    topic(
        "commit",
        "commit",
        "apply all writes of the transaction, and end it",
        "Unique indexes and rules are checked now. If the commit is refused, nothing is applied.",
    ),
    topic("abort", "abort", "end the transaction without a change", ""),
    topic(
        "snapshot",
        "snapshot COMMAND",
        "run a query or an export that sees a consistent snapshot of all shards",
        "Without it, a query on a cluster sees whole transactions, but may see a later write on one \
         shard without an earlier one on another. COMMAND is count, describe, distinct, export, from, group, \
         query, readall or search.\n\n  \
         snapshot group 'lambda d: 0' sum 'lambda d: d[\"balance\"]'\n  snapshot export bank.ndjson",
    ),
    topic(
        "backup",
        "backup DIR [--plain-text] | verify DIR [number=N] [in=SCRATCH] [check DATABASE LAMBDA] | \
         prune DIR [keep=N] [older_than=AGE] [--yes]",
        "write a backup of all databases to a directory, verify one, or remove old ones",
        "The database serves meanwhile. Each shard is saved from a snapshot. The directory \
         can have earlier backups of the same cluster: then only documents in changed or damaged \
         blocks are written. A backup that was interrupted continues when the command is repeated. \
         It needs the permission 'read' for all databases. Without the permission 'cluster' it has \
         no users, and is partial. DIR can be s3://BUCKET/PREFIX, with AWS_ACCESS_KEY_ID, \
         AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL. The backup of an encrypted \
         database needs --backup-key-file, or --plain-text.\n\n\
         'verify' reads every byte of the newest backup, or of backup N, restores it in this \
         process, and compares all documents. 'check', which can be repeated, names a lambda that \
         has to match every document of a database. A large backup is restored into a \
         temporary directory, or into the new directory SCRATCH. It is deleted at the end.\n\n\
         'prune' keeps the newest N backups and those that are not older than AGE, and removes the \
         others permanently. The newest backup always stays.\n\n  \
         backup /backups/films\n  backup prune /backups/films keep=7 older_than=30d\n\
         \x20 backup verify /backups/films check films \
         'lambda d: d[\"year\"] > 1880'",
    ),
    topic(
        "restore",
        "restore DIR [number=N] [shards=N] [DATABASE ...] [--plain-text] | --abandon [--yes]",
        "restore the newest backup of a directory, or backup N: all databases, or only some",
        "The databases must not exist yet. The cluster can have any number of nodes and shards. \
         A database keeps its number of shards, unless you give one. \
         Documents keep their versions and times. Users that are missing are added, unless you name \
         databases. It needs the permission 'admin' for all databases, or for the only one you \
         name. A restore that was interrupted continues when the command is repeated. --abandon \
         ends it instead, and deletes the databases that it has created. An encrypted backup needs \
         an encrypted target, or --plain-text.\n\n  \
         restore /backups/films\n  restore /backups/films number=3 films\n  restore --abandon",
    ),
    topic("workers", "workers", "show the workers and how much data they have", ""),
    topic("masters", "masters", "show the masters, and which one is the leader", ""),
    topic(
        "shards",
        "shards [--names]",
        "show the shards, their leaders and replicas",
        "Workers are shown by address. With --names they are shown by name, as 'shard move'\n\
         takes them.\n\n  shards\n  shards --names",
    ),
    topic(
        "worker",
        "worker drain ID [--no-wait] | undrain ID | remove ID [--yes]",
        "move all data off a worker, cancel that, or remove an empty worker",
        "'drain' moves every replica to other workers and waits until the worker is empty. Then it \
         is safe to stop it. Ctrl-C stops only the waiting, and with --no-wait the command does \
         not wait: the worker goes on draining until 'undrain'. 'remove' is for a worker that has \
         no data and is stopped permanently.\n\n  worker drain w3\n  worker remove w3 --yes",
    ),
    topic(
        "master",
        "master add ID=HOST:PORT | remove ID [--yes] | lead ID",
        "add a master, remove one permanently, or make one the leader",
        "Start the new master with --join first. HOST:PORT is its address for other nodes. 'add' \
         returns when the master votes. The name of a removed master cannot be used \
         again.\n\n  master add m4=10.0.1.4:50060\n  master remove m1 --yes\n  master lead m2",
    ),
    topic(
        "upgrade",
        "upgrade finish [--yes]",
        "finish an upgrade that is held; there is no rollback afterwards",
        "Masters with --hold-upgrade keep the data readable for the earlier release. This command \
         ends that permanently, and the new features become available. It is refused while a node \
         has the earlier release or does not answer.\n\n  upgrade finish --yes",
    ),
    topic(
        "shard",
        "shard move SHARD FROM TO [--no-wait] | lead SHARD WORKER | grow N [--yes]",
        "move a replica or the leader of a shard, or add shards to the cluster",
        "'move' returns when the replica on TO votes and the one on FROM is deleted. Ctrl-C stops \
         only the waiting. 'lead' makes a worker that has a replica the leader. 'grow' adds empty \
         shards until the cluster has N; none can be removed.\n\n  \
         shard move 7 w1 w4\n  shard lead 7 w2\n  shard grow 32 --yes",
    ),
    topic(
        "reshard",
        "reshard [shards=N [--no-wait | --dry-run] | abort]",
        "move the database to more or fewer shards while it is in use, or show or abort that",
        "The cluster copies the documents, and then switches; requests wait for a moment then. \
         Until the switch they take twice their space, which --dry-run estimates. Ctrl-C stops \
         only the waiting. A change of an index, a constraint or the feed aborts the copy, and so \
         does 'clear'. History and undo end at the switch.\n\n  \
         reshard shards=16\n  reshard\n  reshard abort",
    ),
    topic(
        "migrate",
        "migrate [[switch | undo] URL [DATABASE ...] [OPTION ...] | undo --force [DATABASE]]",
        "move databases to another cluster while they are in use, or show or undo that",
        "With a URL it copies all databases or the named ones, follows their changes, compares \
         digests, and returns when the copy has caught up. 'switch' catches up again; then the \
         databases refuse writes here with the new address, and accept them there. 'undo' deletes \
         the copies, unless they have changed after a switch; --force does not ask the target. An \
         interrupted command continues when it is repeated. It needs the permission 'admin' on \
         both sides. Users, locks, idempotency keys and feed tokens do not move.\n\n\
         The options are for the target: shards=N, ca=FILE, cert=FILE, key=FILE, user=NAME, \
         password_file=FILE, token_file=FILE. So are variables such as PSDB_TARGET_PASSWORD. An \
         encrypted source needs an encrypted target, or --plain-text.\n\n  \
         migrate psdbs://db1:50050 ca=ca.pem user=admin\n  \
         migrate switch psdbs://db1:50050 ca=ca.pem user=admin\n  migrate",
    ),
    topic(
        "compact",
        "compact",
        "return unused disk space now",
        "Compacts the files of all databases on all workers, and shows their sizes before and \
         after. Reads and writes go on. It reads all data, and needs little free space. Idle \
         workers do most of this by themselves.\n\n  compact",
    ),
    topic(
        "lock",
        "lock acquire NAME [ttl=30s] [wait=0s] | renew NAME TOKEN [ttl=30s] | release NAME TOKEN | list",
        "acquire, renew, release or list locks",
        "One client at a time can have a lock. 'acquire' returns a token that is larger than all \
         earlier ones. The lock is free again after its ttl, unless it is renewed. A resource that \
         the lock protects should refuse a token below the highest one it has seen. With wait=10s \
         the command waits for a lock that is taken; the lock is granted in the order of the \
         requests. A name has 1 to 256 of the characters A-Z a-z 0-9 _ - / . :\n\n  \
         lock acquire reports/nightly ttl=2m wait=10s\n  lock \
         renew reports/nightly 17 ttl=2m\n  lock release reports/nightly 17",
    ),
    topic(
        "user",
        "user create NAME [PERMISSION ...] | list | passwd NAME | grant NAME PERMISSION | revoke NAME PERMISSION | delete NAME [--yes] | token create USER NAME [ttl=720h] | token revoke USER NAME | require on|off",
        "manage the users of a cluster, what they may do, and the tokens of programs",
        "A PERMISSION is read, write or admin for all databases, read:NAME for a single one, or \
         cluster for nodes and users. 'create' and 'passwd' ask for the password, or read it from \
         PSDB_NEW_PASSWORD or password_file=FILE. A token has the permissions of its user and is \
         shown only once. The first user needs cluster, and requests without a user are refused \
         from then on. To secure a running cluster step by step, give 'require off' before it, \
         and 'require on' when all clients have a user.\n\n  \
         user create admin admin cluster\n  user create ada write:films\n  user token create ada nightly ttl=24h",
    ),
    topic(
        "status",
        "status [--check] [--wait [DURATION]]",
        "show whether the cluster is healthy, and what is wrong",
        "Each problem comes with advice. With --check the exit code is 0 if the cluster is\n\
         healthy, 8 if it has problems, and 5 if no master leads or none can be reached.\n\
         --wait is such a check, after waiting until the cluster is healthy, at most DURATION.\n\n  \
         status\n  status --check\n  status --wait 10m",
    ),
    topic(
        "console",
        "console [--port N]",
        "look at the data and the cluster in a browser",
        "It listens on 127.0.0.1, and prints a link with a secret that has all your permissions. \
         The shell goes on beside it; as a single command it ends with Ctrl-C.\n\n  \
         console\n  console --port 8080",
    ),
    dev("kill", "kill NODE", "stop a node as a crash does", ""),
    dev("restart", "restart NODE", "start a killed node again", ""),
    dev("pause", "pause NODE", "let a node send and receive nothing until 'heal'", ""),
    dev(
        "partition",
        "partition NODE,NODE|NODE",
        "cut the network between two sets of nodes",
        "  partition master-1|master-2,master-3",
    ),
    dev("heal", "heal", "end all partitions, pauses and losses of messages", ""),
    dev("drop", "drop PERCENT", "lose this share of all messages", ""),
    topic(
        "set",
        "set [output FORMAT | pager on|off | rows N | skip_errors on|off]",
        "choose how commands answer from now on, or show what is chosen",
        "FORMAT is simple, table, json, ndjson or csv. The pager shows answers that are longer than \
         the screen; PSDB_PAGER names another one than less. A table on a terminal has at most N \
         rows. With skip_errors, commands leave out the documents on which a lambda raises, and \
         count them.\n\n  set output table\n  set pager off",
    ),
    topic("help", "help [COMMAND]", "explain the commands, or one of them", ""),
    topic("version", "version", "show the version and the commit of this program", ""),
    topic(
        "completion",
        "completion bash|zsh|fish",
        "print a script that completes psdb's commands and options in a system shell",
        "  psdb completion bash > ~/.local/share/bash-completion/completions/psdb\n  \
         psdb completion zsh > ~/.zfunc/_psdb\n  \
         psdb completion fish > ~/.config/fish/completions/psdb.fish",
    ),
    topic("man", "man", "print the manual page", "  psdb man > ~/.local/share/man/man1/psdb.1"),
    topic("exit", "exit", "leave", ""),
    topic("quit", "quit", "leave", ""),
    offline(
        "verify",
        "verify [--masters HOST:PORT,...] [--for 30s]",
        "check that the answers of a running cluster are right",
        "Clients read and write some documents in a database of their own for this time, also while \
         nodes fail. They also move money between accounts in transactions, and check the total. \
         The verdict is correct (exit code 0), violated (1) or inconclusive (5).\n\n  \
         psdb --masters 127.0.0.1:50050 verify --for 5m",
    ),
    offline(
        "key",
        crate::key_rotation::USAGE,
        "give an encrypted directory a new key",
        "DIR has a database, a node or backups, and may be in use. The new key is in FILE, or in \
         PSDB_NEW_KEY, or it is asked for. DIR also gets a new data key; with --keep-key it gets \
         only that.\n\n  psdb --encryption-key-file old.key key rotate films-data --new-key-file new.key",
    ),
    offline(
        "check",
        "check [--repair [--yes]] DIR",
        "find damage, and repair what can be repaired",
        "DIR is a data directory that no process uses. Without --repair nothing is changed. A repair \
         that drops writes asks first, or needs --yes.\n\n  \
         psdb check films-data",
    ),
    offline(
        "export --offline",
        "export --offline DIR [FILE]",
        "write the documents of -d NAME that can be read",
        "It also works when a node cannot start with DIR. Without FILE the documents go to standard \
         output. It decides transactions that were being committed, or says that it cannot.\n\n  psdb -d films export --offline films-data films.ndjson",
    ),
];

/// The entry of the command called `name`.
pub(crate) fn topic_of(name: &str) -> Option<&'static HelpTopic> {
    TOPICS.iter().find(|topic| topic.name == name)
}

/// The commands of the shell. Those that only `psdb dev` has are included if `dev`.
pub(crate) fn commands(dev: bool) -> impl Iterator<Item = &'static HelpTopic> {
    TOPICS.iter().filter(move |topic| match topic.place {
        Availability::Everywhere => true,
        Availability::Dev => dev,
        Availability::Offline => false,
    })
}

/// All commands with their summaries, in groups. Those that only `psdb dev` has are included if
/// `dev`.
pub(crate) fn overview(dev: bool) -> String {
    let is_shown = |topic: &&HelpTopic| dev || topic.place != Availability::Dev;
    let shown = || TOPICS.iter().filter(is_shown);
    let width = shown().map(|topic| topic.usage.len()).filter(|w| *w <= 30).max().unwrap_or(0);

    let mut text = String::new();
    for (title, names) in GROUPS {
        let mut topics = names.iter().filter_map(|name| topic_of(name)).filter(is_shown).peekable();
        if topics.peek().is_some() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "\n{title}:");
        }
        for topic in topics {
            // A usage that is wider than the column gets a line of its own.
            let separator = if topic.usage.len() > width {
                format!("\n  {:width$}  ", "")
            } else {
                "  ".to_string()
            };
            let _ = writeln!(text, "  {:width$}{separator}{}", topic.usage, topic.summary);
        }
    }
    text.trim().to_owned()
}

/// The names of all commands with their summaries, for a terminal of this width.
pub(crate) fn names(dev: bool, width: usize) -> String {
    let is_shown = |topic: &&HelpTopic| dev || topic.place != Availability::Dev;
    let column = TOPICS.iter().map(|topic| topic.name.len()).max().unwrap_or(0) + 4;

    let mut text = String::new();
    for (title, names) in GROUPS {
        let mut topics = names.iter().filter_map(|name| topic_of(name)).filter(is_shown).peekable();
        if topics.peek().is_some() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{title}:");
        }
        for topic in topics {
            let lines = wrapped(topic.summary, width.saturating_sub(column));
            let _ = writeln!(text, "  {:column$}{}", topic.name, lines[0], column = column - 2);
            for line in &lines[1..] {
                let _ = writeln!(text, "{:column$}{line}", "");
            }
        }
    }
    text + "\n'help COMMAND' shows the syntax and examples."
}

/// The full help of one command.
pub(crate) fn page(topic: &HelpTopic) -> String {
    let mut text = format!("{}\n  {}", topic.usage, topic.summary);
    text.push_str(match topic.place {
        Availability::Everywhere => "",
        Availability::Dev => " (only in 'psdb dev')",
        Availability::Offline => " (only as one command: psdb COMMAND)",
    });
    if !topic.detail.is_empty() {
        text.push_str("\n\n");
        text.push_str(topic.detail);
    }
    text
}

#[cfg(test)]
mod tests {
    //! Proves that every entry of the table is a command that the parser knows, and is listed once.

    use super::{Availability, GROUPS, TOPICS, names, overview, page, topic_of};

    #[test]
    fn every_topic_is_a_command_that_parses() {
        for topic in TOPICS {
            let result = crate::parse::line(topic.name);
            let unknown = matches!(&result, Err(e) if e.message().contains("unknown command"));
            assert!(!unknown, "{}", topic.name);
            assert!(topic.usage.starts_with(topic.name), "{}", topic.usage);
            assert!(page(topic).contains(topic.summary));
        }
    }

    #[test]
    fn every_topic_is_in_one_group() {
        let mut listed: Vec<&str> =
            GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let mut topics: Vec<&str> = TOPICS.iter().map(|topic| topic.name).collect();
        listed.sort_unstable();
        topics.sort_unstable();
        assert_eq!(listed, topics);
    }

    #[test]
    fn dev_commands_are_listed_only_there() {
        assert!(!overview(false).contains("partition") && !overview(false).contains("Faults"));
        assert!(overview(true).contains("partition NODE,NODE|NODE"));
        assert!(!names(false, 80).contains("partition") && names(true, 80).contains("partition"));
        assert!(names(true, 80).lines().all(|line| line.len() <= 80));
        assert!(topic_of("nonsense").is_none());
    }

    /// The examples of a command are examples of that command.
    #[test]
    fn examples_belong_to_their_command() {
        for topic in TOPICS.iter().filter(|topic| topic.place == Availability::Everywhere) {
            let indented = topic.detail.split("\n  ").skip(1);
            // Options, and their explanations, are indented too.
            let is_option = |line: &&str| line.starts_with("--") || line.starts_with(' ');
            let examples: Vec<&str> = indented.filter(|line| !is_option(line)).collect();
            let is_own = |line: &&str| line.contains(topic.name);
            assert!(examples.iter().all(is_own), "{}: {examples:?}", topic.name);
        }
    }
}
