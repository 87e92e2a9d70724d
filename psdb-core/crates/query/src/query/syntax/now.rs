//! Writes the present time into a lambda as a constant.
//!
//! ```text
//! now                 datetime.fromisoformat("2024-02-29T12:30:15.250Z")
//! datetime.now(tz)    datetime.fromtimestamp(now.timestamp(), tz)
//! date.today()        date.fromtimestamp(now.timestamp())
//! ```
//! The client reads its clock once for a request, and sends the time as the hidden parameter
//! [`NOW`]. So all lambdas, shards and replicas have the same time, and none reads a clock.
//!
//! **See also:** `bind`, which finds these expressions.

use super::ast::{Argument, Kind, Node};

/// The name of the parameter that has the time as text. No lambda can have this name.
pub(crate) const NOW: &str = "<now>";

/// False if a lambda certainly does not use the present time.
pub(crate) fn may_be_in(text: &str) -> bool {
    text.contains("now") || text.contains("today")
}

/// The function that returns, for a timestamp, what the function `name` of `datetime` returns for
/// the present time.
pub(crate) fn of_timestamp(name: &str) -> Option<&'static str> {
    match name {
        "now" | "today" => Some("fromtimestamp"),
        "utcnow" => Some("utcfromtimestamp"),
        _ => None,
    }
}

/// `target.name(arguments)`.
pub(super) fn call(target: Node, name: &str, arguments: Vec<Argument>) -> Node {
    let column = target.column;
    let function = Node::new(Kind::Attribute(Box::new(target), name.to_owned()), column);
    Node::new(Kind::Call(Box::new(function), arguments), column)
}

/// The time that has this text.
pub(super) fn read(text: Node) -> Node {
    let datetime = Node::new(Kind::Name("datetime".to_owned()), 0);
    call(datetime, "fromisoformat", vec![Argument { name: None, value: text }])
}
