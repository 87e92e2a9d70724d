//! Problems as all releases report them: a sentence, whose first words are its kind.

use crate::protocol::ProblemKind;

impl ProblemKind {
    /// Returns the kind of a sentence that a node has reported.
    pub(crate) fn of_sentence(sentence: &str) -> ProblemKind {
        let known = Self::OPENINGS.iter().find(|(words, _)| sentence.starts_with(words));
        known.map_or(Self::Unknown, |(_, kind)| *kind)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that released sentences are known.

    use super::ProblemKind;

    #[test]
    fn the_sentences_of_the_last_release_have_their_kinds() {
        for (sentence, kind) in [
            ("its disk is nearly full and takes nothing but deletions", "disk_full"),
            ("the replicas at w1:7 are far behind (shards 1)", "replicas_behind"),
            ("its clock is 7 s behind the others: set it right", "wrong_clock"),
            ("a certificate in w1.pem has expired", "certificate"),
            ("its fan is loud", "unknown"),
        ] {
            assert_eq!(ProblemKind::of_sentence(sentence).as_str(), kind);
        }
    }
}
