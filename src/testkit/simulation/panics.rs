//! Sees every panic on the thread of a story, including those that Troupe catches and retries.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::rc::Rc;
use std::sync::Once;

#[derive(Clone, Debug)]
pub(super) struct Panic {
    /// The file, line and column.
    pub(super) place: String,
    pub(super) message: String,
}

struct Watcher {
    on_panic: Box<dyn Fn(Panic)>,
    prints: bool,
}

thread_local! {
    static WATCHER: RefCell<Option<Rc<Watcher>>> = const { RefCell::new(None) };
    /// Whether [`catch`] will receive a panic that occurs now.
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    static CAUGHT: Cell<Option<Panic>> = const { Cell::new(None) };
}

/// Passes the panics of this thread to `on_panic`, and prints them only if `prints` is set. Other threads
/// keep the hook that they had.
pub(super) fn watch(prints: bool, on_panic: impl Fn(Panic) + 'static) {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let usual = take_hook();
        set_hook(Box::new(move |info| {
            let watcher = WATCHER.try_with(|watcher| watcher.borrow().clone()).ok().flatten();
            let Some(watcher) = watcher else { return usual(info) };

            if watcher.prints {
                usual(info);
            }
            if IS_CATCHING.get() {
                CAUGHT.set(Some(Panic::of(info)));
            } else {
                (watcher.on_panic)(Panic::of(info));
            }
        }));
    });

    WATCHER.set(Some(Rc::new(Watcher { on_panic: Box::new(on_panic), prints })));
}

/// Runs code of the test itself, and returns its panic instead of passing that to the watcher.
pub(super) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    let was_catching = IS_CATCHING.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CATCHING.set(was_catching);

    // the hook misses a panic that is resumed, or that comes after another hook was set
    let seen = CAUGHT.take();
    result.map_err(|payload| {
        seen.unwrap_or_else(|| Panic { place: UNKNOWN_PLACE.to_owned(), message: message_of(&*payload) })
    })
}

const UNKNOWN_PLACE: &str = "an unknown place";

impl Panic {
    fn of(info: &PanicHookInfo<'_>) -> Self {
        let place = info.location().map_or(UNKNOWN_PLACE.to_owned(), ToString::to_string);
        Self { place, message: message_of(info.payload()) }
    }
}

pub(super) fn message_of(payload: &(dyn std::any::Any + Send)) -> String {
    let literal = payload.downcast_ref::<&str>().copied();
    let formatted = payload.downcast_ref::<String>().map(String::as_str);

    literal.or(formatted).unwrap_or("(no message)").to_owned()
}
