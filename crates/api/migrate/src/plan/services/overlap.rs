//! Services that rely on the way of their updates: a move runs old and new tasks side by side, or none at all.

use super::Check;
use crate::code::Code;
use crate::step::Listener;

impl Check<'_> {
    pub(super) fn overlap(&mut self, stops_first: bool) {
        let (service, running) = (self.service, self.member.running);
        let update = &service.spec["UpdateConfig"];
        let mut sockets = Listener::of(&self.around.listeners, service.name());
        let is_single = self.member.replicas == Some(1) && running == 1;
        if is_single && !stops_first && update["Order"] != "start-first" {
            if !sockets.any(Listener::has_ports) {
                let reason = "its single task serves no port, and would run twice for some seconds: scale it to 0 first if it must not do its work twice";
                self.remarks.add(Code::Twice, reason);
            }
        } else if running > 1 {
            let own = self.survey.addresses(service);
            if sockets.any(|it| it.peers.iter().any(|it| own.contains(&it.ip()))) {
                let reason = "its tasks are connected to each other, and all end at once: state in their memory is lost, and a cluster may need a new bootstrap";
                self.remarks.add(Code::Peers, reason);
            }
        }
    }
}
