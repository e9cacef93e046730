//! Brokers: their generations, discovery, outages, connections, record formats and producing.

mod admin;
mod bootstrap;
mod codecs;
mod connections;
mod corruption;
mod formats;
mod generations;
mod jobs;
mod outages;
mod oversize;
mod producing;
mod registrations;
mod tables;
mod transactions;
