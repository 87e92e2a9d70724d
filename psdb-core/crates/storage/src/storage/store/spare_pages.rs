//! Keeps the memory of a few freed pages for the next copies.
//!
//! A small write copies about as many pages as the one before it has freed. Allocators are slow
//! with blocks of this size, and may return them to the system in between.
//!
//! Invariant: a page that anyone else holds is never changed.

use std::sync::Arc;

use crate::storage::page::Page;

/// Enough for the paths to two or three leaves.
const MAX_PAGES: usize = 8;

/// Pages whose content has no meaning.
#[derive(Default)]
pub(super) struct SparePages(Vec<Arc<Page>>);

impl SparePages {
    /// Keeps a page that is free, if there is room.
    pub(super) fn keep(&mut self, page: Option<Arc<Page>>) {
        if self.0.len() < MAX_PAGES {
            self.0.extend(page);
        }
    }

    /// As [`Arc::make_mut`], but a copy goes into a spare page.
    pub(super) fn make_mut<'a>(&mut self, page: &'a mut Arc<Page>) -> &'a mut Page {
        if Arc::strong_count(page) > 1
            && let Some(mut spare) = self.0.pop()
            && let Some(copy) = Arc::get_mut(&mut spare)
        {
            copy.clone_from(page);
            *page = spare;
        }
        Arc::make_mut(page)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a copy takes the memory of a spare page only if no one else holds that.

    use super::*;

    #[test]
    fn a_spare_page_is_reused_unless_it_is_held() {
        let [original, held, free] = [1, 2, 3].map(|generation| Arc::new(Page::leaf(generation)));
        let memory = Arc::as_ptr(&free);
        let mut spare = SparePages::default();
        spare.keep(Some(free));
        spare.keep(Some(held.clone()));

        for is_reused in [false, true] {
            let mut copy = original.clone();
            assert_eq!(spare.make_mut(&mut copy).generation(), 1);
            spare.make_mut(&mut copy).set_generation(4);
            assert_eq!(Arc::as_ptr(&copy) == memory, is_reused);
            assert_eq!((original.generation(), held.generation()), (1, 2));
        }
    }
}
