//! Share groups (KIP-932) and streams groups (KIP-1071) are identified, and never changed.

use super::*;

fn listed(cluster: &Cluster, group: &str) -> Option<[Option<String>; 3]> {
    let rows = ours(cluster, Of::Kafka, "list", &[]).rows();
    let row = rows.iter().find(|row| row["group"] == group)?;
    Some(["type", "state", "members"].map(|key| field(row, key)))
}

fn is_refused(ended: &Ended, code: i32, why: &str) {
    assert_eq!(ended.code, code, "{ended:#?}");
    assert!((ended.lines.join("\n") + &ended.errors).contains(why), "{why}: {ended:#?}");
}

fn share_and_streams_groups_are_identified_and_never_changed(cluster: &Cluster) {
    let (version, servers) = (version_of(cluster), cluster.bootstrap());
    if version == V4_1_1 {
        // both types are previews in this release
        let line = format!(
            "--bootstrap-server {servers} upgrade --feature share.version=1 --feature streams.version=1"
        );
        old_tool(cluster, "org.apache.kafka.tools.FeatureCommand", &words(&line)).printed();
    }
    topic(cluster, "typed", 2, 4);
    let mut share = cluster.share_member(version, "typed", "typed-share").unwrap();
    let mut streams = cluster.streams_member(version, "typed", "typed-streams").unwrap();
    share.join().unwrap();
    streams.join().unwrap();
    for (kind, members) in [("share", Some("1")), ("streams", None)] {
        let group = format!("typed-{kind}");
        until(&group, || match listed(cluster, &group) {
            Some([Some(found), Some(state), count])
                if found == kind && count.as_deref() == members && state != "Empty" =>
            {
                Ok(())
            }
            other => Err(format!("{other:?}")),
        });
    }
    let mut attempts = 0;
    until_eq(json!([{ "topic": "typed", "partitions": [0, 1] }]), || {
        // The share coordinator of this release gets its metadata only with the next change after its start. Until then it
        // logs "Metadata image is null", and the group gets no partitions.
        if version == V4_1_1 {
            attempts += 1;
            cluster.create_topic(&format!("typed-change-{attempts}"), 1, 1).unwrap();
        }

        ours(cluster, Of::Kafka, "describe", &["--group", "typed-share", "--members"]).rows()[0]["partitions"]
            .clone()
    });
    let (group, note) = ("typed-streams", "a streams group: its members are not shown");
    let described = our_table(cluster, Of::Kafka, "describe", &["--group", group]);
    is_refused(&described, 0, note);
    let state = ours(cluster, Of::Kafka, "describe", &["--group", group, "--state"]).rows();
    assert_eq!(["type", "members"].map(|key| field(&state[0], key)), [Some("streams".to_owned()), None]);
    let members = ours(cluster, Of::Kafka, "describe", &["--group", group, "--members"]);
    is_refused(&members, 0, note);
    let arguments = ["groups", "watch", "--bootstrap-server", &servers, "--group", group];
    let watched = troupe(&[&arguments[..], &["--iterations", "1"]].concat());
    is_refused(&watched, 0, note);
    for kind in ["share", "streams"] {
        let group = format!("typed-{kind}");
        let reset = ["--group", &group, "--topic", "typed", "--to-earliest", "--execute"];
        let reset = ours(cluster, Of::Kafka, "reset", &reset);
        is_refused(&reset, 1, &format!("it is a {kind} group"));
    }
    are_not_deleted(cluster);
    share.leave().unwrap();
    streams.leave().unwrap();
    for kind in ["share", "streams"] {
        let group = format!("typed-{kind}");
        until("it is left by its member", || match listed(cluster, &group) {
            Some([_, Some(state), _]) if state == "Empty" => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
    are_not_deleted(cluster);
}
test_on!(share_and_streams_groups_are_identified_and_never_changed: on_4_1_1; long on_4_4_0);

/// The brokers would delete these groups, because the request is the same for every type.
fn are_not_deleted(cluster: &Cluster) {
    for kind in ["share", "streams"] {
        let group = format!("typed-{kind}");
        for more in [&[][..], &["--topic", "typed"]] {
            let arguments = [&["--group", group.as_str()], more].concat();
            let deleted = ours(cluster, Of::Kafka, "delete", &arguments);
            is_refused(&deleted, 1, &format!("is a {kind} group, not a consumer group"));
        }
        let [found, ..] = listed(cluster, &group).unwrap();
        assert_eq!(found.as_deref(), Some(kind));
    }
}
