//! Connect strings with a missing chroot.

use crate::tools::support::*;

#[test]
fn a_missing_chroot_is_reported_once_and_nothing_is_created() {
    let server = on_1_1_1().zookeeper().connect();
    let root = Znodes::at(&server);
    let around = || ["/", "/kafka", CHROOT].map(|path| root.children(path));
    let before = around();
    for chroot in [format!("{CHROOT}/missing"), "/forms/missing".to_owned()] {
        let why = format!("the chroot {chroot} does not exist; create it or correct the path");
        for command in ["consume --group g --topic t", "groups list", "groups describe --group g"] {
            let ended = troupe_line(&format!("{command} --zookeeper {server}{chroot}"));
            ended.assert(3, &format!("zookeeper.connect={server}{chroot}: {why}")).and_no_output();
            assert_eq!(ended.errors.lines().count(), 1, "one error: {ended:#?}");
        }
    }
    assert_eq!(around(), before);
}
