//! A member whose handling is seen from outside: each record that it handles is a line in a journal file. It commits
//! each 100 records, and only then, until SIGTERM. The tests in the parent folder kill it.
//!
//! Arguments: the journal, the member's name in it, the topic, the number of streams, KEY=VALUE properties.

mod commits;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use commits::Commits;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Subscription};
use kafka_troupe_actors::zk_session::ZOOKEEPER_LOG_FILTER;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;
use troupe_killed::journal::Journal;

/// What handling a record takes: so that it goes on while commits are made and members come and go.
const TAKES: Duration = Duration::from_millis(1);

#[actix::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut term = signal(SignalKind::terminate())?;
    let filter = EnvFilter::try_from_default_env()?.add_directive(ZOOKEEPER_LOG_FILTER.parse()?);
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false).init();
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().ok_or("JOURNAL NAME TOPIC STREAMS KEY=VALUE ...");
    let (journal, name, topic, streams) = (next()?, next()?, next()?, next()?.parse()?);
    let mut config = ConsumerConfig::builder();
    for property in arguments {
        let (key, value) = property.split_once('=').ok_or("a property is KEY=VALUE")?;
        config = config.property(key, value);
    }
    let journal = Arc::new(Journal::open(&journal, name)?);
    let builder = ConsumerSystem::builder(config.build()?);
    let commits = Arc::new(Commits::new(Arc::clone(&journal), builder.offsets()));
    let subscribed =
        Subscription::topic(topic).streams(streams).handle_async(async move |record| -> HandlerResult {
            commits.may_handle().await;
            tokio::time::sleep(TAKES).await;
            let key = String::from_utf8_lossy(record.key().unwrap_or_default());
            journal.handled(record.partition(), record.offset(), &key)?;
            commits.handled();
            Ok(())
        });
    let system = builder.subscription(subscribed).start().await?;
    term.recv().await;
    system.shutdown().await;
    Ok(())
}
