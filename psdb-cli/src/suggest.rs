//! Finds the name that a user probably meant.

/// Commands of other shells, and the command here that does the same.
const SYNONYMS: [(&str, &str); 22] = [
    ("?", "help"),
    (".help", "help"),
    ("\\?", "help"),
    (".quit", "exit"),
    (".exit", "exit"),
    ("\\q", "exit"),
    (".mode", "set output"),
    (".schema", "describe"),
    ("\\d", "describe"),
    ("desc", "describe"),
    ("schema", "describe"),
    (".databases", "list"),
    (".tables", "list"),
    ("\\l", "list"),
    ("databases", "list"),
    ("ls", "list"),
    ("show", "list"),
    ("find", "query"),
    ("select", "query"),
    ("get", "read"),
    ("remove", "delete_doc"),
    ("connect", "use"),
];

/// The candidate that is most like `name`; `None` if none is like it.
///
/// Capital letters, spaces, underscores and hyphens do not count.
pub(crate) fn closest<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let name = plain(name);
    let length = name.chars().count();
    let distance = |candidate: &str| strsim::damerau_levenshtein(&name, &plain(candidate));
    // One mistake for every three letters. A name of one or two letters has to be equal.
    let allowed = length / 3;
    let distances = candidates.into_iter().map(|candidate| (distance(candidate), candidate));
    let nearest = distances.min_by_key(|(distance, _)| *distance);
    nearest.filter(|(distance, _)| *distance <= allowed).map(|(_, candidate)| candidate)
}

/// The command that is most like `name`.
pub(crate) fn command(name: &str, dev: bool) -> Option<&'static str> {
    let synonym = SYNONYMS.iter().find(|(other, _)| *other == name).map(|(_, command)| *command);
    synonym.or_else(|| closest(name, crate::help::commands(dev).map(|topic| topic.name)))
}

fn plain(name: &str) -> String {
    name.chars().filter(|c| !matches!(c, ' ' | '_' | '-')).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    //! Proves which names are alike, and that every suggested command exists.

    use super::{SYNONYMS, closest, command};

    #[test]
    fn a_name_with_few_mistakes_is_found() {
        let fields = ["IMDB Rating", "Title", "Director", "id"];
        for (name, expected) in [
            ("IMDB rating", Some("IMDB Rating")),
            ("imdb_rating", Some("IMDB Rating")),
            ("Directer", Some("Director")),
            ("ttile", Some("Title")),
            ("year", None),
            ("ix", None),
            ("", None),
        ] {
            assert_eq!(closest(name, fields), expected, "{name}");
        }
    }

    #[test]
    fn suggested_commands_exist() {
        assert_eq!(command("qurey", false), Some("query"));
        assert_eq!(command("partitoin", false), None, "only 'psdb dev' has it");
        assert_eq!(command("partitoin", true), Some("partition"));
        for (name, suggested) in SYNONYMS {
            let first = crate::parse::first_word(suggested);
            assert!(crate::help::topic_of(first).is_some(), "{name}: {suggested}");
        }
    }
}
