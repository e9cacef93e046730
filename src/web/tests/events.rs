//! The content and the end of event streams.

use super::*;

async fn events_are_a_picture_and_then_what_changed(server: Server) {
    tokio::time::pause();
    let system = System::new("g", "<img src=x onerror=1>");
    let app = app!(server, "/troupe", system.dashboard());
    let response = get!(app, "/troupe/events");
    assert_eq!(header(&response, CONTENT_TYPE), "text/event-stream");
    let mut body = Box::pin(response.into_body());
    let first = next_events(body.as_mut()).await.unwrap();
    assert_eq!(first[0].0, "picture");
    loop {
        // the first sample, with whatever is in the first picture already
        let change = next_events(body.as_mut()).await.unwrap().remove(0);
        assert_eq!(change.0, "change");
        let records = &change.1["patch"]["0"]["members"]["g_a"]["records"];
        if records.as_u64() > Some(1) {
            // only what is different
            assert!(change.1["patch"]["0"].get("topics").is_none(), "{}", change.1);
            assert_eq!(change.1["samples"]["0"].as_array().unwrap().len(), 4);
            break;
        }
    }
    let response = get!(app, "/troupe/history?group=0&topic=%3Cimg%20src%3Dx%20onerror%3D1%3E&partition=7");
    let json: Value = test::read_body_json(response).await;
    assert_eq!(json["lag"][0][1], 3);
    let json: Value = test::read_body_json(get!(app, "/troupe/history?group=0")).await;
    assert_eq!(json["totals"][0][1], 3);
    assert_eq!(get!(app, "/troupe/history?group=9").status(), StatusCode::NOT_FOUND);
}

async fn a_page_that_falls_behind_gets_the_full_state(server: Server) {
    tokio::time::pause();
    let system = System::new("g", "t");
    let app = app!(server, "", system.dashboard());
    let mut body = Box::pin(get!(app, "/events").into_body());
    assert_eq!(next_events(body.as_mut()).await.unwrap()[0].0, "picture");
    let before = system.asked.load(Ordering::SeqCst);
    while system.asked.load(Ordering::SeqCst) < before + 20 {
        tokio::time::sleep(history::EVERY).await;
    }
    assert_eq!(next_events(body.as_mut()).await.unwrap()[0].0, "picture");
}

#[actix::test]
async fn a_process_that_was_frozen_sends_nothing_from_before_that() {
    tokio::time::pause();
    let system = System::new("g", "t");
    let app = app!(Server::ActixWeb, "", system.dashboard());
    tokio::time::sleep(Duration::from_secs(5)).await;
    let samples = system.asked.load(Ordering::SeqCst);

    // The request reaches the history before its overdue timer fires.
    let mut body = Box::pin(get!(app, "/events").into_body());
    let (_, first) =
        tokio::join!(biased; tokio::time::advance(Duration::from_secs(60)), next_events(body.as_mut()));

    let (name, picture) = first.unwrap().remove(0);
    assert_eq!(name, "picture");
    assert!(picture["0"]["members"]["g_a"]["records"].as_u64() >= Some(samples), "{picture}");
}

async fn shutdown_ends_event_streams_and_sampling(server: Server) {
    tokio::time::pause();
    let system = System::new("g", "t");
    let app = app!(server, "", system.dashboard());
    let mut body = Box::pin(get!(app, "/events").into_body());
    next_events(body.as_mut()).await.unwrap();
    system.ended.store(true, Ordering::SeqCst);
    assert_eq!(last_event(body.as_mut()).await, "ended", "and the connection ends");
    let asked = system.asked.load(Ordering::SeqCst);
    tokio::time::sleep(history::EVERY * 10).await;
    for path in ["/status", "/group", "/healthz", "/readyz", "/livez"] {
        assert_eq!(get!(app, path).status(), StatusCode::SERVICE_UNAVAILABLE, "{path}");
    }
    let metrics = String::from_utf8(test::read_body(get!(app, "/metrics")).await.to_vec()).unwrap();
    assert!(!metrics.contains("g_a"), "{metrics}");
    assert_eq!(system.asked.load(Ordering::SeqCst), asked);
    // a new page gets the last state
    let mut body = Box::pin(get!(app, "/events").into_body());
    let events = next_events(body.as_mut()).await.unwrap();
    assert_eq!((events[0].0.as_str(), &events[0].1["0"]["health"]), ("picture", &"ended".into()));
    assert!(events[0].1["0"]["ended"].is_i64() && events[0].1["0"]["topics"]["t"]["7"].is_object());
    assert_eq!(events[1].0, "ended");
    assert_eq!(next_events(body.as_mut()).await, None);
}

async fn to_close_the_dashboard_ends_the_connections(server: Server) {
    tokio::time::pause();
    let dashboard = System::new("g", "t").dashboard();
    let app = app!(server, "", dashboard);
    let mut body = Box::pin(get!(app, "/events").into_body());
    next_events(body.as_mut()).await.unwrap();
    dashboard.close();
    assert_eq!(last_event(body.as_mut()).await, "closing");
}

#[actix::test]
async fn a_change_of_a_thousand_partitions_is_short() {
    tokio::time::pause();
    let mut system = System::new("g", "t");
    system.status.partitions = (0..1000)
        .map(|partition| OwnedPartition { topic: "t".to_owned(), partition, ..OwnedPartition::default() })
        .collect();
    system.moves = true;
    let app = app!(Server::ActixWeb, "", system.dashboard());
    let mut body = Box::pin(get!(app, "/events").into_body());
    let mut last = String::new();
    for _ in 0..20 {
        last = next_events(body.as_mut()).await.unwrap().remove(0).1["patch"].to_string();
    }
    assert!(last.contains("\"999\":{") && last.len() < 100_000, "{} bytes: {}", last.len(), &last[..500]);
}

on_both_servers!(
    events_are_a_picture_and_then_what_changed,
    a_page_that_falls_behind_gets_the_full_state,
    shutdown_ends_event_streams_and_sampling,
    to_close_the_dashboard_ends_the_connections,
);
