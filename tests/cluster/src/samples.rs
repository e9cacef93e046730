//! Sample records for the programs in the workspace's `examples/`.

use crate::{ClusterError, ProduceRecord, Running};

impl Running {
    /// Creates and fills the topics that the examples read. Existing topics are left unchanged.
    ///
    /// # Errors
    /// See [`Running::fill`].
    pub fn create_samples(&self) -> Result<(), ClusterError> {
        let numbered = |noun: &'static str, count| (0..count).map(move |number| format!("{noun} {number}"));
        self.fill("events", 4, numbered("event", 20))?;
        self.fill("orders", 4, numbered("order", 20))?;
        self.fill("clicks", 8, numbered("click", 1_000))?;
        self.fill("jobs", 4, numbered("job", 1_000))?;
        self.fill("numbers", 4, (1..=100).map(|number| number.to_string()))?;
        self.fill("payments", 4, (0..10_000).map(payment))?;
        self.fill("transfers", 4, (0..1_000).map(payment))?;
        self.fill("invoices", 4, (0..1_000).map(payment).chain([ProduceRecord::value("no number")]))?;
        self.fill("invoices.dead", 1, std::iter::empty::<String>())?;
        self.fill("greetings", 4, std::iter::empty::<String>())?;
        self.fill("signups", 2, (0..20).map(signup))?;
        self.fill("signups.dead", 2, std::iter::empty::<String>())?;
        let prices = [("apple", 30), ("pear", 50), ("apple", 35)].map(keyed);
        self.fill_with("prices", 2, &[("cleanup.policy", "compact")], prices)?;
        self.fill("purchases", 4, [("apple", 2), ("pear", 3), ("plum", 1)].map(keyed))?;
        self.fill("carts", 4, ["alice", "bob", "alice"].map(tea))?;
        self.fill_with("carts-state", 4, &[("cleanup.policy", "compact")], std::iter::empty::<String>())?;
        self.fill("carts-reminders", 1, std::iter::empty::<String>())?;
        self.fill("receipts", 1, std::iter::empty::<String>())?;
        self.fill("sales", 1, [("bob", 0), ("alice", 30), ("alice", 12)].map(sale))?;
        self.fill("sales.dead", 1, std::iter::empty::<String>())?;
        let invalid = ProduceRecord::value("not Protobuf");
        self.fill("readings", 1, std::iter::once(invalid).chain((0..1_000).map(reading)))
    }
}

/// The key is a customer and the value an amount in cents.
fn payment(number: usize) -> ProduceRecord {
    keyed((["alice", "bob", "carol"][number % 3], number % 1_000))
}

fn keyed((key, number): (&str, usize)) -> ProduceRecord {
    ProduceRecord { key: Some(key.into()), ..ProduceRecord::value(number.to_string()) }
}

fn tea(customer: &str) -> ProduceRecord {
    ProduceRecord { key: Some(customer.into()), ..ProduceRecord::value(r#"{"add":"tea"}"#) }
}

/// Every fourth address lacks its domain.
fn signup(number: i32) -> String {
    format!("person-{number}{}", if number % 4 == 0 { "" } else { "@example.com" })
}

/// The Protobuf message `{ string sensor = 1; double celsius = 2; }`. Reading 999 is the warmest.
fn reading(number: u32) -> ProduceRecord {
    let sensor = format!("sensor-{}", number % 10);
    let celsius = f64::from((number + 28) * 37 % 1_000) / 10.0;
    ProduceRecord::value(
        [&[0x0a, sensor.len() as u8], sensor.as_bytes(), &[0x11], &celsius.to_le_bytes()].concat(),
    )
}

/// The Protobuf message `{ string customer = 1; uint64 cents = 2; }`, for fewer than 128 cents.
fn sale((customer, cents): (&str, u8)) -> ProduceRecord {
    ProduceRecord::value([&[0x0a, customer.len() as u8], customer.as_bytes(), &[0x10, cents]].concat())
}
