//! Checks that `docs/reference/configuration.md` matches the key table.
//!
//! `UPDATE_EXPECT=1 cargo test -p chronik-config reference` rewrites it.

#[test]
fn the_reference_page_is_fresh() {
    let page = chronik_config::reference_page();
    expect_test::expect_file!["../../../../../docs/reference/configuration.md"].assert_eq(&page);
}
