//! Completes what a user types.
//!
//! | word | completes to |
//! |---|---|
//! | the first one, or after `help` | commands |
//! | after `use` and `delete` | databases |
//! | after `index`, `expiry`, `rule`, `lock`, `worker`, `master`, `shard` and `set` | actions |
//! | after `feed`, `watch`, `live`, `undo` and `copy` | their keywords |
//! | after `begin`, `snapshot` and `stale` | `read only`, and the commands that read |
//! | after `import`, `export` and `into` | files; after `--`, the options of the first two |
//! | after `search`, before its words | options, fields and languages |
//! | `d["` and `d.get("` in a lambda | fields |
//! | `d["year"] == ` and `"` after it | values of that field |
//! | `.` in a lambda | methods, or the functions of `search` |
//! | after the quoted lambda of a query | options |
//! | in a pipeline | what its parser expects: databases, steps, aggregates, fields, files |
//! | after the document of `update` and `replace`, or the id of `delete_doc` | options |
//!
//! The names of databases and fields are from the last answers of the cluster, so a key press never
//! waits for the cluster. In a lambda, control characters are completed as escapes. Elsewhere there
//! are no escapes, so such a word is left out.
//!
//! **Not supported:** completion of ids and nodes.

use psdb::client::Language;
use psdb::internal::query::words;
use psdb::operations::Description;
use rustyline::Context;
use rustyline::completion::{Completer, FilenameCompleter, Pair};

use super::editor::EditorHelper;
use super::lambda_fields::{parent_of, path_of, without_spaces};
use crate::help;
use crate::output::Json;
use crate::output::controls::{is_control, one_line};
use crate::parse::scanner::{Lexeme, LexemeKind, inside, is};
use crate::parse::words::ExpectedToken;
use crate::parse::{pipelines, search};

/// What the word before the cursor can become.
#[derive(Debug, Default, PartialEq, Eq)]
struct Completions {
    /// Where the word begins.
    start: usize,
    /// The words, and what follows each of them.
    words: Vec<(String, String)>,
}

impl Completer for EditorHelper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        // What is already there is not inserted again.
        let after = &line[pos..];
        let pair = |(word, end): (String, String)| {
            let end = if after.starts_with(end.as_str()) { "" } else { end.as_str() };
            Pair { replacement: format!("{word}{end}"), display: word }
        };
        let (start, mut pairs) = match completions(self, &line[..pos]) {
            Some(Completions { start, words }) => (start, words.into_iter().map(pair).collect()),
            None => FilenameCompleter::new().complete_path(line, pos)?,
        };
        pairs.retain(|pair: &Pair| !pair.replacement.contains(is_control));
        Ok((start, pairs))
    }
}

/// What can follow `before`, the text before the cursor. `None` if it is the name of a file.
fn completions(helper: &EditorHelper, before: &str) -> Option<Completions> {
    let lexemes = without_spaces(before);
    let in_lambda = lexemes.iter().rposition(|lexeme| is(before, lexeme, "lambda"));
    let is_open = |start: usize| {
        let quotes =
            lexemes[start..].iter().filter(|lexeme| lexeme.kind == LexemeKind::Quote).count();
        // The quote before the lambda is not counted, so one after it closes the lambda.
        quotes == 0
    };

    let steps = after_from(before);
    let named = steps.and_then(|steps| steps.split_ascii_whitespace().next());
    let database = named.or(helper.database.as_deref());
    let known = helper.fields.iter().find(|(name, _)| Some(name.as_str()) == database);
    let unknown = Description::new(0);
    let fields = known.map_or(&unknown, |(_, fields)| fields);
    if search::after_options(before).trim_ascii_start().contains(|c: char| c.is_ascii_whitespace())
    {
        return Some(Completions::default());
    }
    match (in_lambda, steps) {
        (Some(start), _) if is_open(start) => Some(in_a_lambda(fields, before, &lexemes[start..])),
        (_, Some(steps)) => in_a_pipeline(helper, fields, before, steps),
        (_, None) => outside_of_lambdas(helper, fields, before),
    }
}

/// What follows `from`, if the command is a pipeline.
fn after_from(command: &str) -> Option<&str> {
    let mut rest = command;
    let mut words = Vec::new();
    while words.len() < 3 {
        let (word, after) =
            rest.trim_ascii_start().split_once(|c: char| c.is_ascii_whitespace())?;
        if word == "from" {
            let is_command = matches!(
                words[..],
                [] | ["explain" | "snapshot"] | ["explain", "analyze"] | ["stale", _]
            );
            return is_command.then_some(after);
        }
        words.push(word);
        rest = after;
    }
    None
}

/// Completes a word of `steps`, which are the end of `before`.
fn in_a_pipeline(
    helper: &EditorHelper,
    fields: &Description,
    before: &str,
    steps: &str,
) -> Option<Completions> {
    let at = steps.rfind(|c: char| c.is_ascii_whitespace() || c == ',').map_or(0, |at| at + 1);
    let (earlier, word) = steps.split_at(at);

    let mut words = Vec::new();
    let spaced = |word: &str| (word.to_owned(), " ".to_owned());
    for next in pipelines::after(earlier) {
        match next {
            ExpectedToken::Keyword(keyword) => words.push(spaced(keyword)),
            ExpectedToken::Comma => {}
            ExpectedToken::Database => {
                words.extend(helper.databases.iter().map(|name| spaced(name)));
            }
            ExpectedToken::Field => {
                // A dot or a comma may follow a field.
                words.extend(paths(fields, word).into_iter().map(|path| (path, String::new())));
                words.push(("'lambda d: ".to_owned(), String::new()));
            }
            ExpectedToken::File => return None,
        }
    }

    // The quote before a word need not be typed.
    words.retain(|(it, _)| it.starts_with(word) || it.trim_start_matches('\'').starts_with(word));
    Some(Completions { start: before.len() - word.len(), words })
}

/// The fields beside the one that `typed` begins, as a pipeline needs them.
fn paths(fields: &Description, typed: &str) -> Vec<String> {
    let mut parent: Vec<String> = typed.split('.').map(str::to_owned).collect();
    parent.pop();
    let written = |name: &str| {
        let is_all = |others: &str| name.chars().all(|c| c.is_alphanumeric() || others.contains(c));
        let last = if is_all("_- ") && !name.is_empty() {
            name.to_owned()
        } else {
            one_line(&Json::text(name).to_string()).replace('\'', "\\u0027")
        };
        let path = [&parent[..], &[last]].concat().join(".");
        if path.contains([' ', '"']) { format!("'{path}'") } else { path }
    };
    fields.names_in(&parent).map(written).collect()
}

/// Completes a field, a value, a method or a function.
fn in_a_lambda(fields: &Description, text: &str, lexemes: &[Lexeme]) -> Completions {
    let Some((last, before)) = lexemes.split_last() else { return Completions::default() };
    let ends_here = last.range.end == text.len();

    // An open string is the name of a field, or a value that is compared with one.
    if last.kind == (LexemeKind::Text { closed: false }) && ends_here {
        let quote = &text[last.range.start..=last.range.start];
        let typed = inside(text, last);
        let start = last.range.start + 1;
        if let Some(parent) = parent_of(text, before) {
            let is_index = before.last().is_some_and(|lexeme| is(text, lexeme, "["));
            let end = format!("{quote}{}", if is_index { "]" } else { ")" });
            let names = fields.names_in(&parent).map(|name| escaped(name, quote));
            let fitting = names.filter(|name| name.starts_with(typed));
            return Completions { start, words: fitting.map(|name| (name, end.clone())).collect() };
        }
        let values = values_compared_with(fields, text, before);
        let texts = values.iter().filter_map(|value| serde_json::from_str::<String>(value).ok());
        let texts =
            texts.filter(|value| !value.contains(quote)).map(|value| escaped(&value, quote));
        let fitting = texts.filter(|value| value.starts_with(typed));
        return Completions { start, words: fitting.map(|v| (v, quote.to_owned())).collect() };
    }

    // A name after a dot is a method. Any other name is a function.
    let (typed, earlier) = match last.kind {
        LexemeKind::Name | LexemeKind::Keyword if ends_here => (&text[last.range.clone()], before),
        _ => ("", lexemes),
    };
    let start = text.len() - typed.len();
    let after_dot = earlier.last().is_some_and(|lexeme| is(text, lexeme, "."));
    let is_search = matches!(earlier, [.., module, _] if is(text, module, "search"));
    let candidates: Vec<(String, String)> = if after_dot && is_search {
        let names = words::functions().filter_map(|name| name.strip_prefix("search."));
        names.map(|name| (name.to_owned(), "(".to_owned())).collect()
    } else if after_dot {
        words::methods().map(|name| (name.to_owned(), "(".to_owned())).collect()
    } else if typed.is_empty() {
        // After an operator, suggest whole values such as `"Japan"` or `1985`.
        let values = values_compared_with(fields, text, earlier);
        values.iter().map(|value| (one_line(value).into_owned(), String::new())).collect()
    } else {
        words::functions().map(|name| (name.to_owned(), "(".to_owned())).collect()
    };
    let fitting = candidates.into_iter().filter(|(word, _)| word.starts_with(typed));
    Completions { start, words: fitting.collect() }
}

/// A text as it is written between these quotes in a lambda.
fn escaped(text: &str, quote: &str) -> String {
    one_line(&text.replace('\\', "\\\\").replace(quote, &format!("\\{quote}"))).into_owned()
}

/// The values of the field before a comparison, which the last lexemes are. A field with an array
/// has its elements as values.
fn values_compared_with<'a>(
    fields: &'a Description,
    text: &str,
    lexemes: &[Lexeme],
) -> &'a [String] {
    let is_operator = |lexeme: &&Lexeme| {
        matches!(&text[lexeme.range.clone()], "=" | "!" | "<" | ">" | "in" | "not")
    };
    let operators = lexemes.iter().rev().take_while(is_operator).count();
    if operators == 0 {
        return &[];
    }
    let Some(path) = path_of(text, &lexemes[..lexemes.len() - operators]) else { return &[] };
    match fields.get(&path) {
        Some(field) => &field.examples,
        None => &[],
    }
}

/// Completes a command, a name or an option.
fn outside_of_lambdas(
    helper: &EditorHelper,
    fields: &Description,
    before: &str,
) -> Option<Completions> {
    let start = before.rfind(|c: char| c.is_ascii_whitespace()).map_or(0, |at| at + 1);
    let word = &before[start..];
    let mut earlier = before[..start].split_ascii_whitespace().peekable();
    let is_snapshot = earlier.next_if_eq(&"snapshot").is_some();
    let is_stale = earlier.next_if_eq(&"stale").is_some();
    if is_stale && earlier.next().is_none() {
        return Some(Completions::default());
    }
    let previous = before[..start].split_ascii_whitespace().next_back();

    let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
    let candidates: Vec<String> = match (earlier.next(), earlier.next()) {
        _ if search::after_name(&before[..start]).is_some() => search_words(fields, previous, word),
        (None, _) if is_snapshot => owned(&help::SNAPSHOT_COMMANDS),
        (None, _) if is_stale => owned(&help::STALE_COMMANDS),
        (None, _) => help::commands(helper.dev).map(|topic| topic.name.to_owned()).collect(),
        (Some("help"), None) => help::TOPICS.iter().map(|topic| topic.name.to_owned()).collect(),
        (Some("begin"), Some(_)) if previous == Some("read") => owned(&["only"]),
        (Some("use" | "delete"), None) | (Some("begin"), Some(_)) => helper.databases.clone(),
        (Some("begin"), None) => owned(&["read only"]),
        (Some("index"), None) => owned(&["create", "drop", "list"]),
        (Some("expiry" | "rule"), None) => owned(&["drop", "set"]),
        (Some("index"), Some("create")) if previous == Some("where") => owned(&["lambda d: "]),
        (Some("index"), Some("create")) if word.starts_with("text=") => {
            languages().map(|name| format!("text={name}")).collect()
        }
        (Some("index"), Some("create")) if previous != Some("create") => {
            owned(&["name=", "signs=", "text=", "unique", "vector=", "where"])
        }
        (Some("expiry"), Some("set")) if previous != Some("set") => owned(&["after="]),
        (Some("rule"), Some("set")) if previous != Some("set") => owned(&["lambda d: "]),
        (Some("index"), Some("create"))
        | (Some("expiry"), Some("set"))
        | (Some("read_by" | "upsert_by"), None) => {
            fields.names_in(&[]).map(ToOwned::to_owned).collect()
        }
        (Some("configure"), None) => owned(&["deny_full_scan=false", "deny_full_scan=true"]),
        (Some("lock"), None) => owned(&["acquire", "list", "release", "renew"]),
        (Some("worker"), None) => owned(&["drain", "remove", "undrain"]),
        (Some("master"), None) => owned(&["add", "lead", "remove"]),
        (Some("shard"), None) => owned(&["lead", "move"]),
        (Some("upgrade"), None) => owned(&["finish"]),
        (Some("set"), None) => owned(&["output", "pager", "rows", "skip_errors"]),
        (Some("set"), Some("output")) => owned(&["csv", "json", "ndjson", "simple", "table"]),
        (Some("set"), Some("pager" | "skip_errors")) => owned(&["off", "on"]),
        (Some("completion"), None) => owned(&["bash", "fish", "zsh"]),
        (Some(command @ ("import" | "export")), _) if word.starts_with("--") => {
            owned(&help::topic_of(command)?.options())
        }
        (Some(command @ ("feed" | "watch" | "live" | "undo" | "copy")), second) => {
            owned(feed_words(command, second, previous.unwrap_or_default()))
        }
        (Some("import" | "export"), _) => return None,
        (Some(_), _) if previous == Some("into") => return None,
        (Some("explain"), None) if !word.is_empty() => {
            owned(&["analyze", "from", "lambda d: ", "search"])
        }
        (Some("explain"), Some("analyze")) if previous == Some("analyze") => {
            owned(&["from", "lambda d: ", "search"])
        }
        (Some(command), None) if takes_lambda(command) => owned(&["lambda d: "]),
        (Some("delete_doc"), _) if previous == Some("returning") => owned(&["old"]),
        (Some(_), _) if previous == Some("returning") => owned(&["new", "old"]),
        (Some("delete_doc"), Some(_)) => owned(&["if_created_at=", "if_version=", "returning"]),
        (Some("replace"), Some(_)) if follows_document(&before[..start]) => {
            owned(&["if_created_at=", "if_version=", "returning", "upsert=true"])
        }
        (Some("update"), Some(_)) if follows_document(&before[..start]) => {
            owned(&["if_created_at=", "if_version=", "returning", "unset=", "upsert=true"])
        }
        (Some(command), Some(_)) => after_lambda(command, before[..start].trim_ascii()),
        _ => Vec::new(),
    };

    let matching = candidates.into_iter().filter(|name| name.starts_with(word));
    // A lambda goes on behind its colon, which has a space already, and an option behind its `=`.
    let with_end = |word: String| {
        let end = if word.ends_with([' ', '=']) { "" } else { " " };
        (word, end.to_owned())
    };
    Some(Completions { start, words: matching.map(with_end).collect() })
}

/// What can come before the words of a search. `typed` is the start of it.
fn search_words(fields: &Description, previous: Option<&str>, typed: &str) -> Vec<String> {
    match previous {
        Some("--in") => paths(fields, typed),
        Some("--language") => languages().map(str::to_owned).collect(),
        Some("--select" | "--where") => vec!["'lambda d: ".to_owned()],
        Some("--limit" | "--skip") => Vec::new(),
        _ => search::OPTIONS.map(str::to_owned).into(),
    }
}

/// The names of the languages, and `none`.
fn languages() -> impl Iterator<Item = &'static str> {
    let stemmed = Language::all().filter(|language| *language != Language::NONE);
    stemmed.chain([Language::NONE]).map(Language::name)
}

/// What can come next in a command on the feed. `second` is the word after the command.
fn feed_words(command: &str, second: Option<&str>, previous: &str) -> &'static [&'static str] {
    let needs_value =
        matches!(previous, "after" | "since" | "until" | "limit" | "document" | "into" | "at");
    match (command, second) {
        _ if needs_value => &[],
        ("feed", None) => &["off", "on", "token"],
        ("feed", Some("on")) => &["age=", "bytes="],
        ("watch", None) => &["after", "lambda d: ", "limit", "since", "snapshot"],
        ("watch", Some(_)) => &["after", "limit", "since", "snapshot", "strict"],
        ("live", None) => &["lambda d: "],
        ("live", Some(_)) => &["after", "limit", "strict"],
        ("undo", None) => &["apply", "deletes", "expiries", "inserts", "since", "updates"],
        ("undo", Some(word)) if word != "apply" => &["--dry-run", "document", "since", "until"],
        ("copy", None) => &["into"],
        ("copy", Some(_)) => &["at"],
        _ => &[],
    }
}

fn takes_lambda(command: &str) -> bool {
    matches!(command, "query" | "explain" | "count" | "distinct" | "group")
        || matches!(command, "update_many" | "delete_many" | "find_and_update" | "find_and_delete")
}

/// Whether the text has a document, and all its braces are closed.
fn follows_document(before: &str) -> bool {
    let lexemes = without_spaces(before);
    let count = |brace: &str| lexemes.iter().filter(|lexeme| is(before, lexeme, brace)).count();
    count("{") > 0 && count("{") == count("}")
}

/// The options that can follow a quoted lambda.
fn after_lambda(command: &str, before: &str) -> Vec<String> {
    let words: &[&str] = match command {
        "query" => &["desc", "into", "limit", "page", "select", "skip", "sort", "strict"],
        "explain" => &["desc", "limit", "select", "skip", "sort", "strict"],
        "group" => &[
            "as", "avg", "collect", "count", "desc", "limit", "max", "min", "sort", "strict",
            "sum", "where",
        ],
        "distinct" => &["strict", "where"],
        "find_and_update" => &["desc", "returning", "sort", "unset="],
        "find_and_delete" => &["desc", "sort"],
        _ => &[],
    };
    let has_lambda = without_spaces(before).iter().any(|lexeme| lexeme.kind == LexemeKind::Quote);
    if has_lambda { words.iter().map(ToString::to_string).collect() } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    //! Proves which words each position completes to.

    use serde_json::json;

    use super::{Description, EditorHelper, completions};

    fn helper(dev: bool) -> EditorHelper {
        let mut helper = EditorHelper::new(dev, false);
        helper.databases = vec!["films".into(), "flights".into(), "users".into()];
        let mut fields = Description::new(10);
        let mut add = |json: serde_json::Value| {
            fields.add(&psdb::Value::from_json(&json.to_string()).expect("it is JSON"));
        };
        add(json!({
            "_id": "ran", "title": "Ran", "year": 1985, "made": {"country": "Japan", "by": "Toho"},
            "genres": ["drama", "war"],
        }));
        add(json!({"_id": "m", "title": "Metropolis", "made": {"country": "it's"}}));
        let mut others = Description::new(10);
        others.add(&psdb::Value::from_json(r#"{"Full Name": 1, "a.b": 2}"#).expect("it is JSON"));
        helper.fields = vec![("films".into(), fields), ("users".into(), others)];
        helper.database = Some("films".into());
        helper
    }

    fn words(dev: bool, before: &str) -> Vec<String> {
        let found = completions(&helper(dev), before).expect("no file");
        found.words.into_iter().map(|(word, _)| word).collect()
    }

    /// The text after the first completion is chosen.
    fn completed(before: &str) -> String {
        let found = completions(&helper(false), before).expect("no file");
        let (word, end) = found.words.into_iter().next().expect("a completion");
        format!("{}{word}{end}", &before[..found.start])
    }

    #[test]
    fn the_first_word_is_a_command() {
        assert_eq!(words(false, "rea"), ["read", "read_by", "readall"]);
        assert_eq!(words(false, "  quer"), ["query"]);
        assert!(words(false, "part").is_empty());
        assert_eq!(words(true, "part"), ["partition"]);
        assert_eq!(words(false, "help cou"), ["count"]);
    }

    #[test]
    fn databases_follow_use_and_delete() {
        assert_eq!(words(false, "use fl"), ["flights"]);
        assert_eq!(words(false, "delete "), ["films", "flights", "users"]);
        assert!(words(false, "delete films ").is_empty());
        assert!(words(false, "read fi").is_empty());
    }

    #[test]
    fn a_snapshot_is_completed_as_its_command() {
        assert_eq!(completed("begin r"), "begin read only ");
        assert_eq!(words(false, "begin read only films u"), ["users"]);
        assert_eq!(words(false, "snapshot d"), ["describe", "distinct"]);
        assert_eq!(words(false, "snapshot query 'lambda d: 1' li"), ["limit"]);
        assert_eq!(words(false, "stale 5s r"), ["read", "readall"]);
        assert_eq!(completed("stale 5s count "), "stale 5s count lambda d: ");
        assert!(words(false, "stale ").is_empty());
    }

    #[test]
    fn keywords_follow_the_commands_on_the_feed() {
        assert_eq!(completed("feed on a"), "feed on age=");
        assert_eq!(completed("undo d"), "undo deletes ");
        assert_eq!(words(false, "watch 'lambda d: 1' s"), ["since", "snapshot", "strict"]);
        assert_eq!(words(false, "live 'lambda d: 1' s"), ["strict"]);
        assert!(words(false, "undo since ").is_empty() && words(false, "copy into ").is_empty());
    }

    #[test]
    fn options_follow_a_document() {
        assert_eq!(completed("delete_doc a if_c"), "delete_doc a if_created_at=");
        assert_eq!(words(false, "update a {} if_version=1 u"), ["unset=", "upsert=true"]);
        assert_eq!(words(false, "replace a {\"b\": {}} i"), ["if_created_at=", "if_version="]);
        assert!(words(false, "replace a {\"b\": {}, i").is_empty());
        assert!(words(false, "delete_doc i").is_empty());
        assert_eq!(words(false, "update a {} returning "), ["new", "old"]);
        assert_eq!(completed("delete_doc a returning "), "delete_doc a returning old ");
        assert_eq!(words(false, "find_and_update 'lambda d: 1' {} r"), ["returning"]);
    }

    #[test]
    fn fields_are_completed_in_a_lambda() {
        assert_eq!(completed("query lambda d: d[\"ti"), "query lambda d: d[\"title\"]");
        assert_eq!(completed("query 'lambda d: d.get(\"ye"), "query 'lambda d: d.get(\"year\")");
        assert_eq!(words(false, "count lambda d: d['made']['"), ["country", "by"]);
        assert_eq!(words(false, "count lambda x: x['made'].get('c"), ["country"]);
        assert_eq!(words(false, "query 'lambda d: True' sort 'lambda d: d[\"y"), ["year"]);
        assert!(words(false, "count lambda d: d[\"zz").is_empty());
        assert_eq!(words(false, "index create ti"), ["title"]);
        assert_eq!(words(false, "index create title u"), ["unique"]);
        assert_eq!(completed("rule set old "), "rule set old lambda d: ");
    }

    #[test]
    fn values_follow_a_comparison() {
        let country = "count lambda d: d[\"made\"][\"country\"] ==";
        assert_eq!(completed(&format!("{country} \"Ja")), format!("{country} \"Japan\""));
        assert_eq!(words(false, &format!("{country} ")), ["\"Japan\"", "\"it's\""]);
        assert_eq!(words(false, &format!("{country} '")), ["Japan"], "a quote would end the text");
        assert_eq!(words(false, "count lambda d: d[\"year\"] >= "), ["1985"]);
    }

    #[test]
    fn methods_follow_a_dot_and_functions_a_letter() {
        assert_eq!(words(false, "count lambda d: d[\"title\"].startsw"), ["startswith"]);
        assert_eq!(completed("count lambda d: le"), "count lambda d: len(");
        assert_eq!(completed("count "), "count lambda d: ");
    }

    #[test]
    fn options_follow_a_quoted_lambda() {
        assert_eq!(
            words(false, "query 'lambda d: d[\"x\"]' s"),
            ["select", "skip", "sort", "strict"]
        );
        assert_eq!(words(false, "group 'lambda d: 1' sum 'lambda d: 2' wh"), ["where"]);
        assert!(words(false, "count 'lambda d: 1' s").is_empty());
    }

    #[test]
    fn a_pipeline_is_completed_with_what_its_parser_expects() {
        for (before, expected) in [
            ("from fl", &["flights"][..]),
            ("explain analyze from u", &["users"]),
            ("explain f", &["from"]),
            (
                "stale 5s from films s",
                &["select", "set", "semi", "sort", "skip", "sample", "strict"],
            ),
            ("from films sort year d", &["desc"]),
            ("from films sort year,t", &["title"]),
            ("from films sort made.c", &["made.country"]),
            ("from films group m", &["min", "max", "median", "made"]),
            ("from films group 'lambda d: 1' a", &["as", "avg", "anti"]),
            ("from films left join users ", &["on"]),
            ("from films into u", &["users"]),
            ("from films where l", &["'lambda d: "]),
            ("from users sort F", &["'Full Name'"]),
            ("from users sort '", &["'Full Name'", "'\"a.b\"'", "'lambda d: "]),
            ("from users where 'lambda d: d[\"F", &["Full Name"]),
            ("from flights sort y", &[]),
            ("from films nonsense s", &[]),
            ("read from f", &[]),
        ] {
            assert_eq!(words(false, before), expected, "{before}");
        }
        assert_eq!(completed("from films sort year,ti"), "from films sort year,title");
        assert!(completions(&helper(false), "from films limit 1 to ../da").is_none());
    }

    #[test]
    fn a_search_is_completed_until_its_words_begin() {
        for (before, expected) in [
            ("sea", &["search"][..]),
            ("explain analyze s", &["search"]),
            ("snapshot se", &["search"]),
            ("search --l", &["--language", "--limit"]),
            ("explain search --any --i", &["--in"]),
            ("search --in made.c", &["made.country"]),
            ("stale 5s search --language eng", &["english"]),
            ("search --language non", &["none"]),
            ("search --where ", &["'lambda d: "]),
            ("search --where 'lambda d: d[\"y", &["year"]),
            ("search --where 'lambda d: True' --a", &["--any"]),
            ("search --limit ", &[]),
            ("search bat --l", &[]),
            ("search -- --l", &[]),
            ("search lambda d: le", &[]),
            ("index create title te", &["text="]),
            ("index create title text=ger", &["text=german"]),
            ("query lambda d: search.b", &["bm25"]),
        ] {
            assert_eq!(words(false, before), expected, "{before}");
        }
        let listed = crate::help::topic_of("search").expect("it has help").options();
        assert!(super::search::OPTIONS.iter().all(|option| listed.contains(option)), "{listed:?}");
    }

    #[test]
    fn actions_follow_members_of_the_cluster() {
        assert_eq!(words(false, "worker "), ["drain", "remove", "undrain"]);
        assert_eq!(words(false, "master a"), ["add"]);
        assert_eq!(words(false, "shard "), ["lead", "move"]);
        assert!(words(false, "worker drain ").is_empty());
    }

    #[test]
    fn files_follow_import_export_and_into() {
        for before in ["import ../da", "export ", "query 'lambda d: True' into ../da"] {
            assert!(completions(&helper(false), before).is_none(), "{before}");
        }
        for (before, option) in
            [("import a --thou", "--thousands"), ("export --for-", "--for-spreadsheets")]
        {
            let found = completions(&helper(false), before).expect("options");
            assert_eq!(found.words, [(option.to_owned(), " ".to_owned())]);
        }
    }
}
