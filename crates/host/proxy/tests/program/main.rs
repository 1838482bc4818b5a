//! Runs the real program on loopback listeners. Each test plays netd, the clients and the tasks.
#![cfg(test)]

mod http2;
mod lifecycle;
mod requests;
mod rig;
mod tasks;
mod tls;
