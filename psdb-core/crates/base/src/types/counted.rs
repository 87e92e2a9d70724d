//! Numbers with their nouns, for messages.

/// A number and its noun: `1 entry`, `2 entries`. `things` is the plural.
pub fn counted(count: u64, things: &str) -> String {
    let singular = match things.strip_suffix("ies") {
        _ if count != 1 => return format!("{count} {things}"),
        Some(stem) => format!("{stem}y"),
        None if things.ends_with("xes") => things[..things.len() - 2].to_owned(),
        None => things.strip_suffix('s').unwrap_or(things).to_owned(),
    };
    format!("1 {singular}")
}

#[cfg(test)]
mod tests {
    //! Proves that only the number 1 has the singular.

    use super::counted;

    #[test]
    fn one_thing_has_the_singular() {
        let all = ["documents", "entries", "indexes"].map(|it| [0, 1, 21].map(|n| counted(n, it)));
        assert_eq!(
            all.concat().join(", "),
            "0 documents, 1 document, 21 documents, 0 entries, 1 entry, 21 entries, 0 indexes, \
             1 index, 21 indexes"
        );
    }
}
