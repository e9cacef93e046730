//! A distant broker. Unlike a slow one, it handles the next request while its last response is on the way.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, sleep_until};

use super::MemoryBrokers;

/// The buffer size of the link's end, per direction.
const WINDOW: usize = 64 << 10;

impl MemoryBrokers {
    /// Delays the responses on each new connection by `time`.
    #[doc(hidden)]
    pub fn set_round_trip(&self, time: Duration) {
        self.state().producing.round_trip = time;
    }
}

/// Puts a link without a limit on its bandwidth between a client and its `connection`.
pub(super) fn with_round_trip(connection: DuplexStream, time: Duration) -> DuplexStream {
    if time.is_zero() {
        return connection;
    }

    let (client_end, link_end) = tokio::io::duplex(WINDOW);
    tokio::spawn(relay(link_end, connection, time));
    client_end
}

/// Passes bytes both ways until either side has closed.
async fn relay(client: DuplexStream, broker: DuplexStream, delay: Duration) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_broker, mut to_broker) = tokio::io::split(broker);
    let (sent, mut on_the_way) = unbounded_channel();

    let send = async move {
        let mut bytes = BytesMut::new();
        while from_broker.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            let _ = sent.send((Instant::now() + delay, bytes.split()));
        }
    };
    let deliver = async {
        while let Some((arrival, bytes)) = on_the_way.recv().await {
            sleep_until(arrival).await;
            to_client.write_all(&bytes).await?;
        }
        Ok(())
    };

    tokio::select! {
        biased;
        copied = tokio::io::copy(&mut from_client, &mut to_broker) => copied.map(drop),
        ((), delivered) = futures_util::future::join(send, deliver) => delivered,
    }
}
