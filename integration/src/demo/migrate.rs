//! The takeover of a real swarm, while a customer buys from its shop.

use anyhow::{Result, ensure};
use integration::lab::{Lab, Spec};
use integration::shop;

use super::console::Console;

pub(super) fn run(console: &mut Console) -> Result<()> {
    console.section("A swarm of Docker's own daemons runs the shop, with netd beside it")?;
    let lab = Lab::with_swarm(Spec::new(&Spec::unique_name("demo"), 3))?;
    shop::deploy_on_swarm(&lab)?;
    console.command("docker service ls")?;
    console.output(&lab.dockerd("n1", &["service", "ls"])?)?;
    let migrate = |console: &Console, args: &str| {
        console.command(&format!("netctl migrate {args}"))?;
        console.output(&lab.migrate(args)?)
    };

    console.section("netd takes over, while a customer buys apples")?;
    let sales = shop::while_buying(&lab, || {
        ["plan", "prepare", "move shop"]
            .iter()
            .try_for_each(|it| migrate(console, it))
    })?;
    console.say(&format!(
        "{} apples were in stock, {} were sold, and {} are left.",
        sales.before,
        sales.confirmed.len(),
        sales.after
    ))?;
    console.check("the stock has every confirmed sale", || sales.check())?;

    console.section("The swarm ends")?;
    // The lab has no systemd.
    migrate(console, "finish --yes --ignore socket")?;
    console.command("netctl service ls")?;
    console.output(&lab.netctl("n1", &["service", "ls"])?)?;
    console.check("the shop shows the same stock", || {
        ensure!(shop::apples(&lab)? == sales.after);
        Ok(())
    })?;
    console.section("Clean up")?;
    console.check("the lab is removed", || lab.down())
}
