use model::spec::Labels;

use super::*;
use crate::command::CommandErrorKind;
use crate::testing::{World, service};

fn secret(name: &str, data: &[u8]) -> SecretSpec {
    SecretSpec {
        name: name.to_owned(),
        labels: Labels::new(),
        data: data.to_owned(),
        is_template: false,
    }
}

fn config(name: &str, data: &[u8]) -> ConfigSpec {
    ConfigSpec {
        name: name.to_owned(),
        labels: Labels::new(),
        data: data.to_owned(),
        is_template: false,
    }
}

fn file(id: Id) -> DataFile {
    DataFile {
        id,
        name: "key".to_owned(),
        target: "key".to_owned(),
        owner: (0, 0),
        mode: 0o444,
    }
}

#[test]
fn a_name_is_given_to_one_secret_and_one_config() {
    let mut world = World::default();
    let id = world.ask(|draft| create_secret(draft, secret("key", b"1")));
    assert_eq!(world.state.named::<Secret>("key").unwrap().id, id.unwrap());
    let id = world.ask(|draft| create_config(draft, config("key", b"1")));
    assert_eq!(world.state.named::<Config>("key").unwrap().id, id.unwrap());
    let refusal = world.refusal(|draft| create_secret(draft, secret("key", b"2")));
    let text = "secret key already exists".to_owned();
    assert_eq!(refusal, (CommandErrorKind::AlreadyExists, text));
    let refusal = world.refusal(|draft| create_config(draft, config("key", b"2")));
    let text = "config key already exists".to_owned();
    assert_eq!(refusal, (CommandErrorKind::AlreadyExists, text));
}

#[test]
fn what_is_no_secret_or_config_is_refused() {
    let mut world = World::default();
    let refusal = world.refusal(|draft| create_secret(draft, secret("key", b"")));
    assert_eq!(refusal.0, CommandErrorKind::InvalidArgument);
    let refusal = world.refusal(|draft| create_config(draft, config("", b"1")));
    assert_eq!(refusal.0, CommandErrorKind::InvalidArgument);
}

#[test]
fn only_labels_change() {
    let mut world = World::default();
    let key = world.ask(|draft| create_secret(draft, secret("key", b"1")));
    let site = world.ask(|draft| create_config(draft, config("site", b"1")));
    let (key, site) = (key.unwrap(), site.unwrap());
    let expected = "only updates to Labels are allowed".to_owned();
    let expected = (CommandErrorKind::InvalidArgument, expected);
    for spec in [secret("other", b"1"), secret("key", b"2")] {
        let refusal = world.refusal(|draft| update_secret(draft, key, 1, spec));
        assert_eq!(refusal, expected);
    }
    for spec in [config("other", b"1"), config("site", b"2")] {
        let refusal = world.refusal(|draft| update_config(draft, site, 2, spec));
        assert_eq!(refusal, expected);
    }
    let labels = Labels::from([("a".to_owned(), "b".to_owned())]);
    let mut spec = secret("key", b"");
    spec.labels.clone_from(&labels);
    let update = |draft: &mut Draft| update_secret(draft, key, 1, spec.clone());
    world.ask(update).unwrap();
    let changed = world.state.get::<Secret>(key).unwrap();
    assert_eq!(
        (&changed.spec.labels, changed.spec.data.as_slice()),
        (&labels, b"1".as_slice())
    );
    assert_eq!(world.refusal(update).0, CommandErrorKind::OutOfSequence);
    let mut spec = config("site", b"1");
    spec.labels.clone_from(&labels);
    let update = |draft: &mut Draft| update_config(draft, site, 2, spec.clone());
    world.ask(update).unwrap();
    assert_eq!(world.state.get::<Config>(site).unwrap().spec.labels, labels);
    assert_eq!(world.refusal(update).0, CommandErrorKind::OutOfSequence);
}

#[test]
fn what_services_have_stays_until_they_are_gone() {
    let mut world = World::default();
    let key = world.ask(|draft| create_secret(draft, secret("key", b"1")));
    let site = world.ask(|draft| create_config(draft, config("site", b"1")));
    let (key, site) = (key.unwrap(), site.unwrap());
    let mut web = service(1, "web", 1);
    web.spec.task.process.secrets.push(file(key));
    let mut api = service(2, "api", 1);
    api.spec.task.process.secrets.push(file(key));
    api.spec.task.process.configs.push(file(site));
    world.put(web);
    world.put(api);
    let refusal = world.refusal(|draft| remove_secret(draft, key));
    let text = "secret 'key' is in use by the following services: web, api".to_owned();
    assert_eq!(refusal, (CommandErrorKind::InvalidArgument, text));
    let refusal = world.refusal(|draft| remove_config(draft, site));
    let text = "config 'site' is in use by the following service: api".to_owned();
    assert_eq!(refusal, (CommandErrorKind::InvalidArgument, text));
    for service in [1, 2] {
        world.decide(|draft| draft.remove::<Service>(Id::new(service)));
    }
    world.ask(|draft| remove_secret(draft, key)).unwrap();
    world.ask(|draft| remove_config(draft, site)).unwrap();
    let refusal = world.refusal(|draft| remove_secret(draft, key));
    let text = format!("secret {key} not found");
    assert_eq!(refusal, (CommandErrorKind::NotFound, text));
}
