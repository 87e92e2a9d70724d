//! A tree of steps that shows how a query runs. People read it, and programs can search it.
//!
//! ```text
//! first 10
//! └─ merge by _id
//!    ├─ shards 0, 2
//!    │  └─ index role where role == 'Dev' (about 40 documents expected)
//!    └─ shard 1
//!       └─ scan of all documents (about 70 documents expected)
//! ```
//! A step has a kind for programs, a line of text for people, facts such as numbers, and the steps
//! from which it takes its documents. Code that passes a tree on or prints it does not need to know
//! the kinds and the facts.
//!
//! Facts called `estimated_...` are expected numbers. They are added up when equal trees of several
//! shards become one, and they are printed after the text of the step.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::Value;

/// The names of facts that are expected numbers begin with this.
const ESTIMATED: &str = "estimated_";

/// One step, and the steps from which it takes its documents.
///
/// # Examples
///
/// ```
/// # use psdb_core_query as psdb_core;
/// use psdb_core::Value;
/// use psdb_core::query::PlanTree;
///
/// let scan = PlanTree::new("scan", "scan of all documents").fact("rows", Value::Int(7));
/// let tree = PlanTree::new("limit", "first 3").over([scan]);
/// assert_eq!(tree.to_string(), "first 3\n└─ scan of all documents\n");
/// let json = r#"{"step": "limit", "text": "first 3", "inputs": [{"step": "scan", "text": "scan of all documents", "rows": 7}]}"#;
/// assert_eq!(tree.to_value().to_json(), json);
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlanTree {
    /// The kind of the step in one word, such as `scan`.
    pub step: String,
    /// The step in words, in one line.
    pub text: String,
    /// Facts for programs, by name.
    pub facts: Vec<(String, Value)>,
    /// The steps from which this one takes its documents.
    #[serde(deserialize_with = "crate::types::nested")]
    pub inputs: Vec<PlanTree>,
}

impl PlanTree {
    /// The first step of this kind, if there is one.
    pub fn find(&self, step: &str) -> Option<&PlanTree> {
        if self.step == step {
            return Some(self);
        }
        self.inputs.iter().find_map(|input| input.find(step))
    }

    /// The fact called `name`.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.facts.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// The tree as a JSON object: `step`, `text`, the facts, and `inputs` if there are any.
    pub fn to_value(&self) -> Value {
        let mut fields = vec![
            ("step".to_owned(), Value::String(self.step.clone())),
            ("text".to_owned(), Value::String(self.text.clone())),
        ];
        fields.extend(self.facts.iter().cloned());
        if !self.inputs.is_empty() {
            let inputs = self.inputs.iter().map(PlanTree::to_value).collect();
            fields.push(("inputs".to_owned(), Value::Array(inputs)));
        }
        Value::Object(fields)
    }

    /// Writes the tree, with `first` before its first line and `rest` before all others.
    fn write(&self, f: &mut fmt::Formatter<'_>, first: &str, rest: &str) -> fmt::Result {
        write!(f, "{first}{}", self.text)?;
        for (name, value) in &self.facts {
            if let (Some(what), Value::Int(number)) = (name.strip_prefix(ESTIMATED), value) {
                let what = if *number == 1 { what.trim_end_matches('s') } else { what };
                write!(f, " (about {number} {what} expected)")?;
            }
        }
        writeln!(f)?;
        for (position, input) in self.inputs.iter().enumerate() {
            let last = position + 1 == self.inputs.len();
            let (branch, line) = if last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            input.write(f, &format!("{rest}{branch}"), &format!("{rest}{line}"))?;
        }
        Ok(())
    }
}

#[doc(hidden)]
impl PlanTree {
    /// A step without facts and inputs.
    pub fn new(step: &str, text: impl Into<String>) -> PlanTree {
        PlanTree { step: step.to_owned(), text: text.into(), facts: Vec::new(), inputs: Vec::new() }
    }

    /// Adds a fact to the step.
    #[must_use]
    pub fn fact(mut self, name: &str, value: Value) -> PlanTree {
        self.facts.push((name.to_owned(), value));
        self
    }

    /// Adds steps from which this one takes its documents.
    #[must_use]
    pub fn over(mut self, inputs: impl IntoIterator<Item = PlanTree>) -> PlanTree {
        self.inputs.extend(inputs);
        self
    }

    /// Whether the other tree has the same steps. Facts are not compared.
    pub fn has_steps_of(&self, other: &PlanTree) -> bool {
        let mut inputs = self.inputs.iter().zip(&other.inputs);
        self.step == other.step
            && self.text == other.text
            && self.inputs.len() == other.inputs.len()
            && inputs.all(|(ours, theirs)| ours.has_steps_of(theirs))
    }

    /// Adds the estimates of another tree that has the same steps.
    pub fn add_estimates(&mut self, other: &PlanTree) {
        for (name, value) in &mut self.facts {
            let theirs = other.facts.iter().find(|(known, _)| known == name);
            if let (Value::Int(ours), Some((_, Value::Int(theirs)))) = (value, theirs)
                && name.starts_with(ESTIMATED)
            {
                *ours += theirs;
            }
        }
        for (input, theirs) in self.inputs.iter_mut().zip(&other.inputs) {
            input.add_estimates(theirs);
        }
    }
}

impl fmt::Display for PlanTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, "", "")
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the branches of a tree are drawn correctly.

    use super::PlanTree;

    #[test]
    fn branches_are_drawn_beside_each_other() {
        let part = |shard: u32| {
            let scan = PlanTree::new("scan", "scan");
            PlanTree::new("shards", format!("shard {shard}")).over([scan])
        };
        let tree = PlanTree::new("merge", "merge by _id").over([part(0), part(1)]);
        let expected = "\
merge by _id
├─ shard 0
│  └─ scan
└─ shard 1
   └─ scan
";
        assert_eq!(tree.to_string(), expected);
    }
}
