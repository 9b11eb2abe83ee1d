//! Pagination of lists.

use batond_coordination::common::page::Page;

#[test]
fn pages_cover_each_entry_once_and_the_last_has_no_cursor() {
    let page = |after| Page::by_name(vec!["a", "b", "c", "d"], after, 2, |it| it);
    let (first, last) = (page(""), page("b"));
    assert_eq!((first.entries, &*first.next), (vec!["a", "b"], "b"));
    assert_eq!((last.entries, &*last.next), (vec!["c", "d"], ""));
    assert_eq!(last.total, 4);
}
