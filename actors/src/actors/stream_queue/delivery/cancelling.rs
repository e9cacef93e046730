//! Cancels a call that runs partly on another thread, without blocking the stream.
//!
//! A call of `on_runtime` is a task of another runtime. While that task blocks, as in `block_in_place`, its
//! future cannot be dropped. The retry of its record must wait for that, but the stream's other calls must
//! continue.

use std::cell::RefCell;

use futures_util::future::BoxFuture;

/// Ends when a part of a cancelled call has ended.
pub(crate) type Remainder = BoxFuture<'static, ()>;

tokio::task_local! {
    /// Set while [`cancel`] drops a call.
    static REMAINDERS: RefCell<Vec<Remainder>>;
}

/// Runs `drop_call`, and returns what must still be awaited before the call's record may be delivered again.
pub(super) fn cancel(drop_call: impl FnOnce()) -> Vec<Remainder> {
    REMAINDERS.sync_scope(RefCell::default(), || {
        drop_call();
        REMAINDERS.with(RefCell::take)
    })
}

/// Leaves the wait for a remainder to the driver that is cancelling its call. Returns `false` if no driver
/// does that, so that the destructor must block instead.
pub(crate) fn leave_to_driver(remainder: Remainder) -> bool {
    REMAINDERS.try_with(|remainders| remainders.borrow_mut().push(remainder)).is_ok()
}
