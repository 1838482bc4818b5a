//! DNS in tasks: all common resolvers, consistency with the load balancer, and load.

mod client;
mod consistency;
mod load;
mod resolvers;
mod restart;
mod server;
pub(crate) mod upstream;
