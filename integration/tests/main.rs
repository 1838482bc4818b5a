//! Multi-node tests, one module for each feature, in a single program: linking takes longer than
//! compiling.

mod affinity;
mod audit;
mod bad_input;
mod balance;
mod clients;
mod cluster;
mod collisions;
mod dns;
mod docker;
mod dockerd;
mod doctor;
mod drain;
mod dsr;
mod edit;
mod encapsulation;
mod engine;
mod errors;
mod failover;
mod faults;
mod flood;
mod gateway;
mod gossip;
mod host;
mod icmp;
mod inspect;
mod isolation;
mod kill;
mod lab;
mod leaks;
mod masquerade;
mod offloads;
mod probe;
mod publish;
mod reachability;
mod rejections;
mod restart;
mod routed;
mod shares;
mod sockets;
mod stale_sockets;
mod takeover;
mod tools;
mod trace;
mod upgrade;

use std::fs;
use std::path::Path;

#[test]
fn every_file_is_a_module() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let own = include_str!("main.rs");
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let is_compiled = name == "main" || own.contains(&format!("\nmod {name};"));
        assert!(is_compiled, "add `mod {name};` to tests/main.rs");
    }
}
