//! Mounts show no more than they say.

use anyhow::{Result, ensure};
use integration::can_make_labs;

use super::{alone, run_in, shared_node};

#[test]
fn subpaths_and_read_only_binds_limit_a_container() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    let script = r#"
        netctl run --rm -v data:/data web:1 sh -c 'cd /data; mkdir -m 777 a b; touch b/other; echo text >file; ln -s / out'
        part=type=volume,source=data,target=/data,volume-subpath
        netctl run -d --name part --user 1000 --mount $part=a --mount $part=file,target=/file web:1 sleep 1000 >&2
        netctl exec part sh -c 'touch /data/mine; find /data -type f; cat /file'
        not netctl volume rm data >&2
        not netctl run --rm --mount $part=out/etc web:1 true 2>error
        grep -q 'leads out of the volume' error
        netctl container rm --force part >&2
        netctl run --rm -v data:/data web:1 ls /data/a

        mkdir -p host/disk; mount -t tmpfs disk host/disk; trap 'umount host/disk' EXIT; touch host/disk/seen
        bind=type=bind,source=$PWD/host,target=/host,readonly
        for mode in enabled readonly disabled writable; do
            netctl run --rm --mount $bind,bind-recursive=$mode web:1 sh -c "touch /host/disk/new; echo $mode: \$(ls /host/disk)"
        done
        "#;
    let output = run_in(&lab, script)?;
    let expected =
        "/data/mine\ntext\nmine\nenabled: seen\nreadonly: seen\ndisabled:\nwritable: new seen\n";
    ensure!(output == expected, "{output}");
    lab.release()
}
