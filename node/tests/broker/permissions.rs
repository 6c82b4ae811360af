//! The permissions of a node's files and directories.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use seedlog_test_support::{broker::Site, paths::temp_dir, raw::Connection};

/// Returns how many entries there are.
fn assert_modes(path: &Path, directory_mode: u32) -> usize {
    let mode = fs::metadata(path).unwrap().mode() & 0o777;
    if !path.is_dir() {
        assert_eq!(mode, directory_mode & 0o666, "{}", path.display());
        return 1;
    }
    assert_eq!(mode, directory_mode, "{}", path.display());
    let entries = fs::read_dir(path).unwrap();
    entries
        .map(|entry| assert_modes(&entry.unwrap().path(), directory_mode))
        .sum()
}

#[test]
fn new_files_are_private_unless_the_log_directory_is_shared_with_a_group() {
    for mode in [0o700, 0o750] {
        let dir = temp_dir();
        let site = Site::standalone(dir.path(), "");
        if mode == 0o750 {
            fs::set_permissions(site.log_dir(), Permissions::from_mode(0o2750)).unwrap();
        } else {
            fs::remove_dir(site.log_dir()).unwrap();
        }
        let broker = site.start_under(&["sh", "-c", "umask 022; \"$@\"; exit $?", "sh"]);
        let mut client = Connection::to(broker.address());
        client.await_topic("t");
        client.append("t", b"secret").unwrap();
        assert!(broker.stop().success());
        assert!(assert_modes(&site.log_dir(), mode) > 8);
    }
}
