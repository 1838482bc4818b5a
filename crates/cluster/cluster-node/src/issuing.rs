//! Certificates of nodes, signed by this manager or by a signing server.

use control::State;
use control::ca::Signing;
use model::Id;
use model::spec::Role;
use rpc::{Chain, Denied, Identity, RootCa, Tls};
use tracing::{error, warn};

use model::chain;
use workloads::host::now;

/// Issues a certificate with a node's identity.
pub(super) async fn issue(
    state: &State,
    tls: &Tls,
    request: &[u8],
    (node, role): (Id, Role),
) -> Result<Chain, Denied> {
    let cluster = state.cluster().ok_or(Denied::Unavailable)?;
    let signer = cluster.trust.signer();
    let identity = Identity {
        node,
        role,
        cluster: cluster.id,
    };
    let own = match &signer.signing {
        Signing::Key(key) => {
            let ca = RootCa::restore(signer.certificate.clone(), key.0.clone());
            let ca = ca.map_err(|error| {
                error!(error = chain(&error), "the cluster's CA cannot sign");
                Denied::Unavailable
            })?;
            let validity = cluster.spec.certificate_validity;
            let issued = ca.issue(request, identity, now(), validity);
            issued.map_err(|_| Denied::Request)?
        }
        Signing::Server(url) => {
            let signed = rpc::sign(url, tls, request, identity).await;
            signed.map_err(|error| {
                warn!(%node, error = chain(&error), "the signing server has issued no certificate");
                Denied::Unavailable
            })?
        }
    };
    Ok([own]
        .into_iter()
        .chain(signer.cross_signed.clone())
        .collect())
}
