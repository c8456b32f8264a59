//! The settings that the daemon runs with, and their reload.

use std::{error::Error, fs, path::PathBuf, sync::Arc};

use muster_host::{
    Log,
    reload::{
        Changes,
        Effect::{Applied, NeedsRestart},
        ReloadResult,
    },
    web::{CONFIG_FILE, WebConfig},
};
use tokio::sync::watch;

use crate::{
    certificate::{self, Certificate},
    login::Logins,
    users::Users,
};

/// The settings that are read for each connection or request.
pub(crate) struct Current {
    pub(crate) certificate: Certificate,
    pub(crate) config: WebConfig,
}

/// A view of the current settings.
pub(crate) type Settings = watch::Receiver<Current>;

/// The owner of everything that a reload changes.
pub(crate) struct Reloader {
    named: Option<PathBuf>,
    config: WebConfig,
    credentials: Credentials,
    log: Arc<Log>,
    pub(crate) logins: Arc<Logins>,
    pub(crate) current: watch::Sender<Current>,
}

/// The contents of the files `cert`, `key` and `ca`, which are renewed under the same names.
type Credentials = [Option<Vec<u8>>; 3];

fn credentials(config: &WebConfig) -> Credentials {
    [&config.cert, &config.key, &config.ca].map(|path| fs::read(path.as_ref()?).ok())
}

impl Reloader {
    /// Loads the certificate and the users. `named` is the configuration file, unless it is the default one.
    pub(crate) fn open(
        named: Option<PathBuf>,
        config: WebConfig,
        log: Arc<Log>,
    ) -> Result<Self, Box<dyn Error>> {
        let current = Current { certificate: certificate::load(&config.state_dir)?, config: config.clone() };
        let users = Users::new(config.users.clone());
        users.check()?;
        let (logins, current) = (Arc::new(Logins::new(users)), watch::Sender::new(current));
        Ok(Self { named, credentials: credentials(&config), config, log, logins, current })
    }

    /// Reads all files again. Sessions and open connections are not affected.
    pub(crate) fn reload(&mut self) -> ReloadResult {
        let (old, new) = (&self.config, WebConfig::load(self.named.as_deref())?);
        let mut changes = Changes::new(self.named.as_deref().unwrap_or(CONFIG_FILE.as_ref()));
        let config = WebConfig {
            users: changes.merge("users", Applied, &old.users, new.users),
            state_dir: changes.merge("state_dir", Applied, &old.state_dir, new.state_dir),
            open_reads: changes.merge("open_reads", Applied, &old.open_reads, new.open_reads),
            ganeti_opcodes: changes.merge("ganeti_opcodes", Applied, &old.ganeti_opcodes, new.ganeti_opcodes),
            novnc_dir: changes.merge("novnc_dir", Applied, &old.novnc_dir, new.novnc_dir),
            xterm_dir: changes.merge("xterm_dir", Applied, &old.xterm_dir, new.xterm_dir),
            manual_dir: changes.merge("manual_dir", Applied, &old.manual_dir, new.manual_dir),
            log: changes.merge("log", Applied, &old.log, new.log),
            listen: changes.merge("listen", NeedsRestart, &old.listen, new.listen),
            master: changes.merge("master", NeedsRestart, &old.master, new.master),
            cert: changes.merge("cert", NeedsRestart, &old.cert, new.cert),
            key: changes.merge("key", NeedsRestart, &old.key, new.key),
            ca: changes.merge("ca", NeedsRestart, &old.ca, new.ca),
        };
        changes.merge("the gateway certificate", NeedsRestart, &self.credentials, credentials(&config));
        let certificate = certificate::read(&config.state_dir)?;
        let served = self.current.borrow().certificate.chain.clone();
        changes.merge("the server certificate", Applied, &served, certificate.chain.clone());
        let users = Users::new(config.users.clone());
        users.check()?;
        self.log.reopen(config.log.as_deref())?;
        self.logins.set_users(users);
        self.current.send_replace(Current { certificate, config: config.clone() });
        self.config = config;
        Ok(changes)
    }
}
