//! The records and the clock of the task `produce`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use crate::{Course, Figures, cpu};

const KEYS: u64 = 8192;
/// Turns consecutive numbers into keys that look random.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct Source {
    course: &'static Course,
    keys: Vec<String>,
    pub value: Vec<u8>,
    is_over: AtomicBool,
    began: Instant,
    cpu_before: f64,
}

impl Source {
    /// Starts the clock. The contender has stored one record before, so it has its connection and its producer id.
    pub fn start(course: &'static Course) -> &'static Self {
        let source: &Self = Box::leak(Box::new(Self {
            course,
            keys: (0..KEYS).map(|number| format!("{:016x}", number.wrapping_mul(SCATTER))).collect(),
            value: vec![b'v'; course.job.size],
            is_over: AtomicBool::new(false),
            began: Instant::now(),
            cpu_before: cpu(),
        }));
        thread::spawn(|| {
            thread::sleep(course.job.millis);
            source.is_over.store(true, Relaxed);
        });
        source
    }

    /// Returns the key of a task's next record, until the time is over.
    #[inline]
    pub fn key(&self, task: u64, sent: u64) -> Option<&str> {
        (!self.is_over.load(Relaxed)).then(|| self.keys[((task + sent) % KEYS) as usize].as_str())
    }

    /// Prints the report and exits. All these records have been acknowledged.
    pub fn finish(&self, records: u64) -> ! {
        let rate = records as f64 / self.began.elapsed().as_secs_f64();
        let cpu = (cpu() - self.cpu_before) * 1e6 / records as f64;
        *self.course.counted.lock().unwrap() = (records, records * self.value.len() as u64);
        self.course.finish(Figures(vec![("rate", rate), ("cpu", cpu)]))
    }
}
