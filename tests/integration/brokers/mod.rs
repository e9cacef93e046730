//! Brokers: their generations, discovery, outages, connections and record formats.

mod admin;
mod bootstrap;
mod codecs;
mod connections;
mod corruption;
mod formats;
mod generations;
mod outages;
mod oversize;
mod registrations;
mod transactions;
