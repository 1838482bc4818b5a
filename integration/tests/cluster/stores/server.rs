//! Consul, etcd and ZooKeeper, each as one small server, and their content as other clients read it.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use integration::lab::Lab;
use integration::process::Process;
use integration::{command, netns, wait};
use serde_json::Value;

const PREFIX: &str = "labs/one";
const START: Duration = Duration::from_secs(60);

pub(super) enum Kind {
    /// With its program.
    Consul(PathBuf),
    Etcd,
    ZooKeeper,
}

impl Kind {
    /// The first server of each URL refuses connections.
    pub(super) fn url(&self, host: IpAddr) -> String {
        let scheme = match self {
            Self::Consul(_) => "consul",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zk",
        };
        format!("{scheme}://{host}:1,{host}/{PREFIX}")
    }
}

pub(super) struct Store<'a> {
    pub(super) kind: Kind,
    lab: &'a Lab,
    host: IpAddr,
    namespace: String,
    data: PathBuf,
    process: Option<Process>,
}

impl<'a> Store<'a> {
    pub(super) fn new(lab: &'a Lab, kind: Kind) -> Self {
        Self {
            kind,
            lab,
            host: lab.underlay().client()[0],
            namespace: lab.namespace("client"),
            data: lab.file("store"),
            process: None,
        }
    }

    pub(super) fn url(&self) -> String {
        self.kind.url(self.host)
    }

    /// Starts the server without any data, and waits until it answers.
    pub(super) fn start(&mut self) -> Result<()> {
        let _ = fs::remove_dir_all(&self.data);
        let (host, data) = (self.host, self.data.display().to_string());
        let (program, args) = match &self.kind {
            Kind::Consul(program) => (
                program.as_path(),
                format!(
                    "agent -dev -data-dir {data} -bind 127.0.0.1 -client {host} -log-level warn \
                     -hcl disable_update_check=true -hcl connect{{enabled=false}}"
                ),
            ),
            Kind::Etcd => (
                Path::new("etcd"),
                format!(
                    "--data-dir {data} --listen-client-urls http://{host}:2379 --heartbeat-interval 20 \
                     --advertise-client-urls http://{host}:2379 --election-timeout 200"
                ),
            ),
            Kind::ZooKeeper => (
                Path::new("java"),
                format!(
                    "-Xmx48m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
                     -Dzookeeper.admin.enableServer=false -Dzookeeper.jmx.log4j.disable=true \
                     -Dzookeeper.4lw.commands.whitelist=dump -Dzookeeper.preAllocSize=64 \
                     -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.server.ZooKeeperServerMain \
                     2181 {data} 2000"
                ),
            ),
        };
        let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
        let log = self.lab.file("store.log");
        self.process = Some(Process::spawn_inside(
            &self.namespace,
            program,
            &args,
            &log,
            &data,
        )?);
        wait::until(START, "the store answers", || self.keys().is_ok())
            .with_context(|| format!("{:?}", fs::read_to_string(&log)))
    }

    pub(super) fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
        }
    }

    /// The nodes that have an entry in a group.
    pub(super) fn nodes(&self, group: &str) -> Result<Vec<String>> {
        let keys = self.keys()?;
        let port = if group == "managers" { 2377 } else { 7946 };
        let mut nodes = self.lab.nodes();
        nodes.retain(|node| {
            let key = |address| format!("{PREFIX}/{group}/{address}:{port}");
            self.lab.vtep(node).is_ok_and(|it| keys.contains(&key(it)))
        });
        Ok(nodes)
    }

    /// A text that contains all keys.
    fn keys(&self) -> Result<String> {
        match self.kind {
            Kind::Consul(_) => self.curl("8500/v1/kv/?keys", &[]),
            Kind::Etcd => {
                let all = ["--data", r#"{"key": "AA==", "range_end": "AA=="}"#];
                let range: Value = serde_json::from_str(&self.curl("2379/v3/kv/range", &all)?)?;
                let pairs = range["kvs"].as_array().into_iter().flatten();
                let keys: String = pairs.filter_map(|it| it["key"].as_str()).collect();
                command::run_with_input("base64", &["--decode"], &keys)
            }
            Kind::ZooKeeper => netns::inside(&self.namespace, || {
                let mut stream = TcpStream::connect((self.host, 2181))?;
                stream.set_read_timeout(Some(Duration::from_secs(2)))?;
                stream.write_all(b"dump")?;
                let mut dump = String::new();
                stream.read_to_string(&mut dump)?;
                anyhow::ensure!(dump.contains("ephemeral nodes"), "{dump}");
                Ok(dump)
            })?,
        }
    }

    /// All that clients have written: the text in the server's files, or for Consul, which has none, keys and values.
    pub(super) fn content(&self) -> Result<String> {
        let Kind::Consul(program) = &self.kind else {
            let script = r#"find "$0" -type f -exec cat {} + | tr -cd '[:graph:]'"#;
            return command::run("sh", &["-c", script, &self.data.display().to_string()]);
        };
        let server = format!("-http-addr={}:8500", self.host);
        let args = ["kv", "get", "-recurse", &server];
        let pairs = command::run_inside(&self.namespace, &program.display().to_string(), &args)?;
        Ok(pairs + &self.curl("8500/v1/session/list", &[])?)
    }

    /// Adds addresses of hosts that do not exist to Consul: half sort before those of the nodes, half after.
    pub(super) fn add_stale(&self, directory: &str, count: u16) -> Result<()> {
        let [low, high] = [10, 200].map(|number| self.lab.underlay().host(number)[0]);
        let keys = format!("{{{low},{high}}}:[1-{}]", count / 2);
        let path = format!("8500/v1/kv/{PREFIX}/{directory}/{keys}");
        self.curl(&path, &["-X", "PUT"]).map(drop)
    }

    fn curl(&self, port_and_path: &str, more: &[&str]) -> Result<String> {
        let url = format!("http://{}:{port_and_path}", self.host);
        let args = [&["-sS", "--noproxy", "*", "--max-time", "10", &url], more].concat();
        command::run_inside(&self.namespace, "curl", &args)
    }
}

impl Drop for Store<'_> {
    fn drop(&mut self) {
        self.kill();
    }
}
