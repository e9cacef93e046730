//! ZooKeeper's multi, which `zookeeper-async` lacks.
//!
//! The library numbers and orders the session's requests, so a multi must pass through it. It travels as the
//! data of a create at [`WRAPPER_PATH`]. The relay sends that data to the server as a multi, and returns the
//! server's results as the name of the created node, with one character for each byte.

use bytes::{Buf, BufMut};

use super::frames::{self, CHECK, CREATE, DELETE, LENGTH, MULTI, REPLY_HEADER, SET_DATA};
use crate::clients::zookeeper::client::Writers;
use crate::clients::zookeeper::port::{MultiAction, MultiOp, MultiOutcome, NodeMode, Stat};

/// Marks a create as a wrapped multi. No node has this path, because it lacks the leading slash.
pub(super) const WRAPPER_PATH: &str = "multi";

/// The operation code of the last header, and of each result of a multi that failed.
const NO_OPERATION: i32 = -1;
const ANY_VERSION: i32 = -1;
/// The error code of an operation that would have succeeded.
const OK: i32 = 0;
const NODE_EXISTS: i32 = -110;
/// The error code in the headers of a request.
const NO_ERROR_YET: i32 = -1;

const READ_PERMISSION: i32 = 1;
const ALL_PERMISSIONS: i32 = 31;

/// The bytes of a stat.
const STAT: usize = 68;

/// Encodes the body of a multi.
pub(super) fn encode(operations: &[MultiOp], writers: Writers) -> Vec<u8> {
    let mut body = Vec::new();

    for MultiOp { path, action } in operations {
        put_header(&mut body, operation_code(action));
        put_buffer(&mut body, path.as_bytes());

        match action {
            MultiAction::Create { data, mode } => {
                put_buffer(&mut body, data);
                put_acl(&mut body, writers);
                body.put_i32(i32::from(*mode == NodeMode::Ephemeral));
            }
            MultiAction::SetData { data, version } => {
                put_buffer(&mut body, data);
                body.put_i32(*version);
            }
            MultiAction::Delete { version } => body.put_i32(version.unwrap_or(ANY_VERSION)),
            MultiAction::Check { version } => body.put_i32(*version),
        }
    }

    put_header(&mut body, NO_OPERATION);
    body
}

/// Decodes the results in a [wrapped reply](wrap_reply). Returns `None` if they do not belong to
/// `operations`.
pub(super) fn decode(operations: &[MultiOp], reply: &str) -> Option<MultiOutcome> {
    let bytes: Vec<u8> = reply.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<_>>()?;
    let mut results = bytes.as_slice();

    let mut stats = Vec::new();
    for operation in operations {
        let code = results.try_get_i32().ok()?;
        let _is_last = results.try_get_u8().ok()?;
        let _error = results.try_get_i32().ok()?;

        if code == NO_OPERATION {
            // The first error is the cause. The operations after it were not tried.
            match results.try_get_i32().ok()? {
                OK => continue,
                NODE_EXISTS => return Some(MultiOutcome::NodeExists),
                _ => return Some(MultiOutcome::NotApplied),
            }
        }
        if code != operation_code(&operation.action) {
            return None;
        }

        match code {
            CREATE if frames::buffer(&mut results)? != operation.path.as_bytes() => return None,
            SET_DATA => stats.push(stat(results.split_off(..STAT)?)),
            _ => {}
        }
    }

    // In a failed multi, every result has the code `NO_OPERATION`. The loop has found no error among them, so
    // such a reply is invalid.
    let has_failed = bytes.starts_with(&NO_OPERATION.to_be_bytes()) && !operations.is_empty();
    if has_failed { None } else { Some(MultiOutcome::Applied(stats)) }
}

/// Returns the multi that the library's request wraps, or `None` for any other request.
pub(super) fn unwrap_request(frame: &[u8]) -> Option<Vec<u8>> {
    let mut request = frame.get(LENGTH..)?;
    let xid = request.try_get_i32().ok()?;
    let code = request.try_get_i32().ok()?;
    if code != CREATE || frames::buffer(&mut request)? != WRAPPER_PATH.as_bytes() {
        return None;
    }

    let body = frames::buffer(&mut request)?;
    let mut multi = Vec::new();
    put_buffer(&mut multi, &[&xid.to_be_bytes(), &MULTI.to_be_bytes(), body].concat());
    Some(multi)
}

/// Turns the reply to a multi, whose header has been validated, into the reply to a create.
pub(super) fn wrap_reply(frame: &[u8]) -> Vec<u8> {
    let (header, results) = frame[LENGTH..].split_at(REPLY_HEADER);
    let name: String = results.iter().copied().map(char::from).collect();

    let mut reply = header.to_vec();
    put_buffer(&mut reply, name.as_bytes());

    let mut wrapped = Vec::new();
    put_buffer(&mut wrapped, &reply);
    wrapped
}

fn operation_code(action: &MultiAction) -> i32 {
    match action {
        MultiAction::Create { .. } => CREATE,
        MultiAction::SetData { .. } => SET_DATA,
        MultiAction::Delete { .. } => DELETE,
        MultiAction::Check { .. } => CHECK,
    }
}

fn put_header(body: &mut Vec<u8>, code: i32) {
    let is_last = code == NO_OPERATION;

    body.put_i32(code);
    body.put_u8(u8::from(is_last));
    body.put_i32(NO_ERROR_YET);
}

fn put_buffer(body: &mut Vec<u8>, bytes: &[u8]) {
    body.put_u32(bytes.len() as u32);
    body.put_slice(bytes);
}

fn put_acl(body: &mut Vec<u8>, writers: Writers) {
    let entries: &[_] = match writers {
        Writers::Anyone => &[(ALL_PERMISSIONS, "world", "anyone")],
        Writers::Creator => &[(ALL_PERMISSIONS, "auth", ""), (READ_PERMISSION, "world", "anyone")],
    };

    body.put_u32(entries.len() as u32);
    for (permissions, scheme, id) in entries {
        body.put_i32(*permissions);
        put_buffer(body, scheme.as_bytes());
        put_buffer(body, id.as_bytes());
    }
}

/// Decodes the [`STAT`] bytes of a stat.
fn stat(mut bytes: &[u8]) -> Stat {
    let czxid = bytes.get_i64();
    let mzxid = bytes.get_i64();
    let ctime = bytes.get_i64();
    let mtime = bytes.get_i64();
    let version = bytes.get_i32();
    let cversion = bytes.get_i32();
    let _aversion = bytes.get_i32();
    let ephemeral_owner = bytes.get_i64();
    let _data_length = bytes.get_i32();
    let num_children = bytes.get_i32();

    Stat { czxid, mzxid, version, ephemeral_owner, ctime, mtime, num_children, cversion }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(path: &str) -> MultiOp {
        let action = MultiAction::Create { data: Vec::new(), mode: NodeMode::Ephemeral };
        MultiOp { path: path.to_owned(), action }
    }

    fn text(results: &[u8]) -> String {
        results.iter().copied().map(char::from).collect()
    }

    #[test]
    fn results_that_are_truncated_or_belong_to_other_operations_are_invalid() {
        let set = MultiAction::SetData { data: Vec::new(), version: 0 };
        let operations = [create("/a"), MultiOp { path: "/b".to_owned(), action: set }];

        let mut results = Vec::new();
        put_header(&mut results, CREATE);
        put_buffer(&mut results, b"/a");
        put_header(&mut results, SET_DATA);
        results.put_bytes(0, STAT);

        assert_eq!(decode(&operations, &text(&results)), Some(MultiOutcome::Applied(vec![Stat::default()])));
        for length in 0..results.len() {
            assert_eq!(decode(&operations, &text(&results[..length])), None, "{length} bytes");
        }
        assert_eq!(decode(&[create("/other")], &text(&results)), None);
        assert_eq!(decode(&[create("/a"), create("/b")], &text(&results)), None);
    }

    #[test]
    fn a_failure_without_a_cause_is_never_taken_for_a_success() {
        let mut results = Vec::new();
        put_header(&mut results, NO_OPERATION);
        results.put_i32(OK);

        assert_eq!(decode(&[create("/a")], &text(&results)), None);
    }
}
