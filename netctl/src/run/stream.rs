//! A terminal, or pipes, connected to a process in a container.

use std::future::pending;
use std::io::{self, IsTerminal, Read as _};
use std::thread;

use api::{DetachKeys, InputStream, Output, OutputStream};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::failure::Failure;
use crate::output::OutputError;

/// Parts of the input that may wait.
const QUEUE: usize = 16;

/// Docker's words.
const NO_TERMINAL: &str = "the input device is not a TTY";

/// Signals by which people want something to end.
pub(super) const INTERRUPT: &str = "INT";
pub(super) const TERMINATE: &str = "TERM";

/// Selects what is forwarded besides output.
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamOptions {
    /// Whether standard input is.
    pub(super) is_interactive: bool,
    /// Whether its input ends with this program's.
    pub(super) ends_input: bool,
    /// Whether the process has a terminal, whose keys and size are this one's then.
    pub(super) has_terminal: bool,
}

impl StreamOptions {
    /// Makes sure that there is a terminal if one is to be passed on: the process would wait for its keys.
    pub(super) fn check(self) -> Result<(), Failure> {
        if self.has_terminal && self.is_interactive && !io::stdin().is_terminal() {
            return Err(Failure::Over(NO_TERMINAL.to_owned()));
        }
        Ok(())
    }
}

/// Catches the signals that would end this program, and yields their names instead.
pub(super) fn passed_signals() -> io::Result<mpsc::Receiver<&'static str>> {
    let (sender, signals) = mpsc::channel(QUEUE);
    for (kind, name) in [
        (SignalKind::interrupt(), INTERRUPT),
        (SignalKind::terminate(), TERMINATE),
        (SignalKind::hangup(), "HUP"),
        (SignalKind::quit(), "QUIT"),
    ] {
        let (mut stream, sender) = (signal(kind)?, sender.clone());
        tokio::spawn(async move {
            while stream.recv().await.is_some() && sender.send(name).await.is_ok() {}
        });
    }
    Ok(signals)
}

/// How a conversation ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The process has ended with this code.
    Exit(i32),
    /// The user has left it.
    Detached,
}

/// This terminal without a meaning of its own for any key, until it is dropped.
struct Raw(Termios);

impl Raw {
    fn new() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(Self(before))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // A terminal that has gone needs no settings.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Passes on input and output until the process ends.
pub(super) async fn converse(
    (input, output): (InputStream, OutputStream),
    stream_options: StreamOptions,
    detach_keys: DetachKeys,
) -> Result<End, Failure> {
    let is_terminal = stream_options.has_terminal && io::stdin().is_terminal();
    let _raw = (is_terminal && stream_options.is_interactive)
        .then(Raw::new)
        .transpose()
        .map_err(Failure::Start)?;
    let resized = signal(SignalKind::window_change()).map_err(Failure::Start)?;
    let keys = stream_options.is_interactive.then(read_input);
    // A process that reads nothing may write all the same.
    tokio::select! {
        end = listen(output) => end,
        () = speak(input, (keys, stream_options.ends_input), is_terminal.then_some(resized), detach_keys) => Ok(End::Detached),
    }
}

/// Shows what the process writes, until it ends.
async fn listen(mut output: OutputStream) -> Result<End, Failure> {
    loop {
        match output.next().await? {
            Some(Output::Output(data)) => write(io::stdout(), &data)?,
            Some(Output::Error(data)) => write(io::stderr(), &data)?,
            Some(Output::End(code)) => return Ok(End::Exit(code)),
            Some(Output::Failed(reason)) => return Err(Failure::NotStarted(reason)),
            None => {
                let why = "the connection to the container has ended";
                return Err(Failure::Over(why.to_owned()));
            }
        }
    }
}

/// Passes on input, and on a terminal its size; returns when the user wants to leave.
async fn speak(
    mut input: InputStream,
    (mut keys, ends_input): (Option<mpsc::Receiver<Vec<u8>>>, bool),
    mut resized: Option<Signal>,
    mut detach_keys: DetachKeys,
) {
    let is_terminal = resized.is_some();
    if keys.is_none() && ends_input {
        // The exit of the process is reported separately.
        let _ = input.end().await;
    }
    if is_terminal {
        resize(&mut input).await;
    }
    loop {
        let next_key = async {
            match &mut keys {
                Some(keys) => keys.recv().await,
                None => pending().await,
            }
        };
        let next_size = async {
            match &mut resized {
                Some(resized) => resized.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            data = next_key => match data {
                Some(data) => {
                    let (data, is_detached) = if is_terminal {
                        detach_keys.filter(&data)
                    } else {
                        (data, false)
                    };
                    // The exit of the process is reported separately.
                    let _ = input.write(&data).await;
                    if is_detached {
                        return;
                    }
                }
                None => {
                    keys = None;
                    if ends_input {
                        let _ = input.end().await;
                    }
                }
            },
            _ = next_size => resize(&mut input).await,
        }
    }
}

fn write(mut to: impl io::Write, data: &[u8]) -> Result<(), Failure> {
    let written = to.write_all(data).and_then(|()| to.flush());
    Ok(written.map_err(OutputError::Write)?)
}

async fn resize(input: &mut InputStream) {
    if let Ok(size) = tcgetwinsize(io::stdin()) {
        // The exit of the process is reported separately.
        let _ = input.resize(size.ws_row, size.ws_col).await;
    }
}

/// Reads standard input on a thread that netctl does not wait for: input may never arrive.
fn read_input() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    thread::spawn(move || {
        let mut buffer = vec![0; 32 << 10];
        while let Ok(count @ 1..) = io::stdin().read(&mut buffer) {
            if sender.blocking_send(buffer[..count].to_vec()).is_err() {
                return;
            }
        }
    });
    receiver
}
