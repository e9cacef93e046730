//! What the tests of the public simulation share: a fake store and inputs.
#![deny(missing_docs)]

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kafka_troupe::testkit::{Cause, EffectError, Failure, Process, Simulation, TestRecord};

/// A fake database whose tables are a `T`. Clones share the tables.
#[derive(Debug, Default)]
pub struct Store<T>(Arc<Mutex<T>>);

impl<T> Clone for Store<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Store<T> {
    /// The tables, for the test's own assertions.
    pub fn tables(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects a process to this database.
    pub fn through(&self, process: Process) -> Connection<T> {
        Connection { store: self.clone(), process }
    }
}

/// The connection of one process to a [`Store`].
#[derive(Debug)]
pub struct Connection<T> {
    store: Store<T>,
    /// The process whose effects the transactions are.
    pub process: Process,
}

impl<T> Clone for Connection<T> {
    fn clone(&self) -> Self {
        Self { store: self.store.clone(), process: self.process.clone() }
    }
}

impl<T: 'static> Connection<T> {
    /// Runs one transaction as an effect.
    ///
    /// # Errors
    /// Fails if the story says so.
    pub async fn transact<R: 'static>(
        &self,
        name: &str,
        transaction: impl FnOnce(&mut T) -> R + 'static,
    ) -> Result<R, EffectError> {
        let store = self.store.clone();
        self.process.effect(name, move || transaction(&mut store.tables())).await
    }

    /// Runs one transaction as a blocking effect.
    ///
    /// # Errors
    /// Fails if the story says so.
    pub fn transact_blocking<R: 'static>(
        &self,
        name: &str,
        transaction: impl FnOnce(&mut T) -> R + 'static,
    ) -> Result<R, EffectError> {
        let store = self.store.clone();
        self.process.blocking_effect(name, move || transaction(&mut store.tables()))
    }
}

/// Returns `count` orders. The value of each is its number from 1, and its key is one of five customers.
pub fn orders(count: u64) -> Vec<TestRecord> {
    let order = |number: u64| TestRecord::value(number.to_string()).key(format!("customer-{}", number % 5));
    (1..=count).map(order).collect()
}

/// The number in the value of an order.
///
/// # Panics
/// Panics if the value is no number.
pub fn number(value: &str) -> u64 {
    value.parse().expect("the value of an order is its number")
}

/// Returns the failure with which a simulation exposes a mistake.
///
/// # Panics
/// Panics if all stories pass, or if one fails for another cause than a check of the test.
#[track_caller]
pub fn exposes(simulation: &Simulation) -> Failure {
    let failure = match simulation.try_check() {
        Ok(report) => panic!("the mistake was not exposed: {report}"),
        Err(failure) => failure,
    };

    assert_eq!(failure.cause(), Cause::Check, "{failure}");
    failure
}
