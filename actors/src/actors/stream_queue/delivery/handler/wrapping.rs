//! Begins a call in its tracing span, and in its actor's isolation. Most calls need neither.

use super::Call;
use super::answer::{Answer, Later, Traced};
use super::isolated::IsolatedCall;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::shared_actor::suspects::Called;
use crate::actors::stream_queue::telemetry::handler_span::{self, Spanned, describe, note};
use crate::data::observed::ObservedCall;

/// Returns the settings that [`call`] needs, if calls are to have a span or their actor has suspects.
#[inline(always)]
pub(crate) fn if_wanted(handling: &StreamHandling) -> Option<&StreamHandling> {
    (handler_span::is_wanted() || handling.isolation.is_active()).then_some(handling)
}

/// Begins a call. `wrapped` is the result of [`if_wanted`].
#[inline(always)]
pub(crate) fn call<M: Spanned + Called>(
    handler: &mut impl Call<M>,
    message: M,
    wrapped: Option<&StreamHandling>,
) -> Answer {
    match wrapped {
        Some(handling) => call_in_span(handler, message, handling),
        None => handler.call(message),
    }
}

#[cold]
#[inline(never)]
fn call_in_span<M: Spanned + Called>(
    handler: &mut dyn Call<M>,
    message: M,
    handling: &StreamHandling,
) -> Answer {
    if !handler_span::is_wanted() {
        return call_in_isolation(handler, message, handling);
    }

    let span = message.span();
    let running = describe(&span, &message, &handling.settings.group);
    let call = ObservedCall::begin(|| message.ids());

    match span.in_scope(|| call.in_scope(|| call_in_isolation(handler, message, handling))) {
        Answer::Now(result) => {
            note(&span, &result);
            Answer::Now(result)
        }
        Answer::Later(later) => Answer::Later(Later::InSpan(Box::new(Traced { span, call, running, later }))),
    }
}

fn call_in_isolation<M: Called>(handler: &mut dyn Call<M>, message: M, handling: &StreamHandling) -> Answer {
    if !handling.isolation.is_active() {
        return handler.call(message);
    }

    let first_record = message.first_record();
    let other_records = message.other_records();
    let call = IsolatedCall::new(handler.call_lazily(message), first_record, other_records, handling);

    Answer::Later(Later::Isolated(Box::new(call)))
}
