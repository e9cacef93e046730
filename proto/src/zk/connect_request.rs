//! The first frames of a ZooKeeper connection, enough to learn the session timeout that a server grants.
//!
//! The client library exposes neither the negotiated timeout nor the session id. A probe connection sends
//! [`ConnectRequest`], reads [`ConnectResponse`], sends [`close_session`] and disconnects. Integers are
//! big-endian, and each frame has a four-byte length prefix.

use bytes::{Buf, BufMut, BytesMut};
use thiserror::Error;

const PROTOCOL_VERSION: i32 = 0;
/// ZooKeeper's `OpCode.closeSession`.
const CLOSE_SESSION: i32 = -11;

/// The length of a [`ConnectRequest`] without its prefix.
const REQUEST_LEN: usize = 45;
/// The length of a request to close a session, which has only an xid and an opcode.
const CLOSE_SESSION_LEN: i32 = 8;
/// The length of a response with a null password and without the read-only flag.
const MIN_RESPONSE_LEN: usize = 20;
/// A response has 37 bytes in practice. This limit leaves room for a longer password.
const MAX_RESPONSE_LEN: usize = 128;

/// Creates or resumes a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectRequest {
    /// The last transaction seen, or 0 for a new session. A server that lags behind it refuses the
    /// connection.
    pub last_zxid: i64,
    /// The requested session timeout in milliseconds. By default the server clamps it to between 2 and 20
    /// ticks.
    pub timeout_ms: i32,
    /// The session to resume, or 0 for a new session.
    pub session_id: i64,
    /// The session's password, or zeros for a new session.
    pub password: [u8; 16],
    /// Whether a read-only server, which has lost its quorum, may accept the connection.
    pub read_only: bool,
}

impl ConnectRequest {
    /// Requests a new session with this timeout.
    pub fn new_session(timeout_ms: i32) -> Self {
        Self { last_zxid: 0, timeout_ms, session_id: 0, password: [0; 16], read_only: false }
    }

    /// Encodes the frame with its length prefix, 49 bytes in total.
    pub fn encode(&self) -> Vec<u8> {
        let mut frame = BytesMut::with_capacity(4 + REQUEST_LEN);
        frame.put_i32(REQUEST_LEN as i32);
        frame.put_i32(PROTOCOL_VERSION);
        frame.put_i64(self.last_zxid);
        frame.put_i32(self.timeout_ms);
        frame.put_i64(self.session_id);
        frame.put_i32(self.password.len() as i32);
        frame.put_slice(&self.password);
        frame.put_u8(self.read_only.into());
        frame.to_vec()
    }
}

/// The session that the server grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectResponse {
    /// The negotiated session timeout in milliseconds; 0 if the session to resume has expired.
    pub timeout_ms: i32,
    /// The session id, which is the `ephemeralOwner` of its nodes; 0 if the session to resume has expired.
    pub session_id: i64,
    /// The password needed to resume the session.
    pub password: Vec<u8>,
    /// Whether the server has lost its quorum and is read-only. Always `false` before ZooKeeper 3.4.
    pub(crate) read_only: bool,
}

/// An invalid `ConnectResponse`: the peer is not a ZooKeeper server, or the frame is truncated.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConnectFrameError {
    /// The length prefix is out of range.
    #[error(
        "a ConnectResponse has {MIN_RESPONSE_LEN} to {MAX_RESPONSE_LEN} bytes, not {0}: is this a ZooKeeper \
         server?"
    )]
    Length(i32),
    /// A field that does not fit into the frame.
    #[error("the ConnectResponse ends within its field `{0}`")]
    Truncated(&'static str),
    /// The protocol version is unsupported.
    #[error("the ConnectResponse has protocol version {0}, not {PROTOCOL_VERSION}")]
    Protocol(i32),
}

impl ConnectResponse {
    /// Decodes the length prefix. Fails if the length is out of range for a response.
    pub fn frame_len(prefix: [u8; 4]) -> Result<usize, ConnectFrameError> {
        let len = i32::from_be_bytes(prefix);
        match usize::try_from(len) {
            Ok(valid @ MIN_RESPONSE_LEN..=MAX_RESPONSE_LEN) => Ok(valid),
            _ => Err(ConnectFrameError::Length(len)),
        }
    }

    /// Decodes a frame without its length prefix. Trailing bytes are ignored.
    pub fn decode(mut frame: &[u8]) -> Result<Self, ConnectFrameError> {
        let truncated = |field| move |_| ConnectFrameError::Truncated(field);

        let protocol = frame.try_get_i32().map_err(truncated("protocolVersion"))?;
        if protocol != PROTOCOL_VERSION {
            return Err(ConnectFrameError::Protocol(protocol));
        }

        let timeout_ms = frame.try_get_i32().map_err(truncated("timeOut"))?;
        let session_id = frame.try_get_i64().map_err(truncated("sessionId"))?;

        let password_len = frame.try_get_i32().map_err(truncated("passwd"))?;
        let password = match usize::try_from(password_len) {
            // Jute, ZooKeeper's serialization format, writes a null buffer as the length -1.
            Err(_) => Vec::new(),
            Ok(len) => frame.split_off(..len).ok_or(ConnectFrameError::Truncated("passwd"))?.to_vec(),
        };

        let read_only = frame.first().is_some_and(|flag| *flag != 0);
        Ok(Self { timeout_ms, session_id, password, read_only })
    }
}

/// Encodes the request that closes a session immediately, with its length prefix.
pub fn close_session(xid: i32) -> [u8; 12] {
    let mut frame = [0; 12];
    frame[..4].copy_from_slice(&CLOSE_SESSION_LEN.to_be_bytes());
    frame[4..8].copy_from_slice(&xid.to_be_bytes());
    frame[8..].copy_from_slice(&CLOSE_SESSION.to_be_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn response() -> Vec<u8> {
        let mut frame = vec![0, 0, 0, 0, 0, 0, 0x27, 0x10, 1, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 16];
        frame.extend([7; 16]);
        frame
    }

    #[test]
    fn request_is_byte_exact() {
        let frame = ConnectRequest::new_session(6000).encode();
        let mut expected = vec![0, 0, 0, 45, 0, 0, 0, 0];
        expected.extend([0; 8]);
        expected.extend(6000i32.to_be_bytes());
        expected.extend([0; 8]);
        expected.extend([0, 0, 0, 16]);
        expected.extend([0; 17]);
        assert_eq!(frame, expected);
        assert_eq!(close_session(1), [0, 0, 0, 8, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xf5]);
    }

    #[test]
    fn response_is_read_with_and_without_the_read_only_flag() {
        let mut expected = ConnectResponse {
            timeout_ms: 10_000,
            session_id: 0x0100_0000_0000_0002,
            password: vec![7; 16],
            read_only: false,
        };
        let mut frame = response();
        assert_eq!(ConnectResponse::decode(&frame).unwrap(), expected);
        frame.push(1);
        expected.read_only = true;
        assert_eq!(ConnectResponse::decode(&frame).unwrap(), expected);
    }

    #[test]
    fn a_length_that_lies_is_an_error() {
        assert_eq!(ConnectResponse::frame_len(37i32.to_be_bytes()), Ok(37));
        for len in [-1, 0, 19, 129, i32::MAX] {
            assert_eq!(ConnectResponse::frame_len(len.to_be_bytes()), Err(ConnectFrameError::Length(len)));
        }
        let mut frame = response();
        frame[16..20].copy_from_slice(&i32::MAX.to_be_bytes());
        assert_eq!(ConnectResponse::decode(&frame), Err(ConnectFrameError::Truncated("passwd")));
        assert_eq!(ConnectResponse::decode(b"HTTP/1.1"), Err(ConnectFrameError::Protocol(0x48545450)));
    }

    proptest! {
        #[test]
        fn any_bytes_decode_or_fail(frame: Vec<u8>) {
            let _ = ConnectResponse::decode(&frame);
        }

        #[test]
        fn a_cut_response_is_truncated(len in 0usize..36) {
            prop_assert!(matches!(ConnectResponse::decode(&response()[..len]), Err(ConnectFrameError::Truncated(_))));
        }
    }
}
