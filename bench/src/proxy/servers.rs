//! Starts the backend and the proxies. Each is one process, and has its port also in its file beside this one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::{binaries, clients, wait};
use model::route::{Route, Routes};
use proxy::{Answer, Backend, Certificate, Request, Service, Settings, Update};
use rustls::pki_types::CertificateDer;

use crate::{containers, cpu, progress};

/// The name of the site. wrk sends only a name that it can resolve.
pub(super) const HOST: &str = "localhost";
/// The time limit of a start, and of an answer.
pub(super) const LIMIT: Duration = Duration::from_secs(30);
const BACKEND_PORT: u16 = 8080;

const FILES: [(&str, &str); 6] = [
    ("backend.conf", include_str!("backend.conf")),
    ("nginx.conf", include_str!("nginx.conf")),
    ("haproxy.cfg", include_str!("haproxy.cfg")),
    ("traefik-routes.yaml", include_str!("traefik-routes.yaml")),
    ("Caddyfile", include_str!("Caddyfile")),
    ("openssl.cnf", include_str!("openssl.cnf")),
];
const TRAEFIK_OPTIONS: &str = "--entrypoints.https.address=127.0.0.1:8443 \
    --providers.file.filename=traefik-routes.yaml --global.checknewversion=false";
/// Moves the three standard descriptors to those of the listeners: safe Rust passes no others to a child.
const WITH_LISTENERS: &str = r#"log=$1; shift
    LISTEN_FDS=3 LISTEN_PID=$$ exec "$@" 3<&0 4<&1 5<&2 </dev/null >"$log" 2>&1"#;

/// A proxy to measure.
pub(super) enum Kind {
    Netd { routes: usize },
    Nginx,
    Haproxy,
    Traefik(PathBuf),
    Caddy(PathBuf),
}

/// The directory in which all servers run, with their settings and their common certificate.
pub(super) struct Site {
    pub(super) directory: PathBuf,
    pub(super) root: CertificateDer<'static>,
    certificate: Certificate,
}

/// A process that ends when this is dropped.
pub(super) struct Server {
    pub(super) name: &'static str,
    pub(super) port: u16,
    child: Child,
    log: PathBuf,
}

impl Kind {
    /// The peers that this machine has or can install.
    pub(super) fn peers() -> Result<Vec<Self>> {
        let mut all = vec![Self::Nginx, Self::Haproxy];
        for (name, found) in [
            ("Traefik", clients::from_conda("traefik").map(Self::Traefik)),
            ("Caddy", clients::from_conda("caddy").map(Self::Caddy)),
        ] {
            if found.is_none() {
                progress(&format!(
                    "neither {name} nor micromamba is there: its rows are left out"
                ));
            }
            all.extend(found);
        }
        Ok(all)
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Netd { routes: 1 } => "netd",
            Self::Netd { .. } => "netd-routes",
            Self::Nginx => "nginx",
            Self::Haproxy => "haproxy",
            Self::Traefik(_) => "traefik",
            Self::Caddy(_) => "caddy",
        }
    }

    const fn port(&self) -> u16 {
        match self {
            Self::Nginx => 8441,
            Self::Haproxy => 8442,
            Self::Traefik(_) => 8443,
            Self::Caddy(_) => 8444,
            Self::Netd { routes: 1 } => 8445,
            Self::Netd { .. } => 8446,
        }
    }
}

impl Site {
    pub(super) fn write(directory: &Path) -> Result<Self> {
        // rcgen's default key is ECDSA on P-256.
        let made = rcgen::generate_simple_self_signed([HOST.to_owned()])?;
        let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        fs::create_dir(directory).with_context(|| format!("create {}", directory.display()))?;
        let keys = [
            ("chain.pem", chain.as_str()),
            ("chain.pem.key", key.as_str()),
        ];
        for (name, text) in FILES.iter().chain(&keys) {
            fs::write(directory.join(name), text).with_context(|| format!("write {name}"))?;
        }
        let hosts = vec![HOST.to_owned()];
        Ok(Self {
            directory: directory.to_owned(),
            root: made.cert.der().clone(),
            certificate: Certificate { hosts, chain, key },
        })
    }

    /// Starts the backend on the caller's CPU, and waits until it listens.
    pub(super) fn start_backend(&self) -> Result<Server> {
        let mut nginx = Command::new("nginx");
        nginx.args("-e stderr -p . -c backend.conf".split(' '));
        let server = self.spawn("backend", BACKEND_PORT, self.logged("backend", &mut nginx)?)?;
        let listens = || TcpStream::connect((Ipv4Addr::LOCALHOST, BACKEND_PORT)).is_ok();
        wait::until(LIMIT, "the backend listens", listens).with_context(|| server.log())?;
        Ok(server)
    }

    /// Starts a proxy on the server's CPU.
    pub(super) fn start(&self, kind: &Kind) -> Result<Server> {
        let (program, options) = match kind {
            Kind::Netd { routes } => return self.start_netd(kind, *routes),
            Kind::Nginx => (Path::new("nginx"), "-e stderr -p . -c nginx.conf"),
            Kind::Haproxy => (Path::new("haproxy"), "-db -f haproxy.cfg"),
            Kind::Traefik(program) => (program.as_path(), TRAEFIK_OPTIONS),
            Kind::Caddy(program) => (program.as_path(), "run --config Caddyfile"),
        };
        let mut command = on_servers_cpu();
        command.arg(program).args(options.split(' '));
        command.env("GOMAXPROCS", "1");
        for variable in ["XDG_CONFIG_HOME", "XDG_DATA_HOME"] {
            command.env(variable, &self.directory);
        }
        self.spawn(
            kind.name(),
            kind.port(),
            self.logged(kind.name(), &mut command)?,
        )
    }

    fn start_netd(&self, kind: &Kind, routes: usize) -> Result<Server> {
        let (name, port) = (kind.name(), kind.port());
        let socket = self.directory.join(format!("{name}.sock"));
        if socket.exists() {
            fs::remove_file(&socket).context("remove the socket of the last round")?;
        }
        let listen = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(OwnedFd::from);
        let mut command = on_servers_cpu();
        command
            .args(["sh", "-c", WITH_LISTENERS, "sh"])
            .arg(self.log(name))
            .arg(binaries::find("netd-proxy")?)
            .args(["--threads", "1"])
            .stdin(listen(0)?)
            .stdout(listen(port)?)
            .stderr(OwnedFd::from(UnixListener::bind(&socket)?));
        let server = self.spawn(name, port, &mut command)?;
        // Closes our copies of the listeners, so that clients notice a proxy that has ended.
        drop(command);
        let configured = configure(&socket, self.update(routes)?);
        configured.with_context(|| format!("configure netd-proxy: {}", server.log()))?;
        Ok(server)
    }

    /// The route that gets all requests. Half of the further routes have other hosts, and half have paths on its host.
    fn update(&self, routes: usize) -> Result<Update> {
        let mut services = BTreeMap::new();
        for number in 0..routes {
            let place = match number {
                0 => HOST.to_owned(),
                _ if number.is_multiple_of(2) => format!("{HOST}/part-{number}"),
                _ => format!("site-{number}.test"),
            };
            let service = Service {
                generation: 1,
                routes: Routes {
                    all: Route::parse_all(&format!("{place}={BACKEND_PORT}"))?,
                    ..Routes::default()
                },
                backends: vec![Backend {
                    task: format!("site-{number}.1.task"),
                    address: Ipv4Addr::LOCALHOST.into(),
                    weight: 1,
                }],
            };
            services.insert(format!("site-{number}"), Some(service));
        }
        Ok(Update {
            has_all_services: true,
            services,
            settings: Some(Settings {
                certificates: vec![self.certificate.clone()],
                ..Settings::default()
            }),
        })
    }

    fn log(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }

    fn logged<'a>(&self, name: &str, command: &'a mut Command) -> Result<&'a mut Command> {
        let log = File::create(self.log(name)).context("create a log")?;
        Ok(command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log))
    }

    fn spawn(&self, name: &'static str, port: u16, command: &mut Command) -> Result<Server> {
        let child = command.current_dir(&self.directory).spawn();
        Ok(Server {
            name,
            port,
            child: child.with_context(|| format!("start {name}"))?,
            log: self.log(name),
        })
    }
}

impl Server {
    /// User and system time of all threads.
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        cpu::of_threads(i32::try_from(self.child.id())?)
    }

    pub(super) fn memory_mb(&self) -> Result<f64> {
        containers::proportional(&Path::new("/proc").join(self.child.id().to_string()))
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn on_servers_cpu() -> Command {
    let mut taskset = Command::new("taskset");
    taskset.arg("-c").arg(cpu::SERVER.to_string());
    taskset
}

/// Sends the tables, as netd does. The proxy keeps them after the connection has closed.
fn configure(socket: &Path, update: Update) -> Result<()> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.set_write_timeout(Some(LIMIT))?;
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    for (request, expected) in [
        (
            Request::Hello(proxy::VERSION),
            Answer::Hello(proxy::VERSION),
        ),
        (Request::Update(Box::new(update)), Answer::Applied),
    ] {
        writeln!(stream, "{}", serde_json::to_string(&request)?)?;
        let line = lines.next().context("the proxy has closed its socket")??;
        let answer: Answer = serde_json::from_str(&line)?;
        ensure!(answer == expected, "the proxy has answered {answer:?}");
    }
    Ok(())
}
