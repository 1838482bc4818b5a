//! A row for each code: a request that gets it, and a similar one that does not.

use model::spec::policy::{ANY, FROM, TO};

use super::*;
use crate::object::FloatingAddress;

type Row = (Code, fn(&mut World) -> [Vec<Code>; 2]);

/// Runs the services that are there `before`, and returns the codes of two specs.
fn after(world: &mut World, before: &[ServiceSpec], specs: [ServiceSpec; 2]) -> [Vec<Code>; 2] {
    for spec in before {
        world.run(spec.clone());
    }
    specs.map(|spec| world.codes_of(spec))
}

fn database(name: &str) -> ServiceSpec {
    with_volumes(name, 1, &["data"])
}

fn directory() -> ServiceSpec {
    with_directory("db", "/srv/db")
}

fn with_address(mut spec: ServiceSpec) -> ServiceSpec {
    let labels = &mut spec.task.process.labels;
    labels.insert(ServiceSpec::ADDRESSES.to_owned(), "10.0.9.9".to_owned());
    spec
}

fn routed(name: &str, routes: &str) -> ServiceSpec {
    labelled(plain(name), ServiceSpec::HTTP, routes)
}

const REFUSALS: &[Row] = &[
    (Code::RouteTaken, |world| {
        after(
            world,
            &[routed("web", "a.test=80, a.test/api=81")],
            ["http://A.test/api/=90", "a.test/api/v2=90"].map(|routes| routed("api", routes)),
        )
    }),
    (Code::OpenPort, |world| {
        let web = labelled(routed("web", "a.test=80"), FROM, "none");
        let open = labelled(web.clone(), ServiceSpec::PORTS_FROM, ANY);
        after(world, &[], [web, open])
    }),
    (Code::OpenPort, |world| {
        let web = |routes| publishing(routed("web", routes), 8080, OFFICE);
        after(world, &[], ["a.test=80", "a.test=81"].map(web))
    }),
    (Code::SharedNetwork, |world| {
        let mut app = plain("app");
        let labels = &mut app.task.process.labels;
        labels.insert(ServiceSpec::NETWORK_OF.to_owned(), "vpn".to_owned());
        assert!(
            world
                .codes_of(publishing(app.clone(), 80, ""))
                .contains(&Code::SharedNetwork)
        );
        after(
            world,
            &[plain("vpn"), app],
            [2, 1].map(|count| replicas(count, plain("vpn"))),
        )
    }),
    (Code::DroppedAddress, |world| {
        world.put(Service::new(
            Id::new(9),
            with_address(in_stack(plain("web"))),
        ));
        after(
            world,
            &[],
            [by_docker(plain("web")), in_stack(plain("web"))],
        )
    }),
    (Code::DroppedRestriction, |world| {
        let with = |list| labelled(plain("web"), TO, list);
        after(world, &[with("none")], [plain("web"), with(ANY)])
    }),
    (Code::DroppedWriter, |world| {
        let files = ["pg", "db"].map(|name| in_stack(database(name)));
        world.run(files[1].clone());
        [&files[..1], &files].map(|files| {
            world.codes(Verb::Deploy {
                spec: files[0].clone(),
                files,
                reruns: false,
            })
        })
    }),
    (Code::ForkedData, |world| {
        let two = replicas(2, database("db"));
        after(
            world,
            &[database("db")],
            [two.clone(), labelled(two, "netd.scope", "node")],
        )
    }),
    (Code::MisspeltRestriction, |world| {
        after(
            world,
            &[],
            ["com.netd.allow.to", TO].map(|label| labelled(plain("web"), label, "none")),
        )
    }),
    (Code::NoNode, |world| {
        after(
            world,
            &[database("db")],
            ["n9", "n2"].map(|node| on(node, database("db"))),
        )
    }),
    (Code::OpenPort, |world| {
        after(
            world,
            &[],
            ["", OFFICE].map(|from| publishing(labelled(plain("web"), FROM, "none"), 80, from)),
        )
    }),
    (Code::OtherFiles, |world| {
        let relative = |path| with_stated_tie(with_directory("db", path), "n1");
        after(
            world,
            &[relative("/a/data")],
            [
                relative("/b/data"),
                labelled(relative("/b/data"), "netd.scope", "node"),
            ],
        )
    }),
    (Code::OtherFiles, |world| {
        let mut bound = database("db");
        bound.task.process.container.as_mut().unwrap().mounts[0].source = Source::Bind {
            path: "/srv/db".to_owned(),
            propagation: None,
        };
        world.run(database("db"));
        let verb = put(&world.state, bound);
        [world.codes(verb.clone()), world.codes(forced(verb))]
    }),
    (Code::SecondWriter, |world| {
        after(
            world,
            &[database("db")],
            [
                database("pg"),
                labelled(database("pg"), "netd.writers", "many"),
            ],
        )
    }),
    (Code::TiedElsewhere, |world| {
        after(
            world,
            &[directory()],
            ["n2", "n1"].map(|node| on(node, directory())),
        )
    }),
    (Code::TwinWriter, |world| {
        let [old, twin, mut backup] = ["db", "pg", "backup"].map(|name| by_docker(database(name)));
        backup.task.process.command = vec!["backup".to_owned()];
        after(world, &[old], [twin, backup])
    }),
];

const NOTES: &[Row] = &[
    (Code::AccessChanged, |world| {
        let with = |list| labelled(plain("web"), TO, list);
        after(world, &[with("none")], [with(ANY), with("none")])
    }),
    (Code::Disruption, |world| {
        world.run(in_stack(plain("web")));
        [Mode::Global, Mode::Replicated { replicas: 2 }].map(|mode| {
            let files = [ServiceSpec {
                mode,
                ..in_stack(plain("web"))
            }];
            world.codes(Verb::Deploy {
                spec: files[0].clone(),
                files: &files,
                reruns: false,
            })
        })
    }),
    (Code::ExistingOpenPort, |world| {
        let network = world
            .ask(|draft| create_network(draft, NetworkSpec::named("back".parse().unwrap())))
            .unwrap();
        let mut open = publishing(labelled(plain("web"), FROM, "none"), 80, "");
        open.task.networks.push(model::spec::NetworkUse {
            network,
            aliases: Vec::new(),
        });
        world.put(Service::new(Id::new(9), open.clone()));
        after(
            world,
            &[],
            [
                replicas(2, open.clone()),
                labelled(open, ServiceSpec::PORTS_FROM, OFFICE),
            ],
        )
    }),
    (Code::FilesChanged, |world| {
        after(
            world,
            &[database("db")],
            [with_volumes("db", 1, &[]), database("db")],
        )
    }),
    (Code::FilesReturned, |world| {
        let id = world.run(directory());
        world.remove(id);
        after(world, &[], [directory(), with_directory("pg", "/srv/db")])
    }),
    (Code::HostFirewall, |world| {
        world.decide(|draft| {
            draft.change(Id::new(1), |node: &mut crate::Node| {
                node.description.set_firewall(Some("ufw".to_owned()))
            });
        });
        let with = |number| publishing(plain("web"), number, "");
        after(world, &[with(80)], [with(81), with(80)])
    }),
    (Code::KeptRestriction, |world| {
        let with = |from| publishing(plain("web"), 80, from);
        after(world, &[with(OFFICE)], [with(""), with(OFFICE)])
    }),
    (Code::KeptSetting, |world| {
        let mut once = labelled(plain("migrate"), ServiceSpec::COMPOSE, "true");
        once.task.restart.condition = model::spec::RestartCondition::None;
        let id = world.run(once.clone());
        for task in Vec::from_iter(world.state.tasks_of(id).map(|task| Task::clone(task))) {
            let status = crate::TaskStatus {
                state: TaskState::Complete,
                ..task.status.clone()
            };
            world.put(Task { status, ..task });
        }
        after(world, &[], [by_docker(plain("migrate")), once])
    }),
    (Code::NoClient, |world| {
        let web = labelled(plain("web"), ServiceSpec::PORTS_FROM, OFFICE);
        after(
            world,
            &[],
            ["203.0.113.0/24", "192.0.2.0/25"].map(|from| publishing(web.clone(), 80, from)),
        )
    }),
    (Code::NoEffect, |world| {
        after(
            world,
            &[],
            ["netd.algoritm", "team"].map(|label| labelled(plain("web"), label, "none")),
        )
    }),
    (Code::SharedPort, |world| {
        let with = |name, number| {
            let mut spec = publishing(plain(name), number, "");
            spec.endpoint.ports[0].mode = model::PublishMode::Host;
            spec
        };
        let address = [198, 51, 100, 50].into();
        let services = ["mail", "twin", "web"].map(str::to_owned);
        world
            .ask(|draft| {
                crate::command::create_address(draft, address, FloatingAddress::default())?;
                crate::command::set_forwards(draft, address, &services)
            })
            .unwrap();
        after(
            world,
            &[with("mail", 25)],
            [with("twin", 25), with("web", 443)],
        )
    }),
    (Code::SharedVolume, |world| {
        let second = in_stack(database("backup"));
        after(
            world,
            &[in_stack(database("db"))],
            [second.clone(), labelled(second, "netd.writers", "many")],
        )
    }),
    (Code::TaskWaits, |world| {
        after(
            world,
            &[],
            ["n9", "n1"].map(|node| on(node, database("db"))),
        )
    }),
    (Code::TieEnded, |world| {
        world.run(directory());
        ["n2", "n1"].map(|node| world.codes(forced(put(&world.state, on(node, directory())))))
    }),
];

#[test]
fn each_code_has_a_request_that_gets_it_and_one_that_does_not() {
    let is_refusal = |code: &Code| code.severity() == crate::command::Severity::Refusal;
    let mut untested = Vec::from_iter(Code::ALL.iter().map(|(code, ..)| *code));
    for (code, row) in REFUSALS.iter().chain(NOTES) {
        let [with, without] = row(&mut cluster());
        assert!(with.contains(code), "{code:?} is not among {with:?}");
        assert!(
            !without.contains(code) && !without.iter().any(is_refusal),
            "{code:?}: the remedy gets {without:?}"
        );
        untested.retain(|other| other != code);
    }
    assert_eq!(untested, []);
}

#[test]
fn a_rollback_brings_no_route_back_around_a_new_restriction() {
    for (next, expected) in [
        (plain("web"), true),
        (labelled(plain("web"), FROM, "none"), false),
        (publishing(plain("web"), 8080, OFFICE), false),
    ] {
        let mut world = cluster();
        world.run(routed("web", "a.test=80"));
        let id = world.run(next);
        world.admit(Verb::Rollback { id, version: None });
        assert_eq!(world.service(id).spec.has_routes(), expected);
    }
}

#[test]
fn a_deploy_moves_routes_only_between_the_services_of_its_stack() {
    let member = |name, routes| in_stack(routed(name, routes));
    let deploy = |files| Verb::Deploy {
        spec: member("green", "a.test=80"),
        files,
        reruns: false,
    };
    let twice = [member("green", "a.test=80"), member("blue", "a.test=80")];
    let swapped = [member("green", "a.test=80"), member("blue", "b.test=80")];
    for files in [&swapped[..], &swapped[..1]] {
        let mut world = cluster();
        let blue = world.run(member("blue", "a.test=80, c.test=81"));
        assert_eq!(world.codes(deploy(&twice)), [Code::RouteTaken]);
        world.admit(deploy(files));
        assert_eq!(
            world.service(blue).spec.labels[ServiceSpec::HTTP],
            "c.test=81"
        );
    }
    let mut world = cluster();
    world.run(routed("blue", "a.test=80"));
    assert_eq!(world.codes(deploy(&swapped)), [Code::RouteTaken]);
}
