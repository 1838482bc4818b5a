//! The node's settings for containers and images.

use api::Host;
use model::spec::LogSpec;

use crate::Handle;
use crate::refusal::Refusal;

pub(crate) async fn show(agent: &Handle) -> Result<Host, Refusal> {
    Ok(Host {
        node: agent.state.borrow().node.to_string(),
        runtime: agent.containers.runtime().ok().map(|it| it.program),
        log_drivers: LogSpec::DRIVERS.map(str::to_owned).into(),
        cdi_directories: runtime::CDI_DIRECTORIES.map(str::to_owned).into(),
        ..agent.host.clone()
    })
}
