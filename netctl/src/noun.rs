//! One file for each noun: its table, its long form, its filter.

pub(crate) mod cluster;
pub(crate) mod container;
pub(crate) mod convergence;
pub(crate) mod data;
pub(crate) mod dns;
pub(crate) mod doctor;
pub(crate) mod drops;
pub(crate) mod encryption;
pub(crate) mod endpoint;
pub(crate) mod flow;
pub(crate) mod image;
pub(crate) mod key;
pub(crate) mod log;
pub(crate) mod member;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod policy;
pub(crate) mod port;
pub(crate) mod service;
pub(crate) mod stack;
pub(crate) mod status;
pub(crate) mod task;
pub(crate) mod token;
pub(crate) mod trace;
pub(crate) mod vip;
pub(crate) mod volume;
