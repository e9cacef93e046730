//! Where sampling runs, and what it reports of a system that does not respond.

use tokio::time::timeout;

use super::*;

#[actix::test]
async fn a_page_gets_events_while_the_thread_that_created_the_dashboard_is_blocked() {
    let (created, dashboard) = tokio::sync::oneshot::channel();
    let (_release, released) = std::sync::mpsc::channel::<()>();
    Arbiter::new().spawn_fn(move || {
        created.send(System::new("g", "t").dashboard()).unwrap();
        released.recv().unwrap_err();
        Arbiter::current().stop();
    });

    let app = app!(Server::ActixWeb, "", dashboard.await.unwrap());
    let groups = timeout(Duration::from_secs(20), first_groups(get!(app, "/events").into_body())).await;

    assert_eq!(groups.expect("no event has arrived")["0"]["health"], "healthy");
}

#[actix::test]
async fn a_system_that_has_never_responded_is_counted() {
    tokio::time::pause();
    let hung = Source::from_fn("zk:2181", |_| std::future::pending());
    let app = app!(Server::ActixWeb, "", Dashboard::new([System::new("g", "t").source(), hung]));

    let groups = first_groups(get!(app, "/events").into_body()).await;

    assert_eq!(groups["0"]["unheard"], 1);
}
