//! The chart of the packet path: netd and its peers, as shares of the limit.

use std::fmt::Write;

use anyhow::Result;

use super::Figures;

/// One kind of work.
struct Group {
    title: &'static str,
    benchmark: &'static str,
    /// The limit, and the variant that compares netd with it.
    limit: Bar,
    /// The peers, likewise.
    peers: &'static [Bar],
    /// netd with another setting, and the variant that compares that with the first peer.
    setting: Option<Bar>,
}

/// A label and a variant.
type Bar = (&'static str, &'static str);

const fn overlay(title: &'static str, benchmark: &'static str) -> Group {
    Group {
        title,
        benchmark,
        limit: ("host to host, no containers", "native-bare"),
        peers: &[("bridge and VXLAN", "native")],
        setting: Some(("netd, routed", "routed")),
    }
}

const GROUPS: [Group; 5] = [
    overlay("Connections between tasks on two nodes", "overlay-crr"),
    overlay("Datagrams between them", "overlay-udp"),
    overlay("Transfers between them", "overlay-stream"),
    Group {
        title: "Connections to a VIP",
        benchmark: "vip-crr",
        limit: ("straight to the task", "socket"),
        peers: &[
            ("nftables", "socket-nftables"),
            ("haproxy", "socket-haproxy"),
        ],
        setting: None,
    },
    Group {
        title: "Connections to a published port, with the task on another node",
        benchmark: "ingress-crr",
        limit: ("a process on a host without netd", "remote-bare"),
        peers: &[
            ("nftables", "remote-nftables"),
            ("haproxy", "remote-haproxy"),
        ],
        setting: None,
    },
];

/// Sizes in pixels.
const LABELS: u32 = 220;
const FULL_BAR: f64 = 420.0;
const LINE: u32 = 20;

const NETD: &str = "#0b69a3";
const PEER: &str = "#9aa5b1";
const LIMIT: &str = "#e4e7eb";

/// Returns an SVG document.
pub(super) fn draw(figures: &Figures) -> Result<String> {
    let (mut body, mut y) = (String::new(), LINE + 4);
    writeln!(
        body,
        r#"<text x="12" y="{y}" font-size="15">Operations per second of CPU time, as a share of the limit</text>"#
    )?;
    for group in &GROUPS {
        y += LINE + 12;
        writeln!(
            body,
            r#"<text x="12" y="{y}" font-weight="bold">{}</text>"#,
            group.title
        )?;
        for (label, share, colour) in group.bars(figures)? {
            y += LINE;
            let (width, top) = (share * FULL_BAR, y - 12);
            writeln!(
                body,
                r#"<text x="{}" y="{y}" text-anchor="end">{label}</text><rect x="{LABELS}" y="{top}" width="{width:.0}" height="15" fill="{colour}"/><text x="{:.0}" y="{y}">{:.0} %</text>"#,
                LABELS - 8,
                f64::from(LABELS + 6) + width,
                share * 100.0
            )?;
        }
    }
    Ok(format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="720" height="{}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="white"/>
{body}</svg>
"#,
        y + LINE
    ))
}

impl Group {
    /// Label, share and colour of each bar, the longest first.
    fn bars(&self, figures: &Figures) -> Result<Vec<(String, f64, &'static str)>> {
        let ratio = |variant| {
            figures
                .get(&format!("{} {variant}", self.benchmark))
                .map(|it| it.0)
        };
        let netd = ratio(self.limit.1)?;
        let mut bars = vec![
            (self.limit.0.to_owned(), 1.0, LIMIT),
            ("netd".to_owned(), netd, NETD),
        ];
        for (label, variant) in self.peers {
            bars.push(((*label).to_owned(), netd / ratio(variant)?, PEER));
        }
        if let Some(((label, variant), peer)) = self.setting.zip(self.peers.first()) {
            bars.push((
                label.to_owned(),
                netd / ratio(peer.1)? * ratio(variant)?,
                NETD,
            ));
        }
        bars.sort_by(|a, b| b.1.total_cmp(&a.1));
        Ok(bars)
    }
}
