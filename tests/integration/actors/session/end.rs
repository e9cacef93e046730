//! What a session leaves behind in its process.

use std::process::Command;
use std::{env, io, thread};

use kafka_troupe_actors::zk_session::CLIENT_THREAD;

use super::*;

/// Set in a process that runs only one test.
const ALONE: &str = "TROUPE_TEST_ALONE";

/// Runs the current test in a new process of this program, and asserts that it passes.
fn run_alone() {
    let test = thread::current().name().expect("a test's thread has its name").to_owned();
    let mut program = Command::new(env::current_exe().unwrap());
    let output = program.args(["--exact", &test]).env(ALONE, "1").output().unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
}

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

/// Has its own process, because it counts the threads and reads the global log.
#[actix::test]
async fn a_session_leaks_no_thread_and_logs_no_password() {
    if env::var_os(ALONE).is_none() {
        return run_alone();
    }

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
