//! Reads as much of ZooKeeper's frames as the relay needs. Each frame includes its four-byte length.
use std::io;

use bytes::Buf;
use kafka_troupe_proto::zk::connect_request::ConnectResponse;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::clients::zookeeper::error::{DIGEST_REJECTED, LOGIN_REQUIRED};

/// The size limit of a connect request, which has 45 bytes in practice.
pub(super) const MAX_CONNECT: u32 = 256;
/// The size limit of other frames. The default of the Java client (`jute.maxbuffer`) is at most 4 MiB.
pub(super) const MAX_FRAME: u32 = 128 << 20;

/// The bytes of a frame's length.
pub(super) const LENGTH: usize = 4;
/// The bytes of a request's number and operation code.
const REQUEST_HEADER: usize = 8;
/// The bytes of a reply's request number, transaction id and error code.
pub(super) const REPLY_HEADER: usize = 16;
/// The bytes before the path in a watch event: the event's type and the session's state.
const BEFORE_EVENT_PATH: usize = 8;
/// The bytes before the session's key in a connect request: the length, the protocol version, the last
/// transaction and the timeout.
const BEFORE_SESSION_KEY: usize = 20;

// These are ZooKeeper's operation codes.
pub(super) const CREATE: i32 = 1;
pub(super) const DELETE: i32 = 2;
pub(super) const GET_DATA: i32 = 4;
pub(super) const SET_DATA: i32 = 5;
pub(super) const GET_CHILDREN: i32 = 8;
pub(super) const CHECK: i32 = 13;
pub(super) const MULTI: i32 = 14;
pub(super) const AUTH: i32 = 100;
const CLOSE_SESSION: i32 = -11;

/// The `xid` of a watch event.
const EVENT: i32 = -1;

// These are ZooKeeper's error codes.
const AUTH_FAILED: i32 = -115;
const AUTH_REQUIRED: i32 = -124;

/// The header of a request.
pub(super) struct Request {
    pub(super) xid: i32,
    pub(super) operation: i32,
}

impl Request {
    pub(super) fn of(frame: &[u8]) -> Option<Self> {
        let mut header = frame.get(LENGTH..LENGTH + REQUEST_HEADER)?;
        Some(Self { xid: header.get_i32(), operation: header.get_i32() })
    }

    /// Whether the request must not run before the login.
    pub(super) fn needs_identity(&self) -> bool {
        !matches!(self.operation, AUTH | CLOSE_SESSION)
    }
}

/// Reads a frame of up to `limit` bytes. Allocates only for bytes that arrive.
pub(super) async fn read(from: &mut (impl AsyncRead + Unpin), limit: u32) -> io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    if length > limit {
        return Err(invalid(&format!("{length} bytes exceed the limit of {limit}")));
    }

    let mut frame = length.to_be_bytes().to_vec();
    let read = from.take(length.into()).read_to_end(&mut frame).await?;
    if read == length as usize { Ok(frame) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Encodes a session's id and password as they appear in a connect request.
pub(super) fn session_key(session: &ConnectResponse) -> Vec<u8> {
    let length = session.password.len() as u32;
    [&session.session_id.to_be_bytes()[..], &length.to_be_bytes(), &session.password].concat()
}

/// Whether a connect request resumes the session with this [key](session_key).
pub(super) fn resumes(connect: &[u8], key: &[u8]) -> bool {
    connect.get(BEFORE_SESSION_KEY..).is_some_and(|rest| rest.starts_with(key))
}

/// Fails with `InvalidData` if the library cannot safely parse a reply, or if the reply rejects the client's
/// identity. `oldest` removes the oldest unanswered request, which is the one that the library pairs the
/// reply with.
pub(super) fn check_reply(frame: &[u8], oldest: impl FnOnce() -> Option<Request>) -> io::Result<()> {
    let (mut header, mut body) =
        frame[LENGTH..].split_at_checked(REPLY_HEADER).ok_or_else(|| invalid("truncated header"))?;
    let xid = header.get_i32();
    let _zxid = header.get_i64();
    let code = header.get_i32();

    match code {
        AUTH_FAILED => return Err(io::Error::new(io::ErrorKind::InvalidData, DIGEST_REJECTED)),
        AUTH_REQUIRED => return Err(io::Error::new(io::ErrorKind::InvalidData, LOGIN_REQUIRED)),
        _ => {}
    }

    let is_valid = if xid == EVENT {
        body.split_off(..BEFORE_EVENT_PATH).is_some() && skip_text(&mut body)
    } else {
        let Some(request) = oldest().filter(|request| request.xid == xid) else {
            return Err(invalid(&format!("unexpected request number {xid}")));
        };
        // The library reads no body after an error code.
        code != 0 || is_valid_body(request.operation, body)
    };
    if is_valid { Ok(()) } else { Err(invalid("a length exceeds the reply, or a name is not UTF-8")) }
}

/// Whether the library can safely parse the body of a successful reply to `operation`.
fn is_valid_body(operation: i32, mut body: &[u8]) -> bool {
    match operation {
        CREATE => skip_text(&mut body),
        GET_DATA => buffer(&mut body).is_some(),
        GET_CHILDREN => {
            let Ok(count) = body.try_get_u32() else { return false };
            (0..count).all(|_| skip_text(&mut body))
        }
        // The library never parses the reply to a multi, and those to our other requests have a fixed size.
        _ => true,
    }
}

/// Consumes a length and that many bytes. A negative length stands for null.
pub(super) fn buffer<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(body.try_get_i32().ok()?).unwrap_or(0);
    body.split_off(..length)
}

/// Consumes a [`buffer`], and returns whether it is complete and is UTF-8.
fn skip_text(body: &mut &[u8]) -> bool {
    buffer(body).is_some_and(|bytes| str::from_utf8(bytes).is_ok())
}

fn invalid(what: &str) -> io::Error {
    let why = format!(
        "dropped the connection after an invalid reply ({what}); check the server and any proxy before it"
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}
