//! The sorting algorithm of `sorted()`. It makes the same comparisons in the same order as CPython
//! 3.11.
//!
//! The algorithm is Tim Peters' merge sort with the merge policy of Munro and Wild's powersort
//! ("Nearly-Optimal Mergesorts", 2018). A lambda can observe which comparisons are made: when they
//! contradict each other (NaN, sets), and when some of them raise an exception. So no comparison
//! may be added or removed here, even where that would be faster.
//!
//! ```text
//! 3 5 8 | 7 2 1 | 4 ...     1. Find runs, which rise or fall. Reverse those that fall. Extend
//!                              short runs by binary insertion.
//! [1 2 3 5 7 8] ...         2. Merge neighbours: element by element, or by galloping while one
//!                              side wins all comparisons.
//! ```
//! **See also:** [`super::sorted`] for the arguments `key` and `reverse`.

use super::exception::Eval;

/// A list with fewer elements is sorted by binary insertion alone.
const SHORT_LIST: usize = 64;
/// Merging starts to gallop when one side has won this many comparisons in a row.
const MIN_GALLOP: usize = 7;

/// Returns whether the element at one place of the list is less than the element at another.
pub(super) trait Less: FnMut(usize, usize) -> Eval<bool> {}

impl<F: FnMut(usize, usize) -> Eval<bool>> Less for F {}

/// A sorted part of the list.
#[derive(Clone, Copy)]
struct Run {
    start: usize,
    len: usize,
    /// The depth in the tree of merges at which this run is merged with the next one.
    power: u32,
}

struct Sorting<F> {
    /// The elements in their present order. Each is named by its place in the original list.
    order: Vec<usize>,
    runs: Vec<Run>,
    /// How many wins in a row start a gallop. It adapts to the data.
    gallop: usize,
    less: F,
}

/// Returns the places of `len` elements in ascending order.
///
/// # Errors
///
/// The first error of `less`.
pub(super) fn sorted(len: usize, less: impl Less) -> Eval<Vec<usize>> {
    let order = (0..len).collect();
    let mut sorting = Sorting { order, runs: Vec::new(), gallop: MIN_GALLOP, less };
    sorting.find_runs()?;
    while let Some(last) = sorting.runs.len().checked_sub(2) {
        let runs = &sorting.runs;
        let at = if last > 0 && runs[last - 1].len < runs[last + 1].len { last - 1 } else { last };
        sorting.merge(at)?;
    }
    Ok(sorting.order)
}

impl<F: Less> Sorting<F> {
    fn find_runs(&mut self) -> Eval<()> {
        let len = self.order.len();
        let shortest = shortest_run(len);
        let mut start = 0;
        while start < len {
            let rest = &mut self.order[start..];
            let mut run = natural_run(rest, &mut self.less)?;
            if run < shortest {
                let longer = shortest.min(rest.len());
                insert(&mut rest[..longer], run, &mut self.less)?;
                run = longer;
            }
            self.add_run(start, run)?;
            start += run;
        }
        Ok(())
    }

    /// Adds a run. Before that, merges the earlier runs that are deeper in the tree of merges.
    fn add_run(&mut self, start: usize, len: usize) -> Eval<()> {
        if let Some(last) = self.runs.last().copied() {
            let power = power(last, len, self.order.len());
            while let Some(at) = self.runs.len().checked_sub(2)
                && self.runs[at].power > power
            {
                self.merge(at)?;
            }
            if let Some(last) = self.runs.last_mut() {
                last.power = power;
            }
        }
        self.runs.push(Run { start, len, power: 0 });
        Ok(())
    }

    /// Merges a run with the next one.
    fn merge(&mut self, at: usize) -> Eval<()> {
        let left = self.runs[at];
        let right = self.runs.remove(at + 1);
        self.runs[at].len = left.len + right.len;
        let less = &mut self.less;
        let both = &mut self.order[left.start..right.start + right.len];
        let (a, b) = both.split_at(left.len);
        // The lowest elements of the left run and the highest of the right run may be in their
        // final places already.
        let from = after_equals(b[0], a, 0, less)?;
        if from == a.len() {
            return Ok(());
        }
        let to = before_equals(a[a.len() - 1], b, b.len() - 1, less)?;
        if to == 0 {
            return Ok(());
        }

        // Merge the elements between.
        let out = &mut both[from..left.len + to];
        let copy = out.to_vec();
        let (a, b) = copy.split_at(left.len - from);
        Merge { a, b, out, up: a.len() <= b.len() }.run(&mut self.gallop, less)
    }
}

/// The least length of a run. It is chosen so that the number of runs is about a power of two.
fn shortest_run(mut len: usize) -> usize {
    let mut rest = 0;
    while len >= SHORT_LIST {
        rest |= len & 1;
        len >>= 1;
    }
    len + rest
}

/// The depth at which two neighbouring runs are merged.
///
/// The middle of each run is written as a binary fraction of the list's length. The depth is the
/// number of the first digit in which the two fractions differ.
fn power(left: Run, right: usize, len: usize) -> u32 {
    // Both middles times two, so that they are whole numbers.
    let mut a = 2 * left.start + left.len;
    let mut b = a + left.len + right;
    let mut power = 1;
    while (a >= len) == (b >= len) {
        if a >= len {
            a -= len;
            b -= len;
        }
        a *= 2;
        b *= 2;
        power += 1;
    }
    power
}

/// Returns the length of the run at the start of `items`. Reverses the run if it falls.
fn natural_run(items: &mut [usize], less: &mut impl Less) -> Eval<usize> {
    if items.len() < 2 {
        return Ok(items.len());
    }
    let falls = less(items[1], items[0])?;
    let mut len = 2;
    while len < items.len() && less(items[len], items[len - 1])? == falls {
        len += 1;
    }
    if falls {
        items[..len].reverse();
    }
    Ok(len)
}

/// Sorts `items`, of which the first `sorted` are in order already, by binary insertion.
fn insert(items: &mut [usize], sorted: usize, less: &mut impl Less) -> Eval<()> {
    for at in sorted.max(1)..items.len() {
        let place = search(0, at, |middle| Ok(!less(items[at], items[middle])?))?;
        items[place..=at].rotate_right(1);
    }
    Ok(())
}

/// Binary search: the first place from `low` to `high` for which `is_before` returns false.
fn search(
    mut low: usize,
    mut high: usize,
    mut is_before: impl FnMut(usize) -> Eval<bool>,
) -> Eval<usize> {
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// As [`search`] among `len` places, but starts at `hint` and doubles its steps from there.
fn gallop(len: usize, hint: usize, mut is_before: impl FnMut(usize) -> Eval<bool>) -> Eval<usize> {
    let upwards = is_before(hint)?;
    let most = if upwards { len - hint } else { hint + 1 };
    let mut last = 0;
    let mut next = 1;
    while next < most && is_before(if upwards { hint + next } else { hint - next })? == upwards {
        last = next;
        next = 2 * next + 1;
    }

    // The place lies between the last two steps.
    let next = next.min(most);
    if upwards {
        search(hint + last + 1, hint + next, is_before)
    } else {
        search(hint + 1 - next, hint - last, is_before)
    }
}

/// How many elements of a run come before `key`, without those that are equal to it.
fn before_equals(key: usize, run: &[usize], hint: usize, less: &mut impl Less) -> Eval<usize> {
    gallop(run.len(), hint, |at| less(run[at], key))
}

/// How many elements of a run come before `key`, with those that are equal to it.
fn after_equals(key: usize, run: &[usize], hint: usize, less: &mut impl Less) -> Eval<usize> {
    gallop(run.len(), hint, |at| Ok(!less(key, run[at])?))
}

/// Merges two neighbouring runs into one.
struct Merge<'m> {
    /// The rest of the left run.
    a: &'m [usize],
    /// The rest of the right run.
    b: &'m [usize],
    /// Receives the rest of both runs.
    out: &'m mut [usize],
    /// Whether merging goes from the lowest element up, or from the highest down.
    up: bool,
}

impl Merge<'_> {
    /// Merges both runs. The first element of `b` must be the lowest, the last of `a` the highest.
    fn run(mut self, gallop: &mut usize, less: &mut impl Less) -> Eval<()> {
        if self.up {
            self.take_b(1);
        } else {
            self.take_a(1);
        }

        let mut wins = *gallop;
        while !self.is_done() {
            self.one_by_one(wins, less)?;
            if self.is_done() {
                break;
            }
            wins += 1;
            let mut goes_on = true;
            while goes_on {
                wins -= usize::from(wins > 1);
                *gallop = wins;
                goes_on = self.by_galloping(less)?;
                if self.is_done() {
                    self.finish();
                    return Ok(());
                }
            }
            // The next gallop needs more wins, so that data without order is rarely galloped over.
            wins += 1;
            *gallop = wins;
        }
        self.finish();
        Ok(())
    }

    /// Compares the next elements of both sides, until one side has won `wins` times in a row.
    fn one_by_one(&mut self, wins: usize, less: &mut impl Less) -> Eval<()> {
        let mut of_a = 0;
        let mut of_b = 0;
        while of_a < wins && of_b < wins && !self.is_done() {
            if less(self.next(self.b), self.next(self.a))? == self.up {
                self.take_b(1);
                of_a = 0;
                of_b += 1;
            } else {
                self.take_a(1);
                of_a += 1;
                of_b = 0;
            }
        }
        Ok(())
    }

    /// Takes from each side all elements that come before the next element of the other side.
    /// Returns whether there were enough of them for galloping to be worth it.
    fn by_galloping(&mut self, less: &mut impl Less) -> Eval<bool> {
        let a = self.a;
        let b = self.b;
        let before = after_equals(self.next(b), a, self.hint(a), less)?;
        let of_a = if self.up { before } else { a.len() - before };
        self.take_a(of_a);
        if self.is_done() {
            return Ok(false);
        }
        self.take_b(1);
        if self.is_done() {
            return Ok(false);
        }

        let a = self.a;
        let b = self.b;
        let before = before_equals(self.next(a), b, self.hint(b), less)?;
        let of_b = if self.up { before } else { b.len() - before };
        self.take_b(of_b);
        if !self.is_done() {
            self.take_a(1);
        }
        Ok(of_a >= MIN_GALLOP || of_b >= MIN_GALLOP)
    }

    /// Whether the order of the remaining elements is known.
    fn is_done(&self) -> bool {
        if self.up {
            self.b.is_empty() || self.a.len() <= 1
        } else {
            self.a.is_empty() || self.b.len() <= 1
        }
    }

    /// Copies the rest of both sides to the output. All of `a` is higher than all of `b` by now.
    fn finish(self) {
        let (low, high) = self.out.split_at_mut(self.b.len());
        low.copy_from_slice(self.b);
        high.copy_from_slice(self.a);
    }

    /// The position of the next element within a side.
    fn hint(&self, side: &[usize]) -> usize {
        if self.up { 0 } else { side.len() - 1 }
    }

    fn next(&self, side: &[usize]) -> usize {
        side[self.hint(side)]
    }

    fn take_a(&mut self, count: usize) {
        self.a = self.take(self.a, count);
    }

    fn take_b(&mut self, count: usize) {
        self.b = self.take(self.b, count);
    }

    /// Moves the next `count` elements of a side to the output. Returns the rest of the side.
    fn take<'s>(&mut self, side: &'s [usize], count: usize) -> &'s [usize] {
        let out = std::mem::take(&mut self.out);
        if self.up {
            let (taken, rest) = side.split_at(count);
            let (place, out) = out.split_at_mut(count);
            place.copy_from_slice(taken);
            self.out = out;
            rest
        } else {
            let (rest, taken) = side.split_at(side.len() - count);
            let (out, place) = out.split_at_mut(out.len() - count);
            place.copy_from_slice(taken);
            self.out = out;
            rest
        }
    }
}
