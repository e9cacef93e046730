//! Passes the trace context on to a produced record.

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::producer::TRACE_HEADERS;

use crate::data::record::{Header, Record};
use crate::data::traces::{self, FOLLOWS_CONVENTIONS, SendSpan};

/// Adds the trace headers to a record without an input, whose size limit is `max_bytes`. Returns its span.
#[inline]
pub(crate) fn begin(record: &mut Outgoing<'_>, max_bytes: usize) -> SendSpan {
    if FOLLOWS_CONVENTIONS { traces::begin_send(record, None, max_bytes) } else { SendSpan::default() }
}

/// Like [`begin`], for the output of `input`.
#[inline]
pub(super) fn begin_output<'a, T>(
    record: &mut Outgoing<'a>,
    input: &'a Record<T>,
    max_bytes: usize,
) -> SendSpan {
    if FOLLOWS_CONVENTIONS {
        return traces::begin_send(record, Some(&input.for_tracing()), max_bytes);
    }

    copy_w3c_headers(record, input.headers());
    SendSpan::default()
}

/// Copies the context in the `input`'s headers, unless the record has its own. A service without
/// OpenTelemetry then does not break the traces of its neighbours.
#[inline]
fn copy_w3c_headers<'a>(record: &mut Outgoing<'a>, input: impl Iterator<Item = Header<'a>>) {
    let [traceparent, _] = TRACE_HEADERS;
    if record.has_header(traceparent) {
        return;
    }

    let mut input_values = [None; 2];
    for header in input {
        let index = TRACE_HEADERS.iter().position(|name| header.key.eq_ignore_ascii_case(name.as_bytes()));
        if let Some(index) = index {
            input_values[index] = header.value;
        }
    }

    for (name, value) in TRACE_HEADERS.into_iter().zip(input_values) {
        if value.is_some() {
            record.add_header(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests of whole members have the feature `opentelemetry`, so they never copy headers.
    #[test]
    fn output_gets_the_context_of_its_input_unless_it_has_its_own() {
        let input =
            Outgoing::to("in").header("other", "x").header("TraceState", "a=b").header("traceparent", "1");
        let copied_to = |mut output| {
            copy_w3c_headers(&mut output, input.header_list());
            output
        };

        let expected = Outgoing::to("out").header("traceparent", "1").header("tracestate", "a=b");
        assert!(copied_to(Outgoing::to("out")).header_list().eq(expected.header_list()));

        let traced = Outgoing::to("out").header("traceparent", "2");
        assert!(copied_to(traced.clone()).header_list().eq(traced.header_list()));
    }
}
