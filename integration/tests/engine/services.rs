//! Templates, jobs and generic resources of services.

use anyhow::{Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, image};

use crate::docker::run;

/// `logs SERVICE COUNT` prints the service's lines as soon as there are so many.
const LOGS: &str = r#"
    logs() {
        for i in $(seq 300); do [ $(docker service logs --raw $1 | wc -l) -ge $2 ] && break; sleep 0.1; done
        docker service logs --raw $1 | sort | xargs
    }
    "#;

#[test]
fn tasks_get_templates_and_resources_and_jobs_run_again() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let setting = vec!["--generic-resources=ssd=4,gpu=a,gpu=b".to_owned()];
    let mut lab = Lab::started(Spec {
        mode: Mode::Plain,
        node_args: [("n1".to_owned(), setting)].into(),
        ..Spec::new(&Spec::unique_name("generic"), 1)
    })?;
    image::write("web:1", &lab.file("web.tar"))?;
    let script = r#"
        docker load -q -i web.tar >/dev/null; docker swarm init >/dev/null
        create() { docker service create -d --no-resolve-image --stop-grace-period 0s "$@" >/dev/null; }
        echo '{{if env "A"}}' | docker config create --template-driver golang bad - 2>&1 | grep -o 'template "bad"'
        echo '{{with env "A"}}{{.}}{{else}}none{{end}}' | docker config create --template-driver golang conf - >/dev/null
        create --name job --mode replicated-job --config conf -e 'A={{join "-" .Service.Name .Task.Slot}}' web:1 cat /conf
        create --name train --generic-resource gpu=1 --generic-resource ssd=2 web:1 \
            sh -c 'echo $DOCKER_RESOURCE_GPU$DOCKER_RESOURCE_SSD; exec sleep 1000'
        logs job 1; logs train 1
        docker service update -d job >/dev/null; logs job 2
        docker node inspect self --format '{{range .Description.Resources.GenericResources}}{{with .NamedResourceSpec}}{{.Value}}{{end}}{{end}}'
        "#;
    let output = run(&lab, &format!("{LOGS}{script}"))?;
    ensure!(
        output == "template \"bad\"\njob-1\na2\njob-1 job-1\nab\n",
        "{output}"
    );

    lab.kill("n1")?;
    lab.start("n1")?;
    let script = r#"
        for i in $(seq 300); do docker service scale -d train=3 >/dev/null 2>&1 && break; sleep 0.1; done
        logs train 2
        why() { docker service ps --no-trunc --format '{{.Error}}' train | grep -o 'insufficient[^)]*'; }
        for i in $(seq 300); do why && break; sleep 0.1; done
        "#;
    let output = run(&lab, &format!("{LOGS}{script}"))?;
    ensure!(
        output == "a2 b2\ninsufficient resources on 1 node: gpu, ssd\n",
        "{output}"
    );
    lab.down()
}
