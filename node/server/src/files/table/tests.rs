use super::*;

#[test]
fn a_long_run_of_dirty_files_stays_open_while_clean_ones_can_be_closed() {
    let dir = tempfile::tempdir().unwrap();
    let mut table = Table::new(vec![dir.path().to_owned()], LinkCounts::Exact, 200);
    for number in 0..600 {
        let path = FilePath::root(LogDirId(0)).join(&number.to_string());
        table.open(FileId(number), path, true).unwrap();
        table.entry(FileId(number)).unwrap().dirty = number < 150;
        assert!(table.open.load(Ordering::Relaxed) <= 200);
    }
    assert!((0..150).all(|number| table.entries[&FileId(number)].handle.is_some()));
}

#[test]
fn unused_files_are_closed_unless_dirty_and_reopen_on_demand() {
    let dir = tempfile::tempdir().unwrap();
    let mut table = Table::new(vec![dir.path().to_owned()], LinkCounts::Exact, 100);
    let ids @ [unused, used, dirty] = [1, 2, 3].map(FileId);
    for id in ids {
        let path = FilePath::root(LogDirId(0)).join(&id.0.to_string());
        table.open(id, path, true).unwrap();
    }
    table.entry(dirty).unwrap().written();
    for _ in 0..=UNUSED_SECONDS {
        assert_eq!(table.open.load(Ordering::Relaxed), 3);
        table.handle(used).unwrap();
        table.close_unused();
    }
    assert_eq!(
        ids.map(|id| table.entries[&id].handle.is_some()),
        [false, true, true]
    );
    assert!(table.handle(unused).is_ok());
}
