//! The example of `docs/tracing.md`, word for word.

use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Builder, ConsumerSystem, Subscription};
use opentelemetry::baggage::BaggageExt as _;
use opentelemetry::propagation::TextMapCompositePropagator;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanExporter};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

pub fn set_up_tracing(exporter: impl SpanExporter + 'static) -> SdkTracerProvider {
    opentelemetry::global::set_text_map_propagator(TextMapCompositePropagator::new(vec![
        Box::new(TraceContextPropagator::new()),
        Box::new(BaggagePropagator::new()),
    ]));

    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    let exported = Targets::new()
        .with_default(LevelFilter::INFO)
        .with_target("kafka_troupe::handler", LevelFilter::DEBUG)
        .with_target("kafka_troupe::producer", LevelFilter::DEBUG)
        .with_target("kafka_troupe::pull", LevelFilter::DEBUG);

    tracing_subscriber::registry()
        .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("billing")).with_filter(exported))
        .with(tracing_subscriber::fmt::layer().with_filter(LevelFilter::INFO))
        .init();
    provider
}

pub fn bill(builder: Builder) -> Builder {
    let out = builder.output();
    builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
        let context = opentelemetry::Context::current();
        let tenant = context.baggage().get("tenant").map_or("nobody", |tenant| tenant.as_str());
        out.emit(&order, Outgoing::to("invoices").value(format!("invoice for {tenant}")))
    }))
}

pub async fn run(config: ConsumerConfigBuilder, exporter: impl SpanExporter + 'static) -> anyhow::Result<()> {
    let provider = set_up_tracing(exporter);

    let member = bill(ConsumerSystem::builder(config.build()?)).start().await?;
    let outcome = member.run_until_terminated().await;

    provider.shutdown()?; // exports the last spans
    outcome?;
    Ok(())
}
