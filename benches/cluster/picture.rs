//! Draws rates as bars, in SVG.

const ROW_HEIGHT: usize = 22;
const LONGEST_BAR: f64 = 380.0;
/// The first bar of a group has the first colour.
const COLOURS: [&str; 3] = ["#1f6feb", "#8bb9f8", "#8c959f"];

/// A title, and rates with their names. Each group has its own scale.
pub type Group = (String, Vec<(&'static str, f64)>);

pub fn bars(groups: &[Group]) -> String {
    let mut shapes = Vec::new();
    let mut y = 0;
    for (title, rates) in groups {
        y += ROW_HEIGHT + 8;
        shapes.push(format!(r#"<text x="12" y="{y}" font-weight="bold">{title}</text>"#));

        let most = rates.iter().map(|(_, rate)| *rate).fold(0.0, f64::max);
        for ((name, rate), colour) in rates.iter().zip(COLOURS) {
            y += ROW_HEIGHT;
            let top = y - 13;
            let width = (LONGEST_BAR * rate / most).round();
            shapes.push(format!(r#"<text x="24" y="{y}">{name}</text>"#));
            shapes.push(format!(
                r#"<rect x="160" y="{top}" width="{width}" height="16" fill="{colour}"/>"#
            ));
            shapes.push(format!(r#"<text x="{}" y="{y}">{rate:.0}/s</text>"#, width + 168.0));
        }
    }

    let size = format!(r#"width="640" height="{}""#, y + ROW_HEIGHT);
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">
<rect {size} fill="white"/>
{}
</svg>
"#,
        shapes.join("\n")
    )
}
