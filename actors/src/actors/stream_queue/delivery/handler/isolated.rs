//! A call of an actor that has suspects. It waits for its admission, and then counts as running.

use std::cell::RefCell;
use std::rc::Weak;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use super::answer::Later;
use super::{Callee, LazyCall};
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::errors::cause::Postponed;
use crate::actors::stream_queue::shared_actor::blame::CallView;
use crate::actors::stream_queue::shared_actor::isolation::{Admission, AdmittedCall};
use crate::actors::stream_queue::shared_actor::suspects::CalledRecord;
use crate::data::record::HandlerResult;

/// A pending call that goes through its actor's isolation.
pub(crate) struct IsolatedCall {
    stage: Stage,
    /// The actor's answer, once the call has begun.
    answer: Weak<RefCell<Option<Later>>>,
    /// The call's time limit, which counts from its admission.
    timeout: Option<Duration>,
}

enum Stage {
    Waiting { admission: LocalBoxFuture<'static, Result<AdmittedCall, Postponed>>, call: Later },
    Running { admitted: AdmittedCall, call: Later },
    Ended,
}

impl IsolatedCall {
    /// Asks for the admission of a call with these records.
    pub(super) fn new(
        LazyCall { call, answer }: LazyCall,
        first_record: CalledRecord,
        other_records: Vec<CalledRecord>,
        handling: &StreamHandling,
    ) -> Self {
        let timeout = handling.timeout;
        let stage = match handling.isolation.admit(first_record) {
            Admission::Now(admitted) => Stage::Running { admitted, call: call.within(timeout) },
            Admission::Later(waiting) => {
                Stage::Waiting { admission: Box::pin(waiting.admitted(other_records)), call }
            }
        };

        Self { stage, answer, timeout }
    }

    pub(super) fn view(&self) -> CallView {
        match &self.stage {
            Stage::Waiting { .. } | Stage::Ended => CallView::NotBegun,
            Stage::Running { admitted, .. } => {
                let of_answer =
                    self.answer.upgrade().and_then(|answer| answer.borrow().as_ref().map(Later::view));

                // Until the actor has returned a response, it hides nothing of the call.
                admitted.view_or(of_answer.unwrap_or(CallView::Polled))
            }
        }
    }

    pub(super) fn poll(&mut self, callee: &mut dyn Callee, task: &mut Task<'_>) -> Poll<HandlerResult> {
        if let Stage::Waiting { admission, .. } = &mut self.stage {
            let admitted = ready!(admission.as_mut().poll(task))?;

            if let Stage::Waiting { call, .. } = self.take_stage() {
                self.stage = Stage::Running { admitted, call: call.within(self.timeout) };
            }
        }

        let Stage::Running { call, .. } = &mut self.stage else { return Poll::Pending };
        let result = ready!(call.poll(callee, task));

        // A call that fails and stops its actor would cancel the other calls again, so its record stays a
        // suspect.
        if let Stage::Running { admitted, .. } = self.take_stage()
            && (result.is_ok() || !callee.is_stopping())
        {
            admitted.answered();
        }
        Poll::Ready(result)
    }

    /// See [`Later::take_last_result`]. Only a success clears the record of suspicion.
    pub(super) fn take_last_result(&mut self) -> Option<HandlerResult> {
        let result = self.answer.upgrade()?.borrow_mut().as_mut()?.take_last_result()?;

        if let Stage::Running { admitted, .. } = self.take_stage()
            && result.is_ok()
        {
            admitted.answered();
        }
        Some(result)
    }

    fn take_stage(&mut self) -> Stage {
        std::mem::replace(&mut self.stage, Stage::Ended)
    }
}
