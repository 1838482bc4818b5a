//! Containers find Docker's paths and their logs there.

use anyhow::{Result, ensure};
use integration::can_make_labs;

use crate::docker::{nodes, run};

#[test]
fn dockers_paths_lead_to_netds() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("paths", 1)?;
    let script = r#"
        docker load -q -i web.tar >/dev/null
        id=$(docker run -d -v data:/data -l a=1 --log-opt labels=a --log-opt max-size=1 --log-opt max-file=2 web:1 \
            sh -c 'echo kept > /data/file; grep -o "containers/[0-9a-f]*/hostname" /proc/self/mountinfo')
        docker wait $id; docker start -a $id | grep -c $id; log=$(docker inspect -f '{{.LogPath}}' $id)
        docker run --rm -v /var/run/docker.sock:/socket -v /var/lib/docker/volumes:/volumes:ro -v /var/lib/docker/containers:/logs:ro web:1 \
            sh -c "test -S /socket && cat /volumes/data/_data/file; cat /logs/$id/$id-json.log /logs/$id/$id-json.log.1 | grep -c 'attrs.*a.:.1'"
        docker run --rm -v /var/lib/docker:/all:ro web:1 cat /all/volumes/data/_data/file /all/containers/$id/$id-json.log | wc -l
        docker create -v /var/lib/docker/volumes/no-such-volume/_data:/data web:1 2>&1 | grep -o 'does not exist'
        test -f "$log" && docker rm $id >/dev/null; test -e "${log%/*}" || echo removed
        docker run --rm --log-driver fluentd --log-opt fluentd-address=unix://$PWD/missing web:1 true 2>&1 | grep -c "reach unix://"
        docker create --log-opt gelf-address=udp://127.0.0.1:1 web:1 2>&1 | grep -o 'for json-file'
        "#;
    let output = run(&lab, script)?;
    ensure!(
        output == "0\n1\nkept\n2\n2\ndoes not exist\nremoved\n1\nfor json-file\n",
        "{output}"
    );
    lab.down()
}
