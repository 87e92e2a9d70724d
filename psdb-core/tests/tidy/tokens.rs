//! `Tokens`: what the rules need from the tokens of a file.
//!
//! It reads tokens and not a syntax tree, so that it also sees the inside of macros. Imports are
//! expanded: `use tokio::{sync::mpsc, time}` names `tokio::sync::mpsc` and `tokio::time`.
//!
//! **Not supported:** renamed imports. After `use std::fs as disk`, a later `disk::read` is not
//! recognized, but the import is.

use std::ops::Range;

use proc_macro2::TokenTree::{self, Group, Ident, Punct};
use proc_macro2::{Delimiter, LexError, Spacing, Span, TokenStream};
use syn::parse::{Parse, ParseStream, Parser};
use syn::{Item, ItemMod, ItemUse, Stmt, UseName, UsePath, UseRename, UseTree};

/// The findings in one file, with offsets in bytes. Unlike tokens, threads can share them.
#[derive(Default)]
pub(crate) struct Tokens {
    pub(crate) paths: Vec<NamedPath>,
    /// Every macro call, with the first two tokens of its body.
    pub(crate) macros: Vec<(NamedPath, String)>,
    /// The offset of every `.unwrap()`.
    pub(crate) unwraps: Vec<usize>,
    /// The code under `#[cfg(test)]`, attributes included.
    pub(crate) tests: Vec<Range<usize>>,
    /// The name and the place of every `mod name;` under `#[cfg(test)]`.
    pub(crate) test_modules: Vec<(String, Range<usize>)>,
    /// The text with spaces in place of all code.
    pub(crate) comments: Vec<u8>,
    /// How many `mod name { .. }` are around the token that is being read.
    inline_modules: usize,
}

/// A path, such as `std::fs::File`, and where it begins.
#[derive(Clone)]
pub(crate) struct NamedPath {
    pub(crate) offset: usize,
    pub(crate) text: String,
    /// How many `mod name { .. }` are around it.
    pub(crate) inline_modules: usize,
}

impl NamedPath {
    pub(crate) fn starts_with(&self, prefix: &str) -> bool {
        self.text.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    }
}

impl Tokens {
    pub(crate) fn read(text: &str) -> Result<Self, LexError> {
        let mut found = Self { comments: text.into(), ..Self::default() };
        found.scan(text.parse()?, false);
        Ok(found)
    }

    /// Visits all tokens. If they are `known`, they belong to something that is recorded already.
    fn scan(&mut self, stream: TokenStream, known: bool) {
        let tokens: Vec<_> = stream.into_iter().collect();
        let mut next = if known { tokens.len() } else { 0 };
        for (at, token) in tokens.iter().enumerate() {
            // The lexer turns a doc comment into an attribute that has the span of the comment.
            let Range { start, end } = token.span().byte_range();
            if matches!(self.comments[start..], [b'/', b'/' | b'*', ..]) {
                continue;
            }

            let known = at < next;
            if !known {
                next = at + self.record(&tokens[at..], start);
            }
            if let Group(group) = token {
                let is_module = matches!(&tokens[..at], [.., Ident(word), _] if word == "mod");
                self.inline_modules += usize::from(is_module);
                self.scan(group.stream(), known);
                self.inline_modules -= usize::from(is_module);
                (self.comments[start], self.comments[end - 1]) = (b' ', b' ');
            } else {
                let code = self.comments[start..end].iter_mut();
                code.filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
            }
        }
    }

    /// Records what `tokens` begin with, and returns how many of them need no further look.
    fn record(&mut self, tokens: &[TokenTree], offset: usize) -> usize {
        if matches!(&tokens[0], Ident(word) if word == "use")
            && let Some(end) = tokens.iter().position(|token| is(token, ';'))
            && let Some((import, count)) = parse_start::<ItemUse>(&tokens[..=end])
        {
            self.import(&import.tree, "", None);
            return count;
        }
        match tokens {
            [Ident(first), ..] => return self.path(first.to_string(), tokens, offset),
            [quote, Ident(_), ..] if is(quote, '\'') => return 2,
            [dot, Ident(name), Group(arguments), ..] if is(dot, '.') && name == "unwrap" => {
                self.unwraps.extend(arguments.stream().is_empty().then_some(offset));
            }
            // An inner attribute covers everything that follows.
            [hash, bang, attribute, ..] if is(hash, '#') && is(bang, '!') && is_test(attribute) => {
                self.tests.push(offset..end_of(tokens));
            }
            [hash, attribute, ..] if is(hash, '#') && is_test(attribute) => {
                self.test_item(tokens, offset);
            }
            _ => {}
        }
        1
    }

    fn path(&mut self, mut text: String, tokens: &[TokenTree], offset: usize) -> usize {
        let mut rest = &tokens[1..];
        while let [Punct(colon), second, Ident(part), after @ ..] = rest
            && (colon.as_char(), colon.spacing()) == (':', Spacing::Joint)
            && is(second, ':')
        {
            text = format!("{text}::{part}");
            rest = after;
        }

        let path = NamedPath { offset, text, inline_modules: self.inline_modules };
        if let [bang, Group(body), ..] = rest
            && is(bang, '!')
        {
            let opening = body.stream().into_iter().take(2).map(|token| token.to_string());
            self.macros.push((path.clone(), opening.collect()));
        }
        self.paths.push(path);
        tokens.len() - rest.len()
    }

    /// Expands a tree of imports. A path begins at `start`; in a list, at its own element.
    fn import(&mut self, tree: &UseTree, prefix: &str, start: Option<Span>) {
        let (span, name) = match tree {
            UseTree::Path(UsePath { ident, tree, .. }) => {
                let start = start.unwrap_or(ident.span());
                return self.import(tree, &format!("{prefix}{ident}::"), Some(start));
            }
            UseTree::Group(list) => {
                return list.items.iter().for_each(|tree| self.import(tree, prefix, None));
            }
            UseTree::Name(UseName { ident }) | UseTree::Rename(UseRename { ident, .. }) => {
                (ident.span(), ident.to_string())
            }
            UseTree::Glob(glob) => (glob.star_token.span, "*".to_owned()),
        };
        let offset = start.unwrap_or(span).byte_range().start;
        let text = format!("{prefix}{name}");
        self.paths.push(NamedPath { offset, text, inline_modules: self.inline_modules });
    }

    fn test_item(&mut self, tokens: &[TokenTree], offset: usize) {
        // What is no item or statement is a field, a variant, an argument or an arm.
        let ends = |token: &TokenTree| match token {
            Group(group) => group.delimiter() == Delimiter::Brace,
            token => is(token, ',') || is(token, ';'),
        };
        let (statement, count) = parse_start::<Stmt>(tokens).unzip();
        let count = count.or_else(|| tokens.iter().position(ends).map(|last| last + 1));
        let range = offset..end_of(&tokens[..count.unwrap_or(tokens.len())]);

        if let Some(Stmt::Item(Item::Mod(ItemMod { ident, content: None, .. }))) = statement {
            self.test_modules.push((ident.to_string(), range.clone()));
        }
        self.tests.push(range);
    }
}

/// The `T` that `tokens` begin with, and how many tokens it has.
fn parse_start<T: Parse>(tokens: &[TokenTree]) -> Option<(T, usize)> {
    let parser = |input: ParseStream<'_>| Ok((input.parse()?, input.parse::<TokenStream>()?));
    let (parsed, rest) = parser.parse2(tokens.iter().cloned().collect()).ok()?;
    Some((parsed, tokens.len() - rest.into_iter().count()))
}

/// Whether the token is the `[cfg(..)]` of code for tests.
fn is_test(attribute: &TokenTree) -> bool {
    let text = attribute.to_string();
    let has = |word| text.split([' ', ',', '(', ')']).any(|found| found == word);
    has("[cfg") && has("test") && !has("not")
}

fn is(token: &TokenTree, punctuation: char) -> bool {
    matches!(token, Punct(found) if found.as_char() == punctuation)
}

fn end_of(tokens: &[TokenTree]) -> usize {
    tokens.last().map_or(0, |last| last.span().byte_range().end)
}
