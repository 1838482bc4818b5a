//! The program under test, and both ends of its connections.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::process::{Child, Command};
use std::time::Duration;
use std::{fs, io};

use model::route::{Route, Routes};
use proxy::{Answer, Backend, Counters, Request, Service, Settings, Update};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};

/// It has the proxy open a new connection for the next request, so that no test depends on the pool's timer.
pub(crate) const OK: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok";
pub(crate) const OK_KEEP_ALIVE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
pub(crate) const GET: &str = "GET / HTTP/1.1\r\nhost: a.test\r\n\r\n";
pub(crate) const POST: &str = "POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 4\r\n\r\ndata";

pub(crate) struct Proxy {
    child: Child,
    directory: TempDir,
    control: BufReader<UnixStream>,
    pub(crate) plain: SocketAddr,
    pub(crate) tls: SocketAddr,
}

/// A task whose answers the test writes.
pub(crate) struct Task(pub(crate) TcpListener);

/// One end of a connection, for raw bytes.
pub(crate) struct Wire<S = TcpStream>(pub(crate) BufReader<S>);

/// Fails a test that would hang.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future)
        .await
        .expect("it happens within a minute")
}

impl Proxy {
    pub(crate) async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("control");
        // As from a dual-stack listener, peers have mapped addresses where the machine has IPv6.
        let listen = || {
            std::net::TcpListener::bind((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0))
                .or_else(|_| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
                .unwrap()
        };
        let sockets = [listen(), listen()];
        let [plain, tls] = (sockets.each_ref())
            .map(|socket| (Ipv4Addr::LOCALHOST, socket.local_addr().unwrap().port()).into());
        let [first, second] = sockets.map(OwnedFd::from);
        // The shell moves the descriptors, which Rust cannot do without `unsafe`.
        let child = Command::new("sh")
            .args([
                "-c",
                r#"exec "$0" --threads 2 3<&0 4<&1 5<&2 </dev/null >"$1" 2>&1"#,
            ])
            .arg(env!("CARGO_BIN_EXE_netd-proxy"))
            .arg(directory.path().join("log"))
            .env("LISTEN_FDS", "3")
            .env_remove("LISTEN_PID")
            .stdin(first)
            .stdout(second)
            .stderr(OwnedFd::from(UnixListener::bind(&path).unwrap()))
            .spawn()
            .unwrap();
        let control = BufReader::new(UnixStream::connect(path).await.unwrap());
        let mut proxy = Self {
            child,
            directory,
            control,
            plain,
            tls,
        };
        assert_eq!(
            proxy.ask(Request::Hello(proxy::VERSION)).await,
            Answer::Hello(proxy::VERSION)
        );
        proxy
    }

    /// Starts with the service `web`, which has one task. `PORT` in the label is that task's.
    pub(crate) async fn with_task(label: &str) -> (Self, Task) {
        let (mut proxy, task) = (Self::start().await, Task::start().await);
        proxy.set("web", service(label, &[task.address()])).await;
        (proxy, task)
    }

    pub(crate) async fn ask(&mut self, request: Request) -> Answer {
        proxy::send(&mut self.control, &request).await.unwrap();
        soon(proxy::receive(&mut self.control)).await.unwrap()
    }

    /// Returns the earlier connection.
    pub(crate) async fn reconnect(&mut self) -> Wire<UnixStream> {
        let stream = UnixStream::connect(self.directory.path().join("control"))
            .await
            .unwrap();
        Wire(std::mem::replace(&mut self.control, BufReader::new(stream)))
    }

    pub(crate) async fn update(&mut self, update: Update) {
        assert_eq!(
            self.ask(Request::Update(update.into())).await,
            Answer::Applied
        );
    }

    pub(crate) async fn set(&mut self, name: &str, service: Service) {
        let services = [(name.to_owned(), Some(service))].into();
        self.update(Update {
            services,
            ..Update::default()
        })
        .await;
    }

    pub(crate) async fn configure(&mut self, settings: Settings) {
        self.update(Update {
            settings: Some(settings),
            ..Update::default()
        })
        .await;
    }

    pub(crate) async fn counters(&mut self) -> Vec<Counters> {
        let Answer::Counters(rows) = self.ask(Request::Counters).await else {
            panic!("counters were expected");
        };
        rows
    }

    /// The requests and the errors of all routes and tasks.
    pub(crate) async fn totals(&mut self) -> (u64, u64) {
        let rows = self.counters().await;
        (
            rows.iter().map(|row| row.total.requests).sum(),
            rows.iter().map(|row| row.total.errors).sum(),
        )
    }

    pub(crate) async fn send(&self, request: &str) -> Wire {
        let mut wire = Wire(BufReader::new(
            TcpStream::connect(self.plain).await.unwrap(),
        ));
        wire.write(request).await;
        wire
    }

    pub(crate) async fn status(&self, request: &str) -> u16 {
        self.send(request).await.status().await
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub(crate) async fn expect_exit(&mut self) {
        soon(async {
            while self.child.try_wait().unwrap().is_none() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        assert!(self.child.wait().unwrap().success());
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let log = self.log();
        eprint!("{log}");
        assert!(std::thread::panicking() || !log.contains("panicked"));
    }
}

/// `PORT` in the label is that of the tasks, which are named by their addresses.
pub(crate) fn service(label: &str, tasks: &[SocketAddr]) -> Service {
    let port = tasks.first().map_or(1, SocketAddr::port);
    Service {
        generation: 1,
        routes: Routes {
            all: Route::parse_all(&label.replace("PORT", &port.to_string())).unwrap(),
            ..Routes::default()
        },
        backends: Vec::from_iter(tasks.iter().map(|task| Backend {
            task: task.ip().to_string(),
            address: task.ip(),
            weight: 1,
        })),
    }
}

/// Two sockets with one port, as the tasks of a service have. They refuse connections until they listen.
pub(crate) fn bind_pair() -> ([TcpSocket; 2], [SocketAddr; 2]) {
    let bind = |host, port| {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, host], port).into())?;
        io::Result::Ok(socket)
    };
    let attempt = |_| {
        let first = bind(2, 0).ok()?;
        let second = bind(3, first.local_addr().ok()?.port()).ok()?;
        Some([first, second])
    };
    let sockets = (0..100).find_map(attempt).unwrap();
    let addresses = sockets
        .each_ref()
        .map(|socket| socket.local_addr().unwrap());
    (sockets, addresses)
}

impl Task {
    pub(crate) async fn start() -> Self {
        Self(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap())
    }

    pub(crate) fn on(socket: TcpSocket) -> Self {
        Self(socket.listen(1024).unwrap())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// The next connection, with the head of its request.
    pub(crate) async fn accept(&self) -> (Wire, String) {
        let mut wire = Wire(BufReader::new(soon(self.0.accept()).await.unwrap().0));
        let head = wire.head().await;
        (wire, head)
    }

    /// Answers the next request, and returns its head.
    pub(crate) async fn answer(&self, answer: &str) -> String {
        let (mut wire, head) = self.accept().await;
        wire.body(&head).await;
        wire.write(answer).await;
        head
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub(crate) async fn write(&mut self, text: &str) {
        soon(self.0.write_all(text.as_bytes())).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub(crate) async fn until(&mut self, end: &str) -> String {
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes()) {
            let last = end.as_bytes()[end.len() - 1];
            let count = soon(self.0.read_until(last, &mut bytes)).await.unwrap();
            assert!(
                count > 0,
                "{end:?} does not follow {:?}",
                String::from_utf8_lossy(&bytes)
            );
        }
        String::from_utf8(bytes).unwrap()
    }

    pub(crate) async fn head(&mut self) -> String {
        self.until("\r\n\r\n").await
    }

    pub(crate) async fn body(&mut self, head: &str) -> String {
        let mut body =
            vec![0; field(head, "content-length").map_or(0, |text| text.parse().unwrap())];
        soon(self.0.read_exact(&mut body)).await.unwrap();
        String::from_utf8(body).unwrap()
    }

    /// Reads a whole answer.
    pub(crate) async fn status(&mut self) -> u16 {
        let head = self.head().await;
        self.body(&head).await;
        head[9..12].parse().unwrap()
    }

    /// All until the close; an error for a reset.
    pub(crate) async fn rest(&mut self) -> io::Result<String> {
        let mut text = String::new();
        soon(self.0.read_to_string(&mut text)).await.map(|_| text)
    }
}

pub(crate) fn field<'head>(head: &'head str, name: &str) -> Option<&'head str> {
    head.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

pub(crate) fn get(host: &str, path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n")
}
