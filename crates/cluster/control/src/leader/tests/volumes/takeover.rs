//! The record of a takeover: pins, half-moved services, and its migration from format 9.

use model::spec::{ConfigSpec, MovedService, SwarmClaim, TakeoverRecord};

use super::*;
use crate::command::{CommandError, Origin, Request, Verb};
use crate::object::Config;

impl Lab {
    fn write_takeover(&mut self, is_moving: bool, nodes: &[&str]) -> Result<bool, CommandError> {
        let moved = MovedService {
            is_moving,
            nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
            follows_tag: false,
        };
        let record = TakeoverRecord {
            number: self.state.takeover().map_or(0, |record| record.number) + 1,
            services: [("web".to_owned(), moved)].into(),
            ..TakeoverRecord::default()
        };
        self.command(|draft| command::write_takeover(draft, record))
    }

    fn deploy_as(
        &mut self,
        origin: Origin,
        forces_data: bool,
        spec: ServiceSpec,
    ) -> Result<Id, CommandError> {
        let verb = match self.state.named::<Service>("web") {
            Some(service) => Verb::Update {
                id: service.id,
                version: service.meta.version,
                spec,
            },
            None => Verb::Create(spec),
        };
        let request = Request {
            origin,
            forces_data,
            ..verb.into()
        };
        let admitted = self.command(|draft| command::admit(draft, request));
        self.pass(20 * SECOND);
        Ok(admitted?.id)
    }
}

#[test]
fn a_pin_outlasts_deploys_and_removals_and_ends_only_by_force() {
    let mut lab = lab();
    lab.command(|draft| draft.raise(formats::Format::NEWEST));
    lab.write_takeover(true, &["n2"]).unwrap();
    let refused = lab.deploy_as(Origin::Operator, false, spec("web", 2));
    assert!(matches!(refused, Err(CommandError::HalfMoved(_))));
    lab.deploy_as(Origin::Takeover, false, spec("web", 0))
        .unwrap();
    let web = lab
        .deploy_as(Origin::Takeover, false, spec("web", 2))
        .unwrap();
    lab.write_takeover(false, &["n2"]).unwrap();
    assert_eq!(lab.state.get::<Service>(web).unwrap().previous, None);
    assert!(matches!(
        lab.write_takeover(true, &[]),
        Err(CommandError::NotFromSwarm(_))
    ));

    lab.command(|draft| command::remove_service(draft, web).unwrap());
    let web = lab
        .deploy_as(Origin::Operator, true, spec("web", 3))
        .unwrap();
    assert_eq!(lab.nodes(web), [N2; 3]);
    let mut elsewhere = spec("web", 3);
    elsewhere.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    let refused = lab.deploy_as(Origin::Operator, false, elsewhere.clone());
    assert!(refused.unwrap_err().to_string().contains("keeps it on n2"));
    lab.deploy_as(Origin::Operator, true, elsewhere).unwrap();
    // The next step of `netctl migrate` has read the record before.
    lab.write_takeover(false, &["n2"]).unwrap();
    lab.pass(60 * SECOND);
    assert_eq!(lab.nodes(web), [N1; 3]);
}

#[test]
fn the_labels_of_format_9_become_the_record_and_no_task_is_replaced() {
    let mut lab = lab();
    // A new leader would migrate the labels as soon as they exist.
    lab.decide();
    let labels = |all: &[(&str, &str)]| {
        Labels::from_iter(
            all.iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        )
    };
    let mut moved = spec("web", 2);
    moved.task.placement.constraints = vec!["node.hostname!=n3".parse().unwrap()];
    moved.labels = labels(&[
        ("moved-from-swarm", "true"),
        ("moved-from-swarm.constraints", "node.hostname!=n3"),
    ]);
    let web = lab.start(moved);
    let journal = ConfigSpec {
        name: "netd-migrate.7".to_owned(),
        labels: labels(&[
            ("netd.migrate.is-open", "true"),
            ("netd.migrate.in-swarm", "port 80/tcp,service db"),
            ("netd.migrate.borrowed", "rows"),
        ]),
        data: b"{}".to_vec(),
        is_template: false,
    };
    lab.command(|draft| command::create_config(draft, journal).unwrap());
    let ids = |lab: &Lab| Vec::from_iter(lab.running(web).iter().map(|task| task.id));
    let tasks = ids(&lab);

    lab.state.set_format(formats::Format::new(9));
    lab.pass(20 * SECOND);
    let derived = lab.state.takeover().unwrap();
    assert_eq!(
        derived.claims,
        [
            SwarmClaim::Service("db".to_owned()),
            SwarmClaim::Port(80, "tcp".to_owned())
        ]
        .into()
    );
    assert_eq!(
        derived.services["web"].nodes,
        ["n1", "n2"].map(str::to_owned).into()
    );
    assert!(lab.state.is_borrowed("rows") && lab.state.all::<Config>().next().is_none());
    assert_eq!(lab.state.get::<Service>(web).unwrap().spec, spec("web", 2));
    assert_eq!(ids(&lab), tasks);
}
