//! Begins a call in its tracing span.

use super::Call;
use super::answer::{Answer, Later, Traced};
use crate::actors::stream_queue::Handling;
use crate::actors::stream_queue::telemetry::handler_span::{Spanned, describe, is_wanted, note};
use crate::data::observed::ObservedCall;

/// Returns the settings that a span needs, if calls are to have one.
#[inline(always)]
pub(crate) fn if_wanted(handling: &Handling) -> Option<&Handling> {
    is_wanted().then_some(handling)
}

/// Begins a call, in a span if `traced` is set.
#[inline(always)]
pub(crate) fn call<M: Spanned>(handler: &mut impl Call<M>, message: M, traced: Option<&Handling>) -> Answer {
    match traced {
        Some(handling) => call_in_span(handler, message, handling),
        None => handler.call(message),
    }
}

#[cold]
#[inline(never)]
fn call_in_span<M: Spanned>(handler: &mut dyn Call<M>, message: M, handling: &Handling) -> Answer {
    let span = message.span();
    let running = describe(&span, &message, &handling.group, handling.conventions);
    let call = ObservedCall::begin(|| message.ids());

    match span.in_scope(|| call.in_scope(|| handler.call(message))) {
        Answer::Now(result) => {
            note(&span, &result);
            Answer::Now(result)
        }
        Answer::Later(later) => Answer::Later(Later::InSpan(Box::new(Traced { span, call, running, later }))),
    }
}
