//! Texts that take as much room in a page file as they are long.

use std::cell::Cell;

thread_local! {
    static STATE: Cell<u64> = const { Cell::new(1) };
}

/// Returns random letters. Each call has others, and each run of a test the same.
pub(crate) fn noise(length: usize) -> String {
    let mut state = STATE.get();
    let mut letters = vec![0; length];
    for letter in &mut letters {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        *letter = b'a' + ((state >> 40) % 26) as u8;
    }
    STATE.set(state);
    String::from_utf8(letters).expect("these are letters")
}
