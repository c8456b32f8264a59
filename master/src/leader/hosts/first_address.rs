//! The address of a new cluster's first node: from `init --address`, from the configuration file, or detected.

use std::net::{IpAddr, UdpSocket};

use muster_host::{Config, Daemon, addresses, error_chain};

/// Returns the address at which other hosts will reach this one.
pub(crate) async fn choose(config: &Config, requested: Option<IpAddr>) -> Result<IpAddr, String> {
    check_current(config)?;
    let file = config.file.display();
    match (requested, config.advertised_ip()) {
        (Some(requested), Some(configured)) if requested != configured => {
            Err(format!("cannot use the address {requested}: {file} sets {configured}"))
        }
        (_, Some(configured)) => Ok(configured),
        (Some(requested), None) if requested.is_ipv6() && config.listen.is_ipv4() => Err(format!(
            "cannot use the IPv6 address {requested}: the master listens on {}; set `listen = \"[::]:{}\"` in {file}, and \
             restart muster-masterd",
            config.listen,
            config.listen.port()
        )),
        (Some(requested), None) => match UdpSocket::bind((requested, 0)) {
            Ok(_) => Ok(requested),
            Err(_) => Err(format!(
                "cannot use the address {requested}: this host does not have it; behind NAT, set `advertise` in {file}, and \
                 restart muster-masterd"
            )),
        },
        (None, None) => addresses::detect(config.name.as_str(), config.listen.ip()).await.map_err(|error| {
            format!(
                "{}; name the address at which other hosts reach it with gnt-cluster init --address IP",
                error_chain(&error)
            )
        }),
    }
}

/// Refuses an outdated name or address, which the cluster would keep. The daemon runs from the installation on, so the host
/// may have been renamed or configured since.
fn check_current(config: &Config) -> Result<(), String> {
    let now = config.read_again(Daemon::Master).map_err(|error| error_chain(&error))?;
    let changed = if now.name != config.name {
        format!("this host's name has changed from {} to {}", config.name, now.name)
    } else if (now.listen, now.advertise) != (config.listen, config.advertise) {
        format!("`listen` or `advertise` has changed in {}", config.file.display())
    } else {
        return Ok(());
    };
    Err(format!("{changed}; first run systemctl restart muster-noded muster-masterd"))
}
