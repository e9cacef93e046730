//! How the dashboard merges several systems into groups.

use super::*;

#[actix::test]
async fn a_group_keeps_its_key_when_the_first_of_its_systems_answers_last() {
    tokio::time::pause();
    let (one, two) = (System::new("g", "t"), System::new("g", "u"));
    let (is_first, told) = (AtomicBool::new(true), one.status);
    let late = Source::from_fn("zk:2181", move |_| {
        let hangs = is_first.swap(false, Ordering::SeqCst);
        let told = observed(told.clone(), &[]);
        async move {
            tokio::time::sleep(if hangs { Duration::from_secs(60) } else { Duration::ZERO }).await;
            Some(told)
        }
    });
    let app = app!(Server::ActixWeb, "", Dashboard::new([late, two.source()]));
    let mut body = Box::pin(get!(app, "/events").into_body());
    for _ in 0..5 {
        let (_, data) = next_events(body.as_mut()).await.unwrap().remove(0);
        let groups = data.get("patch").unwrap_or(&data).as_object().unwrap().clone();
        assert!(groups.keys().all(|key| key == "1"), "{groups:?}");
    }
}

#[actix::test]
async fn a_member_that_was_added_to_an_added_one_is_shown() {
    let member = |id: &str, added: Vec<Status>| {
        let mut snapshot = System::new("g", "t").status;
        snapshot.consumer_id = id.to_owned();
        snapshot.added = added.iter().map(|status| status.snapshot.clone()).collect();

        let mut status = observed(snapshot, &[]).status;
        status.added = added;
        status
    };
    let status = member("g_a", vec![member("g_a.1", vec![member("g_a.1.1", Vec::new())])]);

    let source = Source::from_fn("zk:2181", move |_| std::future::ready(Some(status.clone().into())));
    let app = app!(Server::ActixWeb, "", Dashboard::new([source]));
    let groups = first_groups(get!(app, "/events").into_body()).await;
    assert_eq!(
        Vec::from_iter(groups["0"]["members"].as_object().unwrap().keys()),
        ["g_a", "g_a.1", "g_a.1.1"]
    );
}

#[actix::test]
async fn duplicate_health_reasons_are_merged() {
    let (mut one, mut two) = (System::new("g", "t"), System::new("g", "u"));
    two.status.consumer_id = "g_b".to_owned();
    for system in [&mut one, &mut two] {
        system.faults.push(Fault::new(FaultKind::Assignment, "t 7 is held by ghost-0"));
    }
    let app = app!(Server::ActixWeb, "", Dashboard::new([one.source(), two.source()]));
    let groups = first_groups(get!(app, "/events").into_body()).await;
    assert_eq!(groups["0"]["why"], serde_json::json!(["t 7 is held by ghost-0"]));
}

#[actix::test]
async fn systems_of_one_group_and_cluster_are_one_group_and_others_of_that_name_are_not() {
    let (one, mut two, three) = (System::new("g", "t"), System::new("g", "u"), System::new("g", "t"));
    two.status.consumer_id = "g_b".to_owned();
    let mut elsewhere = three.source();
    elsewhere.cluster = "zk2:2181".into();
    let app = app!(Server::ActixWeb, "", Dashboard::new([one.source(), two.source(), elsewhere]));
    let groups = first_groups(get!(app, "/events").into_body()).await;
    assert_eq!(groups.as_object().unwrap().keys().collect::<Vec<_>>(), ["0", "2"]);
    assert_eq!(groups["0"]["members"].as_object().unwrap().keys().collect::<Vec<_>>(), ["g_a", "g_b"]);
    assert!(groups["0"]["topics"]["t"]["7"].is_object() && groups["0"]["topics"]["u"]["7"].is_object());
}

#[actix::test]
async fn a_stopped_system_is_removed_from_a_running_group() {
    tokio::time::pause();
    let (one, mut two) = (System::new("g", "t"), System::new("g", "u"));
    two.status.consumer_id = "g_b".to_owned();
    let app = app!(Server::ActixWeb, "", Dashboard::new([one.source(), two.source()]));
    let mut body = Box::pin(get!(app, "/events").into_body());
    // the member first appears, and is then removed
    for turn in 0.. {
        assert!(turn < 20, "g_a is still there");
        let (_, data) = next_events(body.as_mut()).await.unwrap().remove(0);
        let group = data["patch"].get("0").or(data.get("0"));
        let told = group.and_then(|group| group["members"].get("g_a"));
        one.ended.fetch_or(told.is_some_and(Value::is_object), Ordering::SeqCst);
        if told == Some(&Value::Null) {
            break;
        }
    }
    assert_eq!(get!(app, "/readyz").status(), StatusCode::SERVICE_UNAVAILABLE);
    two.ended.store(true, Ordering::SeqCst);
    assert_eq!(last_event(body.as_mut()).await, "ended");
}

#[::core::prelude::v1::test]
fn output_that_is_not_stored_is_blocked_in_each_kind_of_group() {
    use crate::producer::Outgoing;
    use crate::testkit::{TestCluster, run};
    use crate::{Record, Subscription};

    for coordination in ["kafka", "share"] {
        run(async {
            let cluster = TestCluster::without_zookeeper(1)
                .property("troupe.coordination", coordination)
                .topic("orders", 1);
            let builder = cluster.builder(cluster.config("g").build().unwrap());
            let output = builder.output();
            let copy = async move |record: Record| output.emit(&record, Outgoing::to("missing").value("1"));
            let member =
                builder.subscription(Subscription::topic("orders").handle_async(copy)).start().await.unwrap();

            tokio::time::sleep(Duration::from_secs(10)).await;
            cluster.produce("orders", "first");
            tokio::time::sleep(Duration::from_secs(40)).await;

            let app = app!(Server::ActixWeb, "", Dashboard::new([member]));
            let groups = first_groups(get!(app, "/events").into_body()).await;
            let partition = &groups["0"]["topics"]["orders"]["0"];
            assert_eq!(
                [&partition["state"], &partition["fault"]],
                ["blocked", "output_unstored"],
                "{coordination}"
            );
        });
    }
}

#[::core::prelude::v1::test]
fn a_member_that_never_commits_has_a_current_error() {
    use crate::Subscription;
    use crate::testkit::{TestCluster, run};

    run(async {
        let cluster = TestCluster::without_zookeeper(1).property("enable.auto.commit", "false");
        let cluster = cluster.property("fetch.wait.max.ms", "5000").topic("orders", 1);
        cluster.produce("orders", "first");

        let builder = cluster.builder(cluster.config("g").build().unwrap());
        let orders = Subscription::topic("orders").handle_async(async |_| anyhow::Ok(()));
        let member = builder.subscription(orders).start().await.unwrap();
        tokio::time::sleep(Duration::from_secs(320)).await;

        let app = app!(Server::ActixWeb, "", Dashboard::new([member]));
        let groups = first_groups(get!(app, "/events").into_body()).await;
        assert!(groups.to_string().contains("acknowledged and never committed"), "{groups}");
    });
}
