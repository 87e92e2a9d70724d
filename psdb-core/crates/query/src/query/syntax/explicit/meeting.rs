//! Rewrites the places where a text meets a time.
//!
//! Where the lambda shows which side is the text, that side is read, in a form that the planner
//! knows. Elsewhere, as inside tuples or behind `x or now`, [`reader`] decides while it runs.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::Writer;
use crate::query::syntax::ast::{Argument, Comparator, Kind, Literal, Node};
use crate::query::syntax::known::{Form, Known};
use crate::query::syntax::parser;
use crate::types::Value;

/// The text `x`, as a time if `y` is one.
const BESIDE_TIME: &str = "datetime.fromisoformat(x) if isinstance(y, datetime) and len(x) >= 10 \
    else datetime.date.fromisoformat(x) if isinstance(y, datetime.date) and len(x) == 10 else x";
/// The text of a time with hours.
const WITH_HOURS: &str = r"[0-9]{4}[-W0-9]{4,6}.[0-9]{2}[0-9:.,]*(Z|[-+][0-9:.]+)?";

/// `k`, or `x` if that is the same time.
const KEY: &str = "x if k != x and f(f, x, k) == f(f, k, x) else k";

/// The methods that look for their first argument.
const SEARCHES: [&str; 3] = ["get", "count", "index"];
/// The methods that compare the elements of two sets.
const OF_SETS: [&str; 6] =
    ["intersection", "difference", "symmetric_difference", "issubset", "issuperset", "isdisjoint"];

/// An expression, and what is known of it.
type Operand<'a> = (&'a mut Node, &'a Known);

/// The condition that a collection has only texts of times, which Python can order.
fn are_ordered(texts: &str, own: &str) -> String {
    // 1 for a time with an offset, 2 for one without, and `False` for any other value.
    let kind = format!(
        "type({own}) is str and bool(re.fullmatch('{WITH_HOURS}', {own})) \
         and 1 + ({}.tzinfo is None)",
        Form::Time.reading(own)
    );
    format!("{{{kind} for {own} in {texts}}} in ({{1}}, {{2}})")
}

/// A lambda that takes itself, `x` and `y`. It returns `x` with `rule` applied to each text inside,
/// beside what `y` has in its place. It leaves out what is not in [`Writer::places`].
fn reader(rule: &str, places: &str) -> String {
    let inside = |key| format!("m is True or m.get({key}, m.get(None))");
    let (item, value, key) = (inside("i"), inside("k"), inside("None"));
    let same = format!(
        "k if k in y else min({{b for b in y if f(f, k, b, {key}) == f(f, b, k, {key})}} or [k])"
    );
    format!(
        "lambda f, x, y, m={places}: x if not m \
         else (({rule}) if x[:4].isdigit() else x) if isinstance(x, str) \
         else (list if isinstance(x, list) else tuple)(\
         [f(f, a, b, {item}) for i, (a, b) in enumerate(zip(x, [*y, *x]))]) \
         if isinstance(x, (list, tuple)) and isinstance(y, (list, tuple)) \
         else {{f(f, k, o, {key}): f(f, v, y.get(o), {value}) \
         for k, v in x.items() for o in [{same}]}} if isinstance(x, dict) and isinstance(y, dict) \
         else {{f(f, k, {same}, {key}) for k in x}} \
         if isinstance(x, set) and isinstance(y, set) else x"
    )
}

/// Whether this is a call with the [`reader`] of texts beside times.
pub(super) fn is_written(node: &Node) -> bool {
    static PARSED: LazyLock<Node> = LazyLock::new(|| {
        parser::parse(&format!("lambda X: {}", reader(BESIDE_TIME, "True"))).expect("a template").1
    });
    matches!(&node.kind, Kind::Call(_, given) if given.len() == 3 && given[0].value == *PARSED)
}

/// Whether these have only texts, of which some are computed times.
fn are_texts<'k>(values: impl IntoIterator<Item = &'k Known>) -> bool {
    Known::made_of(values) != Known::Mixed
}

/// The values that are in one place of all items of a list that is ordered.
struct Column<'c> {
    /// The template of their list.
    values: String,
    /// For each column of texts so far, the condition that they can be ordered as times.
    conditions: &'c mut Vec<String>,
}

/// The column of the item `at` of the values of `column`, or else of all their items.
fn inner<'c>(
    column: &'c mut Option<Column<'_>>,
    own: &str,
    at: Option<usize>,
) -> Option<Column<'c>> {
    let Column { values, conditions } = column.as_mut()?;
    let values = match at {
        Some(at) => format!("[{own}[{at}] for {own} in {values} if {own}]"),
        None => format!("[{own}i for {own} in {values} if {own} for {own}i in {own}]"),
    };
    Some(Column { values, conditions })
}

impl Writer<'_> {
    /// Reads the texts of computed times, at any depth.
    pub(super) fn read_computed(&mut self, node: &mut Node, known: &Known) {
        self.read_texts(node, known, None);
    }

    /// As [`Writer::read_computed`]. The texts of a `column` stay texts unless its condition holds.
    fn read_texts(&mut self, node: &mut Node, known: &Known, mut column: Option<Column<'_>>) {
        let own = self.own.clone();
        match (&mut node.kind, known) {
            _ if !known.has_computed_text() || self.copied > super::COPIED_BYTES => {}
            (_, Known::Text(form)) => {
                let mut template = format!("X and ({})", form.reading("X"));
                if let Some(Column { values, conditions }) = column {
                    template = format!("{template} if {own}s[{}] else X", conditions.len());
                    conditions.push(are_ordered(&format!("{values} if {own} is not None"), &own));
                }
                self.write(node, &template, None);
            }

            // What is written out is changed in place.
            (Kind::Tuple(items) | Kind::List(items), Known::Items(each)) => {
                for (at, (item, known)) in items.iter_mut().zip(each).enumerate() {
                    self.read_texts(item, known, inner(&mut column, &own, Some(at)));
                }
            }

            // Any other container is copied, unless it is null or empty.
            (_, Known::Items(each)) => {
                let items: Vec<_> = (0..each.len()).map(|at| format!("X[{at}]")).collect();
                let mut list = node.clone();
                self.write(&mut list, &format!("[{}]", items.join(", ")), None);
                self.read_texts(&mut list, known, column);
                self.write(node, "X and type(X)(Y)", Some(&list));
            }
            (_, Known::List(item) | Known::Set(item)) => {
                let mut element = Node::new(Kind::Name(own.clone()), node.column);
                self.read_texts(&mut element, item, inner(&mut column, &own, None));
                let template = match known {
                    Known::Set(_) => format!("{{Y for {own} in X}}"),
                    _ => format!("X and type(X)([Y for {own} in X])"),
                };
                self.write(node, &template, Some(&element));
            }
            (_, Known::Fields { fields, .. }) => {
                let mut entries = vec![(None, node.clone())];
                for (name, known) in fields.iter().filter(|it| it.1.has_computed_text()) {
                    let (name, mut field) = (Node::of_value(&name.as_str().into()), node.clone());
                    self.write(&mut field, "X and X[Y]", Some(&name));
                    self.read_computed(&mut field, known);
                    entries.push((Some(name), field));
                }
                self.write(node, "X and Y", Some(&Node::new(Kind::Dict(entries), node.column)));
            }
            _ => {}
        }
    }

    /// Where one of two values has a computed time: `True`, `False`, or a dict that says it for
    /// each position or field. Its key `None` stands for all others.
    fn places(&mut self, a: &Known, b: &Known) -> Node {
        let has_time = a.has_time() || b.has_time();
        if !has_time || [a, b].iter().any(|it| matches!(it, Known::Text(_))) {
            return Node::of_value(&has_time.into());
        }

        // Each position of one list meets all of the other's item, so this can be their product.
        let mut entries = Vec::new();
        let mut add = |key: Value, part: &dyn Fn(&Known) -> Known| {
            if self.copied <= super::COPIED_BYTES {
                let [a, b] = [a, b].map(part);
                self.copied += size_of::<Known>() + a.size_bytes() + b.size_bytes();
                entries.push((Some(Node::of_value(&key)), self.places(&a, &b)));
            }
        };
        let length = |it: &Known| if let Known::Items(items) = it { items.len() } else { 0 };
        for at in 0..length(a).max(length(b)) {
            add(Value::Int(at as i128), &|it| match it {
                Known::Items(items) => items.get(at).cloned().unwrap_or(Known::Nothing),
                Known::Fields { .. } => Known::Data, // As `item`, without a copy of the fields.
                other => other.clone().item(),
            });
        }
        let fields =
            [a, b].map(|it| if let Known::Fields { fields, .. } = it { &fields[..] } else { &[] });
        for name in fields.into_iter().flatten().map(|it| &*it.0).collect::<BTreeSet<_>>() {
            add(name.into(), &|it| it.field(name));
        }
        if [a, b].iter().any(|it| matches!(it, Known::List(_) | Known::Set(_))) {
            add(Value::Null, &|it| it.clone().item());
        }
        Node::new(Kind::Dict(entries), 0)
    }

    /// Returns a call that computes `body` of `x` and `y`, with a [`reader`] as `f`. That gets
    /// the values that are `compared`.
    fn while_running(
        &mut self,
        (x, a): Operand<'_>,
        body: &str,
        (y, b): Operand<'_>,
        compared: [&Known; 2],
    ) -> Node {
        let beside_text =
            format!("datetime.fromisoformat(x) if {} else x", are_ordered("(x, y)", "t"));
        let (rule, mut read) = if are_texts([a, b]) {
            (&*beside_text, self.places(compared[0], compared[1]))
        } else {
            (BESIDE_TIME, Node::of_value(&true.into()))
        };
        self.write(&mut read, &reader(rule, "X"), None);
        self.copied += super::printer::print_expression(&read).len();

        let mut call = x.clone();
        self.write(&mut call, &format!("(lambda f, x, y: {body})(X, Y)"), Some(y));
        if let Kind::Call(_, arguments) = &mut call.kind {
            arguments.insert(0, Argument { name: None, value: read });
        }
        call
    }

    /// Returns `operation`, whose two `{}` are the operands with their texts read.
    fn beside(&mut self, left: Operand<'_>, operation: &str, right: Operand<'_>) -> Node {
        let body = operation.replacen("{}", "f(f, x, y)", 1).replacen("{}", "f(f, y, x)", 1);
        let compared = [left.1, right.1];
        self.while_running(left, &body, right, compared)
    }

    /// As [`Writer::beside`], for an operation whose result may have elements of two sets. Texts
    /// stay texts there. Also returns what is known of the result.
    pub(super) fn combine(
        &mut self,
        left: Operand<'_>,
        operation: &str,
        right: Operand<'_>,
    ) -> (Node, Known) {
        if !are_texts([left.1, right.1]) {
            return (self.beside(left, operation, right), Known::Mixed);
        }
        let respelled = "({min({a for a in x if f(f, a, b) == f(f, b, a)} or [b]) for b in y - x} \
            | (x & y) if isinstance(x, set) and isinstance(y, set) else y)";
        let body = operation.replacen("{}", "x", 1).replacen("{}", respelled, 1);
        let known = left.1.clone().or(right.1.clone());
        let items = [left.1, right.1].map(|it| it.clone().item());
        (self.while_running(left, &body, right, items.each_ref()), known)
    }

    /// Makes a container have `key`, if it has the same time in another form.
    pub(super) fn search(
        &mut self,
        (key, a): Operand<'_>,
        (container, b): (&mut Node, &mut Known),
    ) {
        let item = b.clone().item();
        if !is_written(container) && a.meets(&item, self.guesses) {
            let with_key = format!(
                "y if isinstance(y, str) else {{{KEY}: v for k, v in y.items()}} \
                 if isinstance(y, dict) else {{{KEY} for k in y}} if isinstance(y, set) \
                 else [{KEY} for k in y]"
            );
            *container = self.while_running((key, a), &with_key, (container, b), [a, &item]);
            *b = Known::Mixed;
        }
    }

    /// The call of a method, whose parts are visited.
    pub(super) fn method(&mut self, node: &mut Node, mut owner: Known, given: &[Known]) -> Known {
        let Kind::Call(function, arguments) = &mut node.kind else { return Known::Other };
        let Kind::Attribute(target, method) = &mut function.kind else { return Known::Other };
        let (Some(Argument { value, .. }), Some(first)) = (arguments.first_mut(), given.first())
        else {
            return owner.result_of(method, given);
        };

        if SEARCHES.contains(&method.as_str()) && !matches!(owner, Known::Name(_)) {
            self.search((value, first), (target, &mut owner));
        } else if OF_SETS.contains(&method.as_str()) && given.len() == 1 {
            let other = Known::Set(Box::new(first.clone().item()));
            if owner.meets(&other, self.guesses) {
                self.write(value, "set(X)", None);
                let operation = format!("{{}}.{method}({{}})");
                let (written, known) = self.combine((target, &owner), &operation, (value, &other));
                *node = written;
                return known;
            }
        }
        match &value.kind {
            Kind::Constant(Literal::Str(name)) if method == "get" => {
                owner.field(name).or(given.get(1).cloned().unwrap_or(Known::Nothing))
            }
            _ => owner.result_of(method, given),
        }
    }

    /// Makes `min`, `max` or `sorted` order by time.
    pub(super) fn order(&mut self, arguments: &mut Vec<Argument>, given: &mut Vec<Known>) {
        let values = arguments.iter().filter(|it| it.name.is_none());
        let values: Vec<_> = values.map(|it| it.value.clone()).collect();
        if let Some(at) = arguments.iter().position(|it| it.name.as_deref() == Some("key")) {
            let result = match (&given[at], &given[..values.len()]) {
                (Known::Name(name), [items]) => {
                    Known::result_of_function(name, vec![items.clone().item()])
                }
                (Known::Name(name), each) => {
                    Known::result_of_function(name, vec![Known::Items(each.to_vec()).item()])
                }
                (result, _) => result.clone(),
            };
            if !matches!(arguments[at].value.kind, Kind::Constant(Literal::None)) {
                return self.order_by(values, (&mut arguments[at].value, &result));
            }
            arguments.remove(at);
            given.remove(at);
        }
        let (items, item) = match (&values[..], given.first()) {
            ([items], Some(known)) if !matches!(items.kind, Kind::Starred(_)) => {
                (items.clone(), known.clone().item())
            }
            _ if !are_texts(&*given) => {
                let nodes = arguments.iter_mut().map(|it| &mut it.value);
                return self.same_form(nodes.zip(given).collect());
            }
            _ => {
                let item = Known::common_form(given.iter()).map(Known::Text);
                let item = item.unwrap_or_else(|| Known::Items(given.clone()).item());
                (Node::new(Kind::List(values), 0), item)
            }
        };
        if !item.has_computed_text() {
            return;
        }

        // A key cannot order a set, because equal keys would show the order of its elements.
        if let [Known::Set(_), ..] = given[..] {
            self.write(&mut arguments[0].value, "sorted(X)", None);
        }
        let key = self.key_for(items, "X", &item);
        arguments.push(Argument { name: Some("key".into()), value: key });
        given.push(Known::Other);
    }

    /// Makes the caller's own key return times. `values` are the arguments without a name.
    fn order_by(&mut self, mut values: Vec<Node>, (key, result): Operand<'_>) {
        if !result.has_computed_text() {
            return;
        }
        let items = match &values[..] {
            [items] if !matches!(items.kind, Kind::Starred(_)) => values.remove(0),
            _ => Node::new(Kind::List(values), 0),
        };
        let own = self.own.clone();
        let reading = self.key_for(items, &format!("map({own}k, X)"), result);
        let both = format!("(lambda {own}r: lambda {own}: {own}r({own}k({own})))(Y)");
        self.write(key, &format!("(lambda {own}k: {both})(X)"), Some(&reading));
    }

    /// Returns a function that reads the texts in one of the `keys`, a template of `items`.
    fn key_for(&mut self, mut items: Node, keys: &str, known: &Known) -> Node {
        let own = self.own.clone();
        let mut read = Node::new(Kind::Name(own.clone()), 0);
        let mut conditions = Vec::new();
        let column = Column { values: keys.into(), conditions: &mut conditions };
        self.read_texts(&mut read, known, Some(column));
        let template = format!("(lambda {own}s: lambda {own}: Y)([{}])", conditions.join(", "));
        self.write(&mut items, &template, Some(&read));
        items
    }

    /// Reads as times the texts among values that meet a time.
    pub(super) fn same_form(&mut self, operands: Vec<(&mut Node, &mut Known)>) {
        let Some(common) = Known::common_form(operands.iter().map(|it| &*it.1)) else { return };
        for (node, known) in operands {
            if let Some(form) = known.form_to_read(common) {
                self.read(node, form);
                *known = Known::Time(form);
            }
        }
    }

    pub(super) fn compare(&mut self, node: &mut Node) -> Known {
        let Kind::Compare(first, rest) = &mut node.kind else { return Known::Other };
        let comparators: Vec<_> = rest.iter().map(|it| it.0).collect();
        let mut operands: Vec<_> =
            std::iter::once(&mut **first).chain(rest.iter_mut().map(|it| &mut it.1)).collect();
        let mut known: Vec<_> = operands.iter_mut().map(|it| self.node(it)).collect();
        let has_live_time = known.iter().any(|it| matches!(it, Known::Time(_)));
        if has_live_time && comparators.iter().all(|it| is_order(*it)) {
            self.same_form(operands.iter_mut().map(|it| &mut **it).zip(&mut known).collect());
        }

        let meets = |at: usize| match comparators[at] {
            Comparator::Is | Comparator::IsNot => false,
            it if is_membership(it) && is_written(operands[at + 1]) => false,
            it if is_membership(it) => known[at].meets(&known[at + 1].clone().item(), self.guesses),
            _ => known[at].meets(&known[at + 1], self.guesses),
        };
        let meetings: Vec<_> = (0..comparators.len()).map(meets).collect();
        if !meetings.contains(&true) {
            return Known::Plain;
        }

        // `a == b == c` becomes `a == b and b == c`.
        let mut tests = Vec::new();
        for (at, comparator) in comparators.into_iter().enumerate() {
            let (mut test, mut right) = (operands[at].clone(), operands[at + 1].clone());
            let (a, b) = (&known[at], &known[at + 1]);
            let plain = format!("X {} Y", comparator.symbol());
            if at > 0 {
                self.copied += super::printer::print_expression(&test).len();
            }
            match comparator {
                _ if !meetings[at] => self.write(&mut test, &plain, Some(&right)),
                it if !is_order(it) && self.equality((&mut test, a), it, (&right, b)) => {}
                it if is_membership(it) => {
                    self.search((&mut test, a), (&mut right, &mut b.clone()));
                    self.write(&mut test, &plain, Some(&right));
                }
                it => {
                    let operation = format!("{{}} {} {{}}", it.symbol());
                    test = self.beside((&mut test, a), &operation, (&mut right, b));
                    // So a second pass sees that this is no time.
                    self.write(&mut test, "X is True", None);
                }
            }
            tests.push(test);
        }
        *node = match tests.len() {
            1 => tests.remove(0),
            _ => Node::new(Kind::And(tests), node.column),
        };
        Known::Plain
    }

    /// Whether an expression that is known as a time is one for every document, and never a null.
    fn is_never_null(&self, node: &Node) -> bool {
        match &node.kind {
            Kind::Name(name) => {
                ["now", "datetime", "date"].contains(&&**name) && !self.is_variable(name)
            }
            Kind::Attribute(_, name) if ["date", "replace", "astimezone"].contains(&&**name) => {
                true
            }
            Kind::Attribute(inner, _) | Kind::Call(inner, _) => self.is_never_null(inner),
            Kind::Binary(_, a, b) => self.is_never_null(a) || self.is_never_null(b),
            _ => false,
        }
    }

    /// Makes `left` the whole test, if that compares a text with a time. Unlike an order, it raises
    /// for no value of another type.
    fn equality(
        &mut self,
        (left, a): Operand<'_>,
        comparator: Comparator,
        (right, b): (&Node, &Known),
    ) -> bool {
        let is_membership = is_membership(comparator);
        let item = if is_membership { b.clone().item() } else { b.clone() };
        let Some(common) = Known::common_form([a, &item].into_iter()) else { return false };
        let [x, y] = [a, &item].map(|known| known.form_to_read(common));
        // A null would not pass the test of a text, and has to equal a null.
        let are_times = match &right.kind {
            Kind::List(items) | Kind::Tuple(items) | Kind::Set(items) => {
                items.iter().all(|it| self.is_never_null(it))
            }
            _ => self.is_never_null(right),
        };
        let own = self.own.clone();
        let mut template = match (x, y) {
            (Some(form), None) if are_times => {
                let symbol = if is_membership { "in" } else { "==" };
                format!("{} and ({}) {symbol} Y", form.test("X"), form.reading("X"))
            }
            _ if !self.is_never_null(left) || matches!(b, Known::Set(_)) => return false,
            (None, Some(form)) if is_membership => {
                format!("any({} and X == ({}) for {own} in Y)", form.test(&own), form.reading(&own))
            }
            (None, Some(form)) => format!("{} and X == ({})", form.test("Y"), form.reading("Y")),
            _ => return false,
        };
        if matches!(comparator, Comparator::NotEqual | Comparator::NotIn) {
            template = format!("not ({template})");
        }
        self.write(left, &template, Some(right));
        true
    }
}

fn is_order(comparator: Comparator) -> bool {
    use Comparator::{Greater, GreaterEqual, Less, LessEqual};
    matches!(comparator, Less | LessEqual | Greater | GreaterEqual)
}

fn is_membership(comparator: Comparator) -> bool {
    matches!(comparator, Comparator::In | Comparator::NotIn)
}

#[cfg(test)]
mod tests {
    //! Proves that the limit holds while a lambda is written, not only afterwards.

    use super::super::{COPIED_BYTES, printer};
    use super::*;

    #[test]
    fn the_places_of_two_long_lists_stop_at_the_limit() {
        let mut writer = Writer {
            values: &|_| None,
            variables: Vec::new(),
            own: "time_".into(),
            guesses: true,
            is_changed: false,
            copied: 0,
            hidden: BTreeSet::new(),
        };
        let many = |item| Known::Items(vec![item; 1_000]);
        let time = Known::Text(Form::Time);
        let places = writer.places(&many(Known::list(time.clone())), &Known::list(many(time)));
        assert!(writer.copied > COPIED_BYTES);
        assert!(printer::print_expression(&places).len() < COPIED_BYTES);
    }
}
