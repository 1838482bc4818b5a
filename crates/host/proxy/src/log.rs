//! The few lines that the proxy writes to stderr. No client can cause one.

/// Unlike `eprintln!`, it does not panic when the collector of the log has gone.
macro_rules! log {
    ($($part:tt)*) => {{
        let line = format!("netd-proxy: {}\n", format_args!($($part)*));
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}

pub(crate) use log;
