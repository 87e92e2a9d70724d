//! Reads the number formats of cells, as far as they decide between a number and a time.
//!
//! calamine takes each format with a letter of a date for a date. But programs also write units
//! without quotes, as in `0.00 kg`. As in calamine, only the first section of a format counts.

/// What a format shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellFormatKind {
    /// A number with a unit whose letters could be taken for those of a date.
    Amount,
    /// A time and no date, as in `h:mm` and `mm:ss.0`.
    Clock,
    /// What calamine has detected.
    Other,
}

impl CellFormatKind {
    pub(super) fn by(format: &str) -> CellFormatKind {
        let codes = codes(format);
        if has_digits(&codes) && !has_date_pattern(&codes) {
            let unit = codes.replace("general", "").replace("e+", "").replace("e-", "");
            let has_unit = unit.contains(['a', 'b', 'd', 'e', 'g', 'h', 'm', 's', 'y']);
            return if has_unit { CellFormatKind::Amount } else { CellFormatKind::Other };
        }

        let codes = codes.replace("am/pm", "").replace("a/p", "");
        let has_date = codes.contains(['a', 'b', 'd', 'e', 'g', 'y']) || codes.contains("mmm");
        if codes.contains(['h', 's']) && !has_date {
            CellFormatKind::Clock
        } else {
            CellFormatKind::Other
        }
    }
}

/// The first section of a format in lower case, without literal text, colours and conditions.
fn codes(format: &str) -> String {
    let mut signs = format.chars().map(|sign| sign.to_ascii_lowercase());
    let mut codes = String::new();
    while let Some(sign) = signs.next() {
        match sign {
            ';' => break,
            // A colon belongs to a time also when it is quoted or escaped.
            '"' => {
                if signs.by_ref().take_while(|next| *next != '"').collect::<String>() == ":" {
                    codes.push(':');
                }
            }
            '\\' => codes.extend(signs.next().filter(|next| *next == ':')),
            '_' | '*' => _ = signs.next(),
            '[' => {
                // Elapsed time, as in `[ss]`, is a code too.
                let inner: String = signs.by_ref().take_while(|next| *next != ']').collect();
                if inner.chars().all(|sign| "hms".contains(sign)) {
                    codes += &inner;
                }
            }
            _ => codes.push(sign),
        }
    }
    codes
}

/// Whether the codes have a placeholder for digits. The zeros of `ss.00` are none.
fn has_digits(codes: &str) -> bool {
    let mut before = "";
    let mut rest = codes;
    if let Some((seconds, fraction)) = codes.split_once('0')
        && ends_with_seconds(seconds.trim_end_matches(['.', ',']))
    {
        (before, rest) = (seconds, fraction.trim_start_matches('0'));
    }
    codes.contains("general") || [before, rest].iter().any(|it| it.contains(['0', '#', '?']))
}

/// Whether the codes have a part of a date or a time that no unit has. Then their digits are text,
/// as in `hh:mm:00` and `yyyy-mm-01`.
fn has_date_pattern(codes: &str) -> bool {
    let mut words = codes.split(|sign: char| !sign.is_alphabetic());
    let is_code = |word: &str| {
        word.chars().all(|sign| "ymdhs".contains(sign))
            && ["yy", "mmm", "dd", "hh"].iter().any(|code| word.contains(code))
    };
    let beginnings = ["h:", "h.", "m:", "mm:", "d/m", "d.m", "d-m", "m/d", "m-d"];
    words.any(is_code)
        || codes.contains(":mm")
        || codes.contains(":ss")
        || beginnings.iter().any(|pattern| codes.starts_with(pattern))
}

/// Whether the codes end with seconds, and not with a word such as the currency `Rs`.
fn ends_with_seconds(codes: &str) -> bool {
    let is_word = |sign: char| sign.is_alphabetic() && sign != 'm';
    codes.ends_with('s') && !codes.trim_end_matches('s').ends_with(is_word)
}

#[cfg(test)]
mod tests {
    //! Proves what formats show. The codes are those of ECMA-376, 18.8.31.

    use super::CellFormatKind;

    #[test]
    fn digits_make_a_number_unless_they_are_fractions_of_seconds() {
        let amounts = [
            "#,##0.00 EUR",
            "USD #,##0",
            "0.00 kg",
            "0.0 m²",
            "0.00 s",
            "0 h;-0 h",
            "Rs.0",
            "Rs.0.00",
            "# ?/? mi",
            "[Red][<1]0.0 ms",
            "0.0E+00 kg",
            "General kg",
            "0 days",
            "0.0 mm",
            "0 mm/d",
            "DM 0.00",
            "S/.0.00",
            "0 added",
        ];
        let clocks = [
            "h:mm",
            "mm:ss.0",
            "mmss.0",
            "hh:00",
            "h:mm:00",
            "00:mm:ss",
            r"00\:mm\:ss",
            r#"00":"mm":"ss"#,
            "00:00:ss",
            "[h].00",
            "hh:mm:ss.###",
            "hh:mm:ss,000",
            r"h:mm:ss\.00",
            "[ss].00",
            "[$-de-DE]H:MM AM/PM;@",
            r#"h "days" mm\d"#,
            "[$-409]h:mm:ss.000 AM/PM",
        ];
        let others = [
            "m/d/yy h:mm",
            "mmm h",
            "yyyy-mm-dd hh:mm:00",
            "yyyy-mm-dd hh:mm:ss +0000",
            "yyyy-mm-01",
            "dd/mm/20yy",
            "d.m.2024",
            "mm",
            r#"yyyy-mm-dd"T"hh:mm:ss.000"+00:00""#,
            r"d\#m",
            "dd/mm/yyyy;0",
            "[$-1070000]d/m/yy",
            "General",
            "0.00E+00",
            r#"0 "h""#,
            "",
        ];
        for (formats, shown) in [
            (&amounts[..], CellFormatKind::Amount),
            (&clocks, CellFormatKind::Clock),
            (&others, CellFormatKind::Other),
        ] {
            for format in formats {
                assert_eq!(CellFormatKind::by(format), shown, "{format}");
            }
        }
    }
}
