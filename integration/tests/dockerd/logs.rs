//! The records that dockerd and netd send to one collector.

use std::io::Read as _;
use std::os::unix::net::{UnixDatagram, UnixListener};

use anyhow::{Context as _, Result, bail, ensure};
use integration::command;
use integration::dockerd::Dockerd;
use integration::lab::Lab;
use serde_json::{Value, json};

const TAG: &str = r#"--log-opt=tag={{.DaemonName}}{{.ContainerName}}.{{index .ContainerLabels "a.b"}}.{{(.ExtraAttributes nil).STAGE | upper}}.{{.ImageName}}"#;

pub(super) fn compare(lab: &Lab, docker: &Dockerd) -> Result<()> {
    let [forward, syslog] = ["forward", "syslog"].map(|it| lab.file(it));
    let (fluentd, syslogd) = (UnixListener::bind(&forward)?, UnixDatagram::bind(&syslog)?);
    syslogd.set_read_timeout(Some(super::LIMIT))?;
    let mut all = Vec::new();
    for socket in [docker.socket(), lab.socket("n1")] {
        let run = |options: String, script| {
            let line = format!(
                "--host=unix://{} run --network=none --entrypoint=sh --label=a.b=c --env=STAGE=prod --log-opt=labels=a.b --log-opt=env-regex=^ST {options}",
                socket.display()
            );
            command::run(
                "docker",
                &Vec::from_iter(line.split(' ').chain([TAG, "web:1", "-c", script])),
            )
        };
        run(
            format!(
                "--name=forward --log-driver=fluentd --log-opt=fluentd-address=unix://{}",
                forward.display()
            ),
            "echo short; printf '%020000d\\n' 1",
        )?;
        let (mut bytes, mut records) = (Vec::new(), Vec::new());
        fluentd.accept()?.0.read_to_end(&mut bytes)?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let mut event = unpack(&mut rest)?;
            for name in ["container_id", "partial_id", "log"] {
                event[2][name] = json!(event[2][name].as_str().map(str::len));
            }
            records.push(json!([event[0], event[2]]));
        }
        run(
            format!(
                "--name=syslog --log-driver=syslog --log-opt=syslog-format=rfc5424 --log-opt=syslog-address=unixgram://{}",
                syslog.display()
            ),
            "echo short",
        )?;
        let mut message = [0; 1024];
        let length = syslogd.recv(&mut message)?;
        let words = str::from_utf8(&message[..length])?
            .split_whitespace()
            .enumerate();
        // Without time, host and process.
        records.push(
            words
                .filter(|(index, _)| ![1, 2, 4].contains(index))
                .map(|it| it.1)
                .collect(),
        );
        all.push(records);
    }
    ensure!(
        all[0] == all[1] && all[0].len() == 4,
        "{}\n{}",
        json!(all[0]),
        json!(all[1])
    );
    Ok(())
}

/// Reads the part of MessagePack that both daemons write.
fn unpack(bytes: &mut &[u8]) -> Result<Value> {
    let mut number = |size: usize| {
        let taken = bytes.split_off(..size).context("a whole event")?;
        anyhow::Ok(taken.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)))
    };
    let kind = number(1)?;
    let length = match kind {
        0x80..=0x9f => kind & 0xf,
        0xa0..=0xbf => kind & 0x1f,
        0xc0 => return Ok(Value::Null),
        0xce | 0xd2 => return Ok(json!(number(4)?)),
        0xd9 => number(1)?,
        0xda => number(2)?,
        0xdb | 0xdf => number(4)?,
        _ => bail!("unknown type {kind:#x}"),
    };
    match kind {
        0x90..=0x9f => (0..length).map(|_| unpack(bytes)).collect(),
        0x80..=0x8f | 0xdf => (0..length)
            .map(|_| {
                Ok((
                    serde_json::from_value::<String>(unpack(bytes)?)?,
                    unpack(bytes)?,
                ))
            })
            .collect(),
        _ => Ok(json!(str::from_utf8(
            bytes.split_off(..length).context("a whole text")?
        )?)),
    }
}
