//! The addresses in a backup. A restore may be a rehearsal, and two clusters would take an address from each other.

use std::net::IpAddr;

use control::command::Exposure;
use control::{Edge, FloatingAddress, State};
use dataplane::floating::{machine_name, owner};

/// The addresses that the old cluster may still have, and a warning for each address of the backup.
pub(in crate::managed) async fn in_use(backup: &State) -> (Vec<IpAddr>, Vec<String>) {
    let all = Vec::from_iter(backup.all::<Edge>().flat_map(|it| &it.addresses));
    let probes = Vec::from_iter(all.iter().map(|it| tokio::spawn(owner(*it.0))));
    let (mut used, mut warnings) = (Vec::new(), Vec::new());
    for ((address, floating), probe) in all.into_iter().zip(probes) {
        let reason = match probe.await {
            Ok(Ok(None)) => {
                warnings.push(format!(
                    "this cluster takes address {address}, which no machine on the link answers for"
                ));
                continue;
            }
            Ok(Ok(Some(mac))) => format!("it is in use by {}", machine_name(mac)),
            Ok(Err(_)) | Err(_) => "no link of this node shows whether it is in use".to_owned(),
        };
        used.push(*address);
        warnings.push(format!(
            "address {address} is left out, since {reason}: once the old cluster has ended, run `netctl address create {address}`{}",
            options(floating, &Exposure::of(backup, *address, floating))
        ));
    }
    (used, warnings)
}

fn options(floating: &FloatingAddress, exposure: &Exposure<'_>) -> String {
    let mut all = Vec::from_iter(floating.is_on_all.then(|| "--mode all".to_owned()));
    all.extend(
        floating
            .interface
            .iter()
            .map(|it| format!("--interface {it}")),
    );
    all.extend(
        floating
            .constraints
            .iter()
            .map(|it| format!("--constraint {it}")),
    );
    let forwarded = exposure.forwards.entries().join(",");
    all.extend((!forwarded.is_empty()).then(|| format!("--forward {forwarded}")));
    if all.is_empty() {
        return String::new();
    }
    format!(" with {}", all.join(", "))
}
