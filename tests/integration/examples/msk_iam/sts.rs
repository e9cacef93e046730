//! A mock of AWS's Security Token Service, on the loopback interface.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use super::SECRET;

/// Short, so that a test sees the credentials being replaced.
const LIFETIME: Duration = Duration::from_secs(5);

/// Starts a server that lets anybody assume any role, and returns its URL.
///
/// Each response has a new access key. Its session token is `ROLE/SESSION_NAME`, which the broker takes as the principal.
pub fn start() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    thread::spawn(move || {
        for (number, client) in listener.incoming().enumerate() {
            // a client that is being stopped may disconnect early
            let _ = client.and_then(|client| respond(&client, number));
        }
    });
    url
}

fn respond(mut client: &TcpStream, number: usize) -> io::Result<()> {
    let form = read_form(client)?;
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
    write!(client, "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Reads a request, and returns the fields of its body.
fn read_form(client: &TcpStream) -> io::Result<BTreeMap<String, String>> {
    let mut reader = BufReader::new(client);
    let mut length = None;

    for line in reader.by_ref().lines() {
        let line = line?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length: ") {
            length = value.parse().ok();
        }
    }

    let mut body = vec![0; length.ok_or(io::ErrorKind::InvalidData)?];
    reader.read_exact(&mut body)?;
    Ok(url::form_urlencoded::parse(&body).into_owned().collect())
}
