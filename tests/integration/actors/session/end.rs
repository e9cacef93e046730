//! This test has its own process, because it counts the process's threads and reads the global log.
mod support {
    pub mod session;
}

use std::io;
use std::sync::{Arc, Mutex};

use kafka_troupe_actors::zk_session::{CLIENT_THREAD, SessionEvent, Shutdown};
use troupe_cluster::until_async;

use support::session::{Session, own_zookeeper};

fn client_threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").expect("the threads of this process");
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| name.trim_end() == CLIENT_THREAD).count()
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[actix::test]
async fn a_session_leaks_no_thread_and_logs_no_password() {
    let log = Log::default();
    let writer = log.clone();
    let everything = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE);
    everything.with_writer(move || writer.clone()).with_ansi(false).init();
    let server = own_zookeeper();
    let (mut session, epoch) = Session::connected(&server.zookeeper_connect()).await;
    assert_eq!(client_threads(), 1);
    // also when the server is gone and the session with it
    server.zookeeper().kill().unwrap();
    session.until(&SessionEvent::Expired { session: epoch }).await;
    until_async("the old session's thread ends", async || client_threads() == 0).await;
    server.zookeeper().restart().unwrap();
    until_async("a new session", async || session.is_connected().await).await;
    assert_eq!(client_threads(), 1);
    session.actor.send(Shutdown).await.unwrap();
    until_async("the thread ends", async || client_threads() == 0).await;
    session.stop_actor();
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    assert!(log.contains("zookeeper connected session=1"), "{log}");
    assert!(log.contains("zookeeper session ended; opening a new one session=1"), "{log}");
    assert!(!log.contains("passwd"), "{log}");
    assert!(!log.contains("zookeeper_async"), "{log}");
}
