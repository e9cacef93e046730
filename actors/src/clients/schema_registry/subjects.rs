//! The names of subjects.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// A subject as part of a URL.
pub(crate) fn escaped(subject: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(subject, ESCAPED).to_string()
}

/// The prefix that names a subject's context, such as `:.eu:`. It is empty if the subject names none.
pub(crate) fn context_of(subject: &str) -> &str {
    let name = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':'));
    name.map_or("", |(_, name)| &subject[..subject.len() - name.len()])
}
