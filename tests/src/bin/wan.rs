//! An emulated wide-area network, for trying out a multi-region cluster by hand.
//!
//! `wan a1=a a2=a b1=b …` creates a network namespace per HOST=REGION, with 1 ms of delay within a
//! region, and 40 ms and 1 % loss between regions. Options: `--inside` and `--between`
//! (milliseconds), `--loss` (percent), `--prefix`.
//!
//! It reads commands until end of input (Ctrl-D): `cut ONE OTHER`, `lose ONE OTHER PERCENT`,
//! `heal [ONE OTHER]`, `counts`. ONE and OTHER are hosts, regions or `*`.
#![allow(clippy::print_stdout, reason = "a command: its output is its result")]

#[cfg(target_os = "linux")]
use std::io::BufRead as _;

#[cfg(target_os = "linux")]
fn main() -> anyhow::Result<()> {
    let options = Options::parse(std::env::args().skip(1))?;
    let network = options.network()?;
    println!("Hosts, with their addresses in the emulated and the management network:");
    for host in network.hosts() {
        println!(
            "  ip netns exec {} PROGRAM…   # {} in region {}, {}, management {}",
            host.namespace(),
            host.spec.name,
            host.spec.region,
            host.address,
            host.management
        );
    }
    println!(
        "Commands: `cut ONE OTHER`, `lose ONE OTHER PERCENT`, `heal`, `counts`; Ctrl-D exits."
    );
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let arguments: Vec<&str> = line.split_whitespace().collect();
        match options.execute(&network, &arguments) {
            Ok(reply) => println!("{reply}"),
            Err(error) => println!("{error:#}"),
        }
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn main() -> anyhow::Result<()> {
    anyhow::bail!("network namespaces need Linux")
}

#[cfg(target_os = "linux")]
use options::Options;

#[cfg(target_os = "linux")]
mod options {
    use std::time::Duration;

    use anyhow::{Context as _, bail};
    use headwater_tests::wan::link::Fault;
    use headwater_tests::wan::{HostSpec, Link, Network};

    pub(super) struct Options {
        prefix: String,
        inside: Link,
        between: Link,
        specs: Vec<HostSpec>,
    }

    fn milliseconds(text: &str) -> anyhow::Result<Duration> {
        let number: u32 =
            text.parse().with_context(|| format!("'{text}' is not in milliseconds"))?;
        Ok(Duration::from_millis(number.into()))
    }

    /// Converts a decimal percentage to parts per million.
    fn percent(text: &str) -> anyhow::Result<u32> {
        let (whole, part) = text.split_once('.').unwrap_or((text, ""));
        let number: u32 = format!("{whole}{part:0<4}")
            .parse()
            .ok()
            .filter(|ppm| *ppm <= 1_000_000 && part.len() <= 4)
            .with_context(|| format!("'{text}' is not a percentage"))?;
        Ok(number)
    }

    impl Options {
        pub(super) fn parse(mut arguments: impl Iterator<Item = String>) -> anyhow::Result<Self> {
            let mut options = Self {
                prefix: "hw-".to_owned(),
                inside: Link::delayed(Duration::from_millis(1)),
                between: Link::delayed(Duration::from_millis(40)).with_loss(10_000),
                specs: Vec::new(),
            };
            while let Some(word) = arguments.next() {
                let mut value =
                    || arguments.next().with_context(|| format!("{word} needs a value"));
                match word.as_str() {
                    "--prefix" => options.prefix = value()?,
                    "--inside" => options.inside.delay = milliseconds(&value()?)?,
                    "--between" => options.between.delay = milliseconds(&value()?)?,
                    "--loss" => options.between.loss_ppm = percent(&value()?)?,
                    host => {
                        let Some((name, region)) = host.split_once('=') else {
                            bail!("'{host}' is not HOST=REGION, such as b1=b");
                        };
                        options.specs.push(HostSpec::new(name, region));
                    }
                }
            }
            anyhow::ensure!(!options.specs.is_empty(), "no hosts: give HOST=REGION, such as b1=b");
            Ok(options)
        }

        pub(super) fn network(&self) -> anyhow::Result<Network> {
            Network::create(&self.prefix, &self.specs, (self.inside, self.between), 1)
        }

        pub(super) fn execute(
            &self,
            network: &Network,
            arguments: &[&str],
        ) -> anyhow::Result<String> {
            match arguments {
                ["cut", one, other] => network.fault(one, other, Fault::Cut)?,
                ["lose", one, other, share] => {
                    let link = self.between.with_loss(percent(share)?);
                    network.fault(one, other, Fault::Degraded(link))?;
                }
                // `mend` is the former name.
                ["heal" | "mend", one, other] => network.heal(one, other)?,
                ["heal" | "mend"] => network.heal_all(),
                ["counts"] => return Ok(format!("{:?}", network.counts())),
                _ => bail!("use cut ONE OTHER, lose ONE OTHER PERCENT, heal [ONE OTHER] or counts"),
            }
            Ok("done".to_owned())
        }
    }
}
