use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use api::{CatalogAddresses, CatalogInstance, CatalogNode, Protocol};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::*;

#[test]
fn functions_select_instances_services_and_nodes() {
    let each = |call: &str, field: &str| {
        render(&format!("{{{{range {call}}}}}{{{{{field}}}}};{{{{end}}}}")).unwrap()
    };
    assert_eq!(each(r#"service "WEB""#, ".ID"), "a;b;");
    assert_eq!(each(r#"service "web" "any""#, ".Port"), "80;80;80;");
    assert_eq!(each(r#"service "v1.2.web""#, ".ID"), "a;");
    assert_eq!(each(r#"service "other""#, ".ID"), "");
    assert_eq!(
        each(r#"service "web""#, ".NodeAddress"),
        "192.0.2.1;192.0.2.1;"
    );
    assert_eq!(each("services", ".Name"), "idle;web;");
    assert_eq!(
        each("services", r#".Tags | contains "v1.2""#),
        "false;true;"
    );
    assert_eq!(each("nodes", ".Node"), "n1;");
    assert_eq!(each("nodes", r#"eq (index .Meta "zone") """#), "true;");
    assert_eq!(
        each(r#"service "web""#, r#"index .ServiceMeta "none""#),
        ";;"
    );
    assert_eq!(render(r"a\nb").unwrap(), r"a\nb");
}

#[test]
fn tags_and_labels_add_no_lines() {
    let template = r#"{{range service "web"}}{{join .Tags ","}}{{end}}{{range nodes}}{{range $k, $v := .Meta}} {{$k}}={{$v}}{{end}}{{end}}"#;
    let expected = "v1.2,x\u{fffd}\u{fffd}server {{evil}} k\u{fffd}=\u{fffd}";
    assert_eq!(render(template).unwrap(), expected);
}

#[test]
fn errors_name_their_place() {
    for (template, why) in [
        ("\n{{key \"a\"}}", "key"),
        ("\n{{range nodes}}{{.Nome}}{{end}}", "Nome"),
        ("\n{{service \"web@dc2\"}}", "without @"),
        ("\n{{service \"web\" \"warning\"}}", "expected service"),
    ] {
        let told = render(template).unwrap_err().to_string();
        assert!(told.contains("t.tmpl:2") && told.contains(why), "{told}");
    }
}

#[test]
fn a_replaced_file_keeps_its_mode_and_its_links() {
    let dir = TempDir::new().unwrap();
    let (real, link) = (dir.path().join("real"), dir.path().join("link"));
    assert!(file::replace(&real, "1").unwrap());
    fs::set_permissions(&real, fs::Permissions::from_mode(0o640)).unwrap();
    symlink(&real, &link).unwrap();
    assert!(!file::replace(&link, "1").unwrap());
    assert!(file::replace(&link, "2").unwrap());
    assert_eq!(fs::read_to_string(&real).unwrap(), "2");
    let mode = fs::metadata(&real).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o640);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    assert!(file::check(&link, &real).is_err() && file::check(dir.path(), &real).is_err());
}

#[tokio::test]
async fn commands_fail_by_status_and_by_time() {
    let failed = command::run("exit 3", LONGEST_RETRY).await.unwrap_err();
    assert_eq!(failed.to_string(), "command `exit 3`: exit status: 3");
    let slow = command::run("sleep 600", Duration::from_millis(10)).await;
    assert!(slow.unwrap_err().to_string().ends_with("killed after 10ms"));
}

#[tokio::test]
async fn the_command_is_retried_and_runs_for_new_good_outputs_only() {
    let dir = TempDir::new().unwrap();
    let path = |name| dir.path().join(name);
    fs::write(path("in"), r#"{{(index (service "web") 0).ID}}"#).unwrap();
    let script = "cat out >>log; test -e tried || { touch tried; exit 1; }";
    let options = Watch {
        template: path("in"),
        output: Some(path("out")),
        exec: Some(format!("cd {}; {script}", dir.path().display())),
        exec_timeout: LONGEST_RETRY,
        addresses: CatalogAddresses::Published,
        debounce: Duration::ZERO,
        once: false,
    };
    let (sender, catalogs) = watch::channel(None);
    let (stop, stopped) = oneshot::channel::<()>();
    let logged = async |expected: &str| {
        while fs::read_to_string(path("log")).unwrap_or_default() != expected {
            sleep(Duration::from_millis(5)).await;
        }
    };
    let steps = async {
        sender.send_replace(Some(catalog()));
        logged("aa").await;
        let mut next = catalog();
        // Neither an equal output nor a failed rendering is applied.
        for unchanged in [catalog(), Catalog::default()] {
            sender.send_replace(Some(unchanged));
            sleep(Duration::from_millis(50)).await;
            assert_eq!(fs::read_to_string(path("out")).unwrap(), "a");
        }
        next.services.get_mut("web").unwrap().remove(0);
        sender.send_replace(Some(next));
        logged("aab").await;
        drop(stop);
    };
    let (mut renderer, mut out) = (Renderer::new(&options).unwrap(), Vec::new());
    let run = renderer.run(catalogs, async { drop(stopped.await) }, &mut out);
    let both = timeout(LONGEST_RETRY, async { tokio::join!(run, steps) });
    both.await.unwrap().0.unwrap();
    assert!(!renderer.is_command_due);
}

fn render(text: &str) -> Result<String, Failure> {
    let template = CatalogTemplate::parse(Path::new("t.tmpl"), text);
    template.map_err(Failure::Usage)?.render(&catalog())
}

fn catalog() -> Catalog {
    let instance = |id: &str, tags: &[&str], is_passing| CatalogInstance {
        version: 0,
        id: id.to_owned(),
        node: "n1".to_owned(),
        address: [10, 0, 0, 1].into(),
        port: 80,
        protocol: Protocol::Tcp,
        tags: tags.iter().map(ToString::to_string).collect(),
        meta: BTreeMap::new(),
        is_passing,
    };
    let web = vec![
        instance("a", &["v1.2", "x\r\nserver {{evil}}"], true),
        instance("b", &[], true),
        instance("c", &["v1.2"], false),
    ];
    let node = CatalogNode {
        version: 0,
        id: "id".to_owned(),
        name: "n1".to_owned(),
        address: [192, 0, 2, 1].into(),
        labels: [("k\n".to_owned(), "\u{2028}".to_owned())].into(),
        is_up: true,
    };
    Catalog {
        index: 0,
        nodes: vec![node],
        services: [("web".to_owned(), web), ("idle".to_owned(), Vec::new())]
            .into_iter()
            .collect(),
    }
}
