//! What all contenders in Rust share: their arguments, their work per record, and their report.
//!
//! Each stream passes its records to a [`Counter`], while another thread waits in [`Course::wait`]. The report is one
//! line of `KEY=NUMBER` pairs: `records`, `bytes` (of values) and `rss` (peak, in MB), and by task `rate` (records/s),
//! `cpu` (us per record), `p50` and `p99` (ms), `idle` (percent of a core), and `commits` and `aborts`.

mod job;
mod sequence;
mod source;

use std::sync::{Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use job::{Job, Task};
use rustix::time::{ClockId, clock_gettime};
pub use sequence::Sequence;
pub use source::Source;

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A counter touches shared state and reads the clock once in this many records.
const STRIDE: u64 = 256;

/// The state of a run, shared by its streams.
pub struct Course {
    pub job: Job,
    /// The records and their bytes, which a report must read together.
    counted: Mutex<(u64, u64)>,
    first: OnceLock<Instant>,
    /// Records per second, set when the topic or the time has ended.
    rate: OnceLock<f64>,
    ages: Mutex<Vec<Duration>>,
}

/// What [`Course::wait`] has measured.
#[derive(Default)]
pub struct Figures(Vec<(&'static str, f64)>);

impl Figures {
    pub fn add(&mut self, key: &'static str, value: f64) {
        self.0.push((key, value));
    }
}

impl Course {
    pub fn from_arguments() -> Result<&'static Self> {
        let (counted, first, rate, ages) = Default::default();
        Ok(Box::leak(Box::new(Self { job: Job::from_arguments()?, counted, first, rate, ages })))
    }

    pub fn counter(&'static self) -> Counter {
        Counter { course: self, last_offset: self.job.end - 1, records: 0, bytes: 0, due: 1 }
    }

    /// Returns whether the last record has been counted.
    pub fn is_read(&self) -> bool {
        self.rate.get().is_some()
    }

    /// Blocks until the task is done. [`Task::Copy`] waits only for its input, and takes the rate up to this call: report
    /// the figures of a call made after the last output was acknowledged.
    pub fn wait(&self) -> Figures {
        let Job { task, millis, warmup, .. } = self.job;
        Figures(match task {
            Task::Read => vec![("rate", *self.rate.wait())],
            Task::Copy => {
                self.rate.wait();
                vec![("rate", self.job.total() as f64 / self.first.wait().elapsed().as_secs_f64())]
            }
            Task::Produce => unreachable!("a source measures this task"),
            Task::Jobs => unreachable!("the contender measures this task"),
            Task::Latency => {
                self.first.wait();
                thread::sleep(warmup);
                self.ages.lock().unwrap().clear();
                let cpu = cpu_during(millis);
                let mut ages = std::mem::take(&mut *self.ages.lock().unwrap());
                ages.sort();
                let percentile = |percent: usize| ages[ages.len() * percent / 100].as_secs_f64() * 1e3;
                vec![("p50", percentile(50)), ("p99", percentile(99)), ("cpu", cpu * 1e6 / ages.len() as f64)]
            }
            Task::Idle => {
                self.rate.wait();
                thread::sleep(warmup);
                vec![("idle", 100.0 * cpu_during(millis) / millis.as_secs_f64())]
            }
            Task::Stall => {
                if !self.job.latest {
                    self.first.wait();
                }
                thread::sleep(millis);
                Vec::new()
            }
        })
    }

    /// Prints the report and exits. When reading or copying, `cpu` covers the whole process up to here.
    pub fn finish(&self, Figures(mut figures): Figures) -> ! {
        let (records, bytes) = *self.counted.lock().unwrap();
        if matches!(self.job.task, Task::Read | Task::Copy) {
            figures.push(("cpu", cpu() * 1e6 / records as f64));
        }
        let figures: String = figures.iter().map(|(key, value)| format!(" {key}={value:.4}")).collect();
        println!("records={records} bytes={bytes} rss={:.1}{figures}", peak_rss());
        std::process::exit(0)
    }

    /// Reports and exits from another thread when the task is done, for a contender that has nothing to close.
    pub fn finish_when_done(&'static self) {
        thread::spawn(|| self.finish(self.wait()));
    }
}

/// One stream's work per record: it adds up the lengths of the values.
pub struct Counter {
    course: &'static Course,
    last_offset: i64,
    records: u64,
    bytes: u64,
    due: u64,
}

impl Counter {
    #[inline]
    pub fn add(&mut self, offset: i64, value: Option<&[u8]>) {
        let value = value.unwrap_or_default();
        self.records += 1;
        self.bytes += value.len() as u64;
        if self.records == self.due || offset == self.last_offset {
            self.publish(value);
        }
    }

    /// Adds the remaining records to the report of [`Task::Read`], which otherwise lacks up to 255 of them.
    pub fn close(mut self) {
        if self.records > 0 {
            self.publish(&[]);
        }
    }

    #[cold]
    fn publish(&mut self, value: &[u8]) {
        let (course, job) = (self.course, &self.course.job);
        let elapsed = course.first.get_or_init(Instant::now).elapsed();
        let records = {
            let mut counted = course.counted.lock().unwrap();
            *counted = (counted.0 + self.records, counted.1 + self.bytes);
            counted.0
        };
        (self.records, self.bytes) = (0, 0);
        match job.task {
            Task::Read | Task::Copy | Task::Idle => {
                self.due = STRIDE;
                let is_late = job.task == Task::Read && elapsed >= job.millis;
                if is_late || records >= job.total() {
                    course.rate.get_or_init(|| records as f64 / elapsed.as_secs_f64());
                }
            }
            Task::Latency => {
                let sent = value.first_chunk().expect("a value starts with its time in ns");
                let age = now().saturating_sub(Duration::from_nanos(u64::from_be_bytes(*sent)));
                course.ages.lock().unwrap().push(age);
            }
            Task::Produce => unreachable!("this task reads nothing"),
            Task::Stall => thread::sleep(Duration::MAX),
            Task::Jobs => {}
        }
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the user and system time of the process, in seconds.
fn cpu() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

fn cpu_during(time: Duration) -> f64 {
    let before = cpu();
    thread::sleep(time);
    cpu() - before
}

fn peak_rss() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse().unwrap_or(f64::NAN) * 1024.0 / 1e6
}
