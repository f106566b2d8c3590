//! A journal on a device of its own.

use super::*;

const DEVICE: &str = "/device";

/// Starts for the `run`th time, with the journal on `device`.
fn start_on(disk: &MemoryDisk, device: Option<&str>, run: u128) -> Result<(LogDir, Found), LogError> {
    let options = JournalOptions { dir: device.map(PathBuf::from), ..JournalOptions::new(BYTES_MAX) };
    start_with(disk, options, run << 64)
}

fn mount(disk: &MemoryDisk, path: &str) {
    disk.create_dir_all(Path::new(path)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
}

/// Leaves three records that are durable only in the journal on [`DEVICE`].
fn crashed(seed: u64) -> MemoryDisk {
    let disk = MemoryDisk::new(seed);
    mount(&disk, DEVICE);
    let (dir, _) = start_on(&disk, Some(DEVICE), 1).unwrap();
    dir.bounds().begin(BrokerEpoch(4)).unwrap();
    let mut log = open(&dir, 0).unwrap();
    (0..3).for_each(|_| assert!(write(&mut log, 10)));
    assert_eq!(disk.list(Path::new("/d/chronik-journal")).unwrap().len(), 1, "only the location");
    disk.crash();
    disk
}

#[test]
fn it_is_found_wherever_the_next_one_is_to_be() {
    for (seed, next) in (0..24).zip([Some(DEVICE), Some("/other"), None].into_iter().cycle()) {
        let disk = crashed(seed);
        mount(&disk, "/other");
        for run in 2..4 {
            let (dir, _) = start_on(&disk, next, run).unwrap();
            let mut log = open(&dir, 0).unwrap();
            assert_eq!(log.end_offset(), Offset(run as i64 + 1), "seed {seed}");
            write(&mut log, 10);
            assert!(dir.bounds().lossless_epoch().is_some());
            disk.crash();
        }
        journal(&start_on(&disk, next, 4).unwrap().0).close().unwrap();
        assert!([DEVICE, "/other"].iter().all(|path| disk.list(Path::new(path)).unwrap().is_empty()));
    }
}

#[test]
fn power_may_fail_anywhere_while_it_moves() {
    for at in 0.. {
        let disk = crashed(at);
        disk.power_off_after(at);
        let is_done = start_on(&disk, None, 2).is_ok();
        disk.crash();
        let (dir, _) = start_on(&disk, Some(DEVICE), 3).unwrap();
        assert_eq!(open(&dir, 0).unwrap().end_offset(), Offset(3), "power failure after {at}");
        if is_done {
            return;
        }
    }
}

#[test]
fn nothing_starts_until_a_missing_or_swapped_device_is_back() {
    let disk = crashed(1);
    disk.rename(Path::new(DEVICE), Path::new("/unmounted")).unwrap();
    for has_another in [false, true] {
        if has_another {
            mount(&disk, "/device/chronik-journal-00000000000000ff");
        }
        let error = start_on(&disk, Some(DEVICE), 2).map(drop).unwrap_err().to_string();
        assert!(error.contains("Mount the device") && error.contains("delete /d/chronik-journal"), "{error}");
    }
    disk.remove_dir_all(Path::new(DEVICE)).unwrap();
    disk.rename(Path::new("/unmounted"), Path::new(DEVICE)).unwrap();
    let (dir, _) = start_on(&disk, Some(DEVICE), 2).unwrap();
    assert_eq!(open(&dir, 0).unwrap().end_offset(), Offset(3));
    assert!(dir.bounds().lossless_epoch().is_some());
}

#[test]
fn a_node_that_gives_its_device_up_reports_a_loss() {
    let disk = crashed(1);
    for path in [DEVICE, "/d/chronik-journal"] {
        disk.remove_dir_all(Path::new(path)).unwrap();
    }
    let (dir, found) = start_on(&disk, None, 2).unwrap();
    assert!(!found.replayed.unwrap().damage.is_empty() && dir.bounds().lossless_epoch().is_none());
}

#[test]
fn a_copy_of_the_log_directory_leaves_the_journal_alone() {
    let disk = crashed(1);
    let replay_copy = || {
        let location = crate::disk::read_file(&disk, Path::new("/d/chronik-journal/location")).unwrap();
        let copy = Path::new("/copy/chronik-journal");
        disk.create_dir_all(copy).unwrap();
        crate::disk::replace_file(&disk, &copy.join("location"), &location).unwrap();
        let read = rewrite::read_folder(&disk, copy, &|_| false, &mut Replayed::default());
        read.map(drop).unwrap_err().to_string()
    };
    assert!(replay_copy().contains("belongs to the log directory /d."));
    let (dir, _) = start_on(&disk, Some(DEVICE), 2).unwrap();
    let mut log = open(&dir, 0).unwrap();
    write(&mut log, 10);
    assert!(replay_copy().contains("in use by a running node"));
    disk.crash();
    let (dir, _) = start_on(&disk, Some(DEVICE), 3).unwrap();
    assert_eq!(open(&dir, 0).unwrap().end_offset(), Offset(4));
}

#[test]
fn a_log_directory_that_has_moved_takes_its_journal_once_that_has_no_owner() {
    let disk = crashed(1);
    let owner = Path::new("/device/chronik-journal-0000000000000001/owner");
    crate::disk::replace_file(&disk, owner, b"/former").unwrap();
    let error = start_on(&disk, Some(DEVICE), 2).map(drop).unwrap_err().to_string();
    assert!(error.contains(&format!("delete {}", owner.display())), "{error}");
    disk.remove_file(owner).unwrap();
    let (dir, _) = start_on(&disk, Some(DEVICE), 2).unwrap();
    assert_eq!(open(&dir, 0).unwrap().end_offset(), Offset(3));
}

#[test]
fn a_journal_that_is_removed_while_in_use_fails_its_check() {
    let disk = crashed(1);
    let (dir, _) = start_on(&disk, Some(DEVICE), 2).unwrap();
    write(&mut open(&dir, 0).unwrap(), 10);
    journal(&dir).check_file().unwrap();
    disk.remove_dir_all(Path::new(DEVICE)).unwrap();
    journal(&dir).check_file().unwrap_err();
}
