//! Tiered storage.

use seedlog_test_support::{
    paths::temp_dir,
    tiering::{Store, follow_the_book},
};

#[test]
fn book_commands_lead_from_an_empty_store_to_a_restore() {
    let dir = temp_dir();
    follow_the_book(dir.path(), &Store::directory(&dir.path().join("store")));
}
