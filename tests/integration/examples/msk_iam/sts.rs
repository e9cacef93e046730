//! A mock of AWS's Security Token Service, on the loopback interface.

use std::collections::BTreeMap;
use std::time::Duration;

use troupe_http::{Received, Server, response};

use super::SECRET;

/// Short, so that a test sees the credentials being replaced.
const LIFETIME: Duration = Duration::from_secs(5);

/// Starts a server that lets anybody assume any role, and returns its URL.
///
/// Each response has a new access key. Its session token is `ROLE/SESSION_NAME`, which the broker takes as the principal.
pub fn start() -> String {
    let mut number = 0;
    let server = Server::responding(move |request| {
        number += 1;
        respond(request, number)
    });
    server.url()
}

fn respond(request: &Received, number: usize) -> String {
    let form = BTreeMap::from_iter(url::form_urlencoded::parse(request.body.as_bytes()).into_owned());
    let action = &form["Action"];
    let (_, role) = form["RoleArn"].split_once('/').unwrap();
    let session_name = &form["RoleSessionName"];
    let expiration = jiff::Timestamp::now() + LIFETIME;

    let body = format!(
        "<{action}Response><{action}Result><Credentials>\
         <AccessKeyId>TEMPORARY{number}</AccessKeyId>\
         <SecretAccessKey>{SECRET}</SecretAccessKey>\
         <SessionToken>{role}/{session_name}</SessionToken>\
         <Expiration>{expiration}</Expiration>\
         </Credentials></{action}Result></{action}Response>"
    );
    response("200 OK", &body)
}
