//! Proves that the tree behaves like an ordered map, keeps its invariants and its snapshots, and
//! copies only pages that a snapshot holds. Also proves that the check of its invariants can fail.

mod check;
mod model;
mod scripts;
mod sharing;

use super::*;
