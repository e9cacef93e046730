//! Stands in for `troupe consume` in `cargo bench --bench rebalance -- --scenario scale --troupe PATH`. It builds in a
//! fraction of the time.

use std::error::Error;

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

fn main() -> Result<(), Box<dyn Error>> {
    // the first argument is `consume`
    let arguments: Vec<String> = std::env::args().skip(2).collect();
    let (mut config, mut topic) = (ConsumerConfig::builder(), "");
    for [flag, value] in arguments.as_chunks().0 {
        match (flag.as_str(), value.split_once('=')) {
            ("--zookeeper", _) => config = config.property("zookeeper.connect", value),
            ("--group", _) => config = config.property("group.id", value),
            ("--property", Some((key, value))) => config = config.property(key, value),
            ("--topic", _) => topic = value,
            _ => return Err(format!("unknown argument: {flag} {value}").into()),
        }
    }
    let print = Subscription::topic(topic).handle_async(async |record| {
        println!("{}", record.text());
        Ok::<_, std::io::Error>(())
    });
    let builder = ConsumerSystem::builder(config.build()?).subscription(print);
    actix::System::new().block_on(async {
        builder.start().await?.run_until_terminated().await?;
        Ok(())
    })
}
