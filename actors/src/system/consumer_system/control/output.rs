//! Gives the application the `Output` of a running member.

use actix::prelude::*;

use crate::services::writer::{Output, Settings};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, StartError};

/// Starts the writer unless it is running. The reply is `None` if a shutdown prevents that.
#[derive(Message)]
#[rtype(result = "Option<Output>")]
struct GetOutput;

impl Handler<GetOutput> for ConsumerSystem {
    type Result = Option<Output>;

    fn handle(&mut self, _: GetOutput, ctx: &mut Self::Context) -> Self::Result {
        let has_started = self.instance_counts.contains_key(self.parts.writing.name);
        if !has_started {
            if self.parts.is_stopping() {
                return None;
            }
            self.start_writer(ctx);
        }

        Some(self.parts.writing.output.clone())
    }
}

impl ConsumerHandle {
    /// Returns the member's handle for producing records, as
    /// [`Builder::output`](crate::system::consumer_system::Builder::output) does before the start.
    ///
    /// # Errors
    /// [`StartError::Output`] if `compression.type` or `partitioner` is invalid, or if the member has shut
    /// down.
    pub async fn output(&self) -> Result<Output, StartError> {
        Settings::of(&self.config).map_err(StartError::Output)?;

        let ended = || StartError::Output("the member has shut down; write with a Producer".to_owned());
        self.system.send(GetOutput).await.ok().flatten().ok_or_else(ended)
    }
}
