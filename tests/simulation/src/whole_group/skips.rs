//! Collects the members' reports of skipped records. A report is a warning that names the records, and an increase of
//! the member's metrics.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::sleep;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::history::History;
use super::world::{State, World};

/// The layer that reads warnings with the fields `partition`, `new` and `skipped`.
pub struct Warnings {
    history: History,
    /// The number of records of each warning.
    skipped: UnboundedSender<u64>,
}

impl Warnings {
    /// Also starts the check of the metrics.
    pub fn new(world: &Rc<World>) -> Self {
        let (skipped, warned) = unbounded_channel();
        actix::spawn(check_metrics(Rc::clone(world), warned));
        Self { history: world.history.clone(), skipped }
    }
}

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() != Level::WARN || event.metadata().fields().field("skipped").is_none() {
            return;
        }
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        let number = |name| fields.get(name)?.parse::<i64>().ok();
        let partition = fields.get("partition").and_then(|text| {
            let (topic, number) = text.rsplit_once('-')?;
            Some(TopicPartition::new(topic, number.parse().ok()?))
        });
        if let (Some(partition), Some(new), Some(skipped @ 1..)) =
            (partition, number("new"), number("skipped"))
        {
            self.history.reported(&partition, new - skipped..new);
            // fails only when the run is over
            let _ = self.skipped.send(skipped.unsigned_abs());
        }
    }
}

/// Checks each warning against the members that exist at that moment.
async fn check_metrics(world: Rc<World>, mut warned: UnboundedReceiver<u64>) {
    let explained = Rc::default();
    while let Some(skipped) = warned.recv().await {
        actix::spawn(check_counted(Rc::clone(&world), Rc::clone(&explained), skipped));
    }
}

/// Resets and records. A warning does not name its member, so only the sums can be compared.
#[derive(Default)]
struct Explained {
    /// The metrics of each process when it was last asked.
    counted: BTreeMap<String, (u64, u64)>,
    warned: (u64, u64),
}

/// Checks that the members count `skipped` further records, unless one ends before it can be asked.
async fn check_counted(world: Rc<World>, explained: Rc<RefCell<Explained>>, skipped: u64) {
    for member in world.members(&[State::Running, State::Starting, State::Leaving]) {
        while member.state.get() == State::Starting {
            sleep(Duration::from_millis(10)).await;
        }
        let Some(handle) = world.handle(&member) else { return };
        let Ok(status) = handle.status().await else { return };
        let counted = (status.skipping_resets, status.records_skipped_by_reset);
        explained.borrow_mut().counted.insert(member.process().to_owned(), counted);
    }
    let Explained { counted, warned } = &mut *explained.borrow_mut();
    *warned = (warned.0 + 1, warned.1 + skipped);
    let (resets, records) = counted.values().fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    if resets >= warned.0 && records >= warned.1 {
        world.history.count("reported skips");
    } else {
        world.history.violated(format!("silent skip: no metric counts the {skipped} records of a warning"));
    }
}
