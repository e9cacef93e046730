//! The token, allowed hosts, and probes without details.

use serde_json::json;

use super::*;

const PROBES: [&str; 3] = ["/livez", "/readyz", "/healthz"];

/// Asserts the status of every guarded route, and that the probes have details only if that status is 200.
async fn assert_status(server: Server, dashboard: &Dashboard, headers: &[(&str, &str)], status: u16) {
    let samples = || history::Samples { key: "0".into(), partition: None };
    troupe_cluster::until_async("the first sample", async || {
        dashboard.history().send(samples()).await.unwrap().is_some()
    })
    .await;
    let app = app!(server, "/t", dashboard);
    for path in
        ["/", "/live.js", "/metrics", "/status", "/group", "/history", "/events"].iter().chain(&PROBES)
    {
        let request = test::TestRequest::get().uri(&format!("/t{path}"));
        let request = headers.iter().fold(request, |request, header| request.insert_header(*header));
        let response = test::call_service(&app, request.to_request()).await;
        if PROBES.contains(path) {
            assert_eq!(response.status(), 200);
            let body: Value = test::read_body_json(response).await;
            assert_eq!(body == json!({ "well": true }), status != 200, "{headers:?}: {body}");
        } else {
            assert_eq!(response.status(), status, "{path} {headers:?}");
            assert_eq!(header(&response, "www-authenticate").starts_with("Basic"), status == 401);
        }
    }
}

async fn a_token_guards_everything_but_the_verdict_of_probes(server: Server) {
    let dashboard = System::new("g", "t").dashboard().with_token("a:b\n").unwrap();
    assert_status(server, &dashboard, &[], 401).await;
    for wrong in ["Bearer ", "Bearer a:", "Bearer a:bc", "Bearer A:B", "a:b", "Basic a:b", "Basic YTpi"] {
        assert_status(server, &dashboard, &[("authorization", wrong)], 401).await;
    }
    for right in ["Bearer a:b", "bearer a:b", "Basic dTphOmI=", "Basic OmE6Yg=="] {
        assert_status(server, &dashboard, &[("authorization", right)], 200).await;
    }

    // the page's question about a refusal must not wait behind a login dialog
    let app = app!(server, "/t", &dashboard);
    let request = test::TestRequest::get().uri("/t/history").insert_header(("x-requested-with", "fetch"));
    let refusal = test::call_service(&app, request.to_request()).await;
    assert!(header(&refusal, "www-authenticate").starts_with("Bearer"));

    assert!(dashboard.with_token(" \n").is_err());
}

async fn only_allowed_hosts_are_served(server: Server) {
    let open = System::new("g", "t").dashboard();
    let dashboard = open.clone().with_allowed_hosts(["localhost", "[::1]", "ops.test:443"]).unwrap();
    assert_status(server, &dashboard, &[], 403).await;
    for other in ["other.test", "localhost.other.test", "ops.test:8080", "other.test@localhost"] {
        assert_status(server, &dashboard, &[("host", other), ("x-forwarded-host", "localhost")], 403).await;
        assert_status(server, &open, &[("host", other)], 200).await;
    }
    for allowed in ["LocalHost:8080", "[::1]:1", "ops.test", "ops.test:443"] {
        assert_status(server, &dashboard, &[("host", allowed)], 200).await;
    }
    assert_status(server, &dashboard.with_token("t").unwrap(), &[("host", "localhost")], 401).await;
    for invalid in ["", "http://localhost", "*.test", "::1", "a:b", "a,b"] {
        assert!(open.clone().with_allowed_hosts([invalid]).is_err(), "{invalid}");
    }
}

async fn the_probe_scope_serves_nothing_but_verdicts(server: Server) {
    let system = System::new("g", "t");
    let dashboard = system.dashboard();
    let app = app!(server.mount(probe_scope("/", &dashboard), probe_router("/", &dashboard)));
    assert_eq!(get!(app, "/status").status(), 404);
    for (well, status) in [(true, 200), (false, 503)] {
        system.ended.store(!well, Ordering::SeqCst);
        for path in PROBES {
            let response = get!(app, path);
            assert_eq!(response.status(), status);
            assert_eq!(test::read_body_json::<Value, _>(response).await, json!({ "well": well }));
        }
    }
}

on_both_servers!(
    a_token_guards_everything_but_the_verdict_of_probes,
    only_allowed_hosts_are_served,
    the_probe_scope_serves_nothing_but_verdicts,
);
