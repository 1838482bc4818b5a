//! Errors of requests about this node's membership.

use control::ca::BadToken;
use control::command::CommandError;

use model::chain;

/// The reason why a node cannot create, join or leave a cluster. Texts are Docker's where clients compare them.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// The node is in a cluster.
    #[error(
        "This node is already part of a swarm. Use `netctl cluster leave` to leave this swarm and join another one."
    )]
    InCluster,
    /// The node is in no cluster.
    #[error("This node is not part of a swarm")]
    NoCluster,
    /// The manager waits for its unlock key.
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use `netctl cluster unlock` to \
         unlock it."
    )]
    Locked,
    /// The membership on disk is unusable.
    #[error(
        "The membership of this node in its swarm cannot be resumed: {0}. Fix that and restart netd, or remove the \
         membership with `netctl cluster leave --force`."
    )]
    Failed(String),
    /// The manager is not locked.
    #[error("swarm is not locked")]
    NotLocked,
    /// The manager is locked with another key.
    #[error("swarm could not be unlocked: invalid key provided")]
    WrongKey,
    /// Only managers have the state of the cluster.
    #[error("this node is not a manager and does not have the cluster's state")]
    NoManager,
    /// The cluster's settings are invalid.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The advertise address is unspecified.
    #[error("advertise address must be a non-zero IP address")]
    ZeroAddress,
    /// The host has no address that other nodes can reach.
    #[error("could not choose an IP address to advertise: specify one with --advertise-addr")]
    NoAddress,
    /// Another program has a port of the cluster.
    #[error(
        "port {port}/{protocol}, which the cluster needs for {purpose}, is in use: stop the program that has it \
         (`ss -tulpn`), such as a Docker daemon in a swarm"
    )]
    PortTaken {
        port: model::Port,
        protocol: model::Protocol,
        purpose: &'static str,
    },
    /// The cluster has to encrypt, and the host lacks something for the tunnel.
    #[error("the cluster would encrypt all networks, as by default with public addresses, but {0}")]
    CannotEncrypt(&'static str),
    /// The cluster has to encrypt, and another program has the port of the tunnel.
    #[error(
        "port {0}/udp is in use by a program or container, and the cluster needs it to encrypt all networks, as by \
         default with public addresses: set another `tunnel_port` in /etc/netd/netd.toml, and restart netd"
    )]
    TunnelPortTaken(model::Port),
    /// The cluster has to encrypt, and no probe of the manager has reached the port of the tunnel.
    #[error(
        "the manager {manager} does not reach this node at {end} by UDP, and the cluster needs that port to encrypt all \
         networks, as by default with public addresses: allow {}/udp between all nodes, and repeat the command",
        end.port()
    )]
    TunnelPortClosed {
        manager: String,
        end: std::net::SocketAddr,
    },
    /// The cluster would have to begin encryption for this node, and cannot.
    #[error(transparent)]
    Encryption(#[from] control::JoinObstacle),
    /// The join token is invalid.
    #[error(transparent)]
    Token(#[from] BadToken),
    /// The request names no manager.
    #[error("at least one address of a manager is needed")]
    Nowhere,
    /// No manager has issued a certificate.
    #[error("{address}: {}", chain(source))]
    Unreached {
        /// Address of the last manager in the request.
        address: String,
        source: rpc::Error,
    },
    /// The file or the store that lists managers cannot be read.
    #[error("{}", chain(.0))]
    Discovery(#[from] swim::SeedsError),
    /// A name, a file or a store has no addresses.
    #[error(
        "{list} lists no manager (managers register in a store after `netctl cluster update --discovery URL`; Consul hides them unless netd itself has CONSUL_HTTP_TOKEN)"
    )]
    NoneListed { list: String },
    /// No address of a list is that of a live manager with the token's CA.
    #[error(
        "no manager of the token's cluster answers at the addresses of {list} ({count} listed; {example})"
    )]
    AllStale {
        list: String,
        count: usize,
        /// One address, and its error.
        example: String,
    },
    /// The node has its certificate, and no assignment in time.
    #[error(
        "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use \
         `netctl cluster inspect` to see the current state of your node."
    )]
    Pending,
    /// The cluster would lose a manager.
    #[error(
        "You are attempting to leave the swarm on a node that is participating as a manager. {consequence} Demote it \
         first, or use `--force` to leave anyway."
    )]
    Manager {
        /// Consequence for the cluster.
        consequence: String,
    },
    /// Tasks of a leaving node have these volumes, and would not start elsewhere.
    #[error(
        "services would wait for the volumes of this node ({0}): drain it with `netctl node update --availability drain` first, or use `--force` to leave anyway"
    )]
    Volumes(String),
    /// The host has failed to do something.
    #[error("{}", chain(&**.0))]
    Host(#[from] anyhow::Error),
    /// netd is stopping.
    #[error("netd is stopping")]
    Ending,
}

impl MembershipError {
    /// Whether a node that joins may succeed with another manager, or another list of them.
    pub(super) const fn is_about_one_source(&self) -> bool {
        matches!(
            self,
            Self::Unreached { .. }
                | Self::Discovery(_)
                | Self::NoneListed { .. }
                | Self::AllStale { .. }
        )
    }
}
