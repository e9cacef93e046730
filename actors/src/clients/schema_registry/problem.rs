//! What a registry's response means.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use serde_json::Value;

use Problem::{Busy, Declined, Down, NotFound, Refused, Unavailable};

/// The longest pause that a server can ask for. Confluent's clients pause no longer either.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(20);

/// The most characters of a server's message that an error repeats.
const MAX_MESSAGE_CHARS: usize = 500;

/// Why the registry gave no result. The text contains no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Problem {
    /// The registry gave no verdict, and a setting may be at fault: it refuses the client, or is not at this
    /// URL.
    #[error("{0}")]
    Unavailable(String),
    /// The registry cannot be reached or has failed, as while it restarts or elects a leader.
    #[error("{0}")]
    Down(String),
    /// The registry asks for another attempt, after at least this pause.
    #[error("{0}")]
    Busy(String, Duration),
    /// The registry, or a server before it, has turned down this request with this status. Others may
    /// succeed.
    #[error("{0}")]
    Declined(String, u16),
    /// The registry lacks the subject, the version, the schema or the whole path.
    #[error("{0}")]
    NotFound(String),
    /// The schema is invalid, incompatible or past a limit.
    #[error("{0}")]
    Refused(String),
}

impl Problem {
    /// Combines the problems of all servers into one with all their texts. Its kind is that of the first
    /// `Busy` or `Declined`, or else `Down` if any server is down, or else `Unavailable`.
    pub(super) fn of_all(problems: Vec<Self>) -> Self {
        let mut texts: Vec<_> = problems.iter().map(ToString::to_string).collect();
        texts.dedup();
        let why = texts.join("; ");

        let is_any_down = problems.iter().any(|problem| matches!(problem, Down(_)));
        match problems.into_iter().find(|problem| matches!(problem, Busy(..) | Declined(..))) {
            Some(Busy(_, pause)) => Busy(why, pause),
            Some(Declined(_, status)) => Declined(why, status),
            _ if is_any_down => Down(why),
            _ => Unavailable(why),
        }
    }
}

/// Interprets a response. A 404 is a verdict only with an error code, because a proxy without a backend may
/// answer 404 too. Any error code counts, even one for an unknown path. Otherwise, a lookup by GUID would be
/// repeated forever at a registry that does not support GUIDs.
pub(super) fn interpret(
    status: StatusCode,
    retry_after: Option<&HeaderValue>,
    body: Value,
) -> Result<Value, Problem> {
    const ADVICE: &str = "check basic.auth.* or bearer.auth.*, and their permissions";

    let why = describe(status, &body);
    let not_a_registry =
        || format!("HTTP {status}, but no schema or error code of a registry; check schema.registry.url");
    let pause = requested_pause(retry_after);

    let problem = match (status.as_u16(), body["error_code"].as_u64()) {
        (200..300, _) if body["schema"].is_string() || body["id"].is_u64() => return Ok(body),
        (200..300, _) => Unavailable(not_a_registry()),
        (404, Some(_)) => NotFound(why),
        (404, None) => Declined(not_a_registry(), 404),
        (409 | 422, Some(_)) => Refused(why),
        (401, _) => Unavailable(format!("HTTP {status}; {ADVICE}")),
        (403, _) => Declined(format!("{why}; {ADVICE}"), 403),
        (status @ (400 | 405), _) => Declined(why, status),
        (429, _) => Busy(why, pause),
        _ if retry_after.is_some() => Busy(why, pause),
        // Confluent's clients repeat a request after the same statuses.
        (408 | 500 | 502 | 503 | 504, _) => Down(why),
        _ => Unavailable(why),
    };
    Err(problem)
}

/// The status, with the start of the server's message on one line.
fn describe(status: StatusCode, body: &Value) -> String {
    let message = body["message"].as_str().unwrap_or_default().chars().take(MAX_MESSAGE_CHARS);
    let message: String =
        message.map(|character| if character.is_control() { ' ' } else { character }).collect();

    if message.is_empty() { format!("HTTP {status}") } else { format!("HTTP {status}: {message}") }
}

/// The pause that a `Retry-After` header asks for, up to [`MAX_PAUSE`]. Only a number of seconds is
/// understood.
fn requested_pause(retry_after: Option<&HeaderValue>) -> Duration {
    let seconds = retry_after.and_then(|header| header.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(0)).min(MAX_PAUSE)
}

/// Hides the request's token or password in a message of the server.
pub(super) fn without_secrets(message: &str, authorization: &HeaderValue) -> String {
    let (_, token) = authorization.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
    let user_info = STANDARD.decode(token).unwrap_or_default();
    let user_info = String::from_utf8_lossy(&user_info);
    let (user, password) = user_info.split_once(':').unwrap_or((&user_info, ""));
    // Without a password, the user is an API key.
    let credential = if password.is_empty() { user } else { password };

    let mut text = message.to_owned();
    for secret in [token, credential] {
        if !secret.is_empty() {
            text = text.replace(secret, "[hidden]");
        }
    }
    text
}
