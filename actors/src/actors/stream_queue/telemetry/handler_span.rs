//! Wraps each handler call in a tracing span that names the record.
//!
//! While no subscriber enables the debug level, this costs one load of a static and one comparison.

use actix::prelude::*;
use tracing::{Span, field};

use super::messaging;
use crate::actors::stream_queue::Handling;
use crate::actors::stream_queue::delivery::answer::{Answer, Later};
use crate::data::record::batch::RecordBatch;
use crate::data::record::{Gathered, HandlerResult, Record};

/// The spans' target. Users name it in filters, so it is independent of the module path.
const TARGET: &str = "kafka_troupe::handler";

/// A record or batch that can be traced.
pub(crate) trait Spanned {
    /// Creates a span with the topic, partition and offset.
    fn span(&self) -> Span;
}

impl<T> Spanned for Record<T> {
    fn span(&self) -> Span {
        let span = tracing::debug_span!(
            target: TARGET,
            "handle",
            topic = self.topic(),
            partition = self.partition(),
            offset = self.offset(),
            error = field::Empty,
            otel.kind = field::Empty,
        );
        #[cfg(feature = "opentelemetry")]
        super::trace_headers::continue_trace(&span, self);
        messaging::record(&span, self);
        span
    }
}

impl<T: 'static> Spanned for RecordBatch<T> {
    fn span(&self) -> Span {
        let span = tracing::debug_span!(
            target: TARGET,
            "handle_batch",
            topic = self.topic(),
            partition = self.partition(),
            offset = self.first_offset(),
            records = self.max_len(),
            error = field::Empty,
            otel.kind = field::Empty,
        );
        messaging::batch(&span, self.max_len() as usize, Some(self.topic()), Some(self.partition()));
        span
    }
}

impl<T> Spanned for Gathered<T> {
    fn span(&self) -> Span {
        let topic =
            self.first().map(Record::topic).filter(|topic| self.iter().all(|it| it.topic() == *topic));
        let span = tracing::debug_span!(
            target: TARGET,
            "handle_gathered",
            topic,
            records = self.len(),
            error = field::Empty,
            otel.kind = field::Empty,
        );
        messaging::batch(&span, self.len(), topic, None);
        span
    }
}

/// Whether a subscriber has enabled these spans.
#[inline(always)]
pub(crate) fn is_wanted() -> bool {
    tracing::span_enabled!(target: TARGET, tracing::Level::DEBUG)
}

/// Calls the handler in a span.
#[cold]
#[inline(never)]
pub(crate) fn in_span<H, M>(act: &mut H, given: M, ctx: &mut Context<H>, handling: &Handling) -> Answer<H>
where
    M: Message<Result = HandlerResult> + Spanned,
    H: Actor<Context = Context<H>> + Handler<M>,
    <H as Handler<M>>::Result: 'static,
{
    let span = given.span();
    messaging::operation(&span, &handling.group);
    match span.in_scope(|| Answer::of(act.handle(given, ctx), ctx)) {
        Answer::Now(result) => {
            note(&span, &result);
            Answer::Now(result)
        }
        Answer::Later(later) => Answer::Later(Later::InSpan(Box::new((span, later)))),
    }
}

/// Records the handler's error in the span.
pub(crate) fn note(span: &Span, result: &HandlerResult) {
    if let Err(error) = result {
        span.record("error", field::display(format_args!("{error:#}")));
        messaging::failure(span, error);
    }
}
