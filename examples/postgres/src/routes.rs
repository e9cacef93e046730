//! The service's own routes, which share the pool with the sink.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use kafka_troupe::producer::{Outgoing, Producer};
use sqlx::PgPool;
use troupe_postgres_example::TOPIC;

#[derive(Clone)]
struct Service {
    pool: PgPool,
    producer: Producer,
}

pub fn router(pool: PgPool, producer: Producer) -> Router {
    Router::new().route("/invoices/{customer}", get(total).post(add)).with_state(Service { pool, producer })
}

/// The sum of a customer's stored invoices.
async fn total(State(service): State<Service>, Path(customer): Path<String>) -> Result<String, StatusCode> {
    let query = sqlx::query_scalar("select coalesce(sum(cents), 0)::text from invoices where customer = $1");
    query.bind(customer).fetch_one(&service.pool).await.map_err(unavailable)
}

/// Writes an invoice to Kafka, and responds when it is stored there.
async fn add(
    State(service): State<Service>,
    Path(customer): Path<String>,
    cents: String,
) -> Result<StatusCode, StatusCode> {
    let invoice = Outgoing::to(TOPIC).key(customer).value(cents);
    service.producer.send(invoice).await.map_err(unavailable)?;
    Ok(StatusCode::ACCEPTED)
}

fn unavailable(error: impl std::fmt::Display) -> StatusCode {
    tracing::error!(%error, "a request has failed");
    StatusCode::SERVICE_UNAVAILABLE
}
