//! The example hooks with data files as people write and save them, under each shell and with a fake clock.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use tempfile::TempDir;

use crate::harness::cluster::{Output, run};

const SHELLS: [&str; 2] = ["/bin/sh", "/bin/bash"];
const WINDOW: &str = "instance-remove-pre.d/20-maintenance-window";
const ALLOW: &str = "effect-create-pre.d/10-allow-list";

/// A hooks directory with the examples.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        crate::hooks::examples::install(dir.path());
        let date = dir.path().join("date");
        fs::write(&date, "#!/bin/sh\nexec /bin/date -u -d \"$FAKE_NOW\" \"$@\"\n").unwrap();
        fs::set_permissions(date, fs::Permissions::from_mode(0o755)).unwrap();
        Site(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Runs a script under each shell, which must agree.
    fn run(&self, script: &str, env: &[(&str, &str)]) -> Output {
        let [first, second] = SHELLS.map(|shell| {
            let mut command = Command::new(shell);
            command.arg(self.path().join(script)).env_clear().current_dir("/");
            command.env("PATH", format!("{}:/bin:/usr/bin", self.path().display()));
            for name in ["HOST_NAME", "OP_ID", "OP_TARGET", "JOB_ID", "JOB_ENDED", "POST_STATUS"] {
                command.env(format!("GANETI_{name}"), "x");
            }
            command.env("GANETI_HOOKS_VERSION", "2").envs(env.iter().copied());
            run(command)
        });
        assert_eq!((first.status, &first.stdout), (second.status, &second.stdout));
        first
    }

    /// Asks the window at a time such as `Mon 09:00`.
    fn window(&self, file: &[u8], now: &str) -> Output {
        fs::write(self.path().join("maintenance-windows"), file).unwrap();
        self.run(WINDOW, &[("FAKE_NOW", now)])
    }

    fn allow(&self, file: &[u8], name: &str) -> Output {
        fs::write(self.path().join("allowed-instances"), file).unwrap();
        self.run(
            ALLOW,
            &[("GANETI_OPERATION_PATH", &crate::hooks::examples::creation_file(self.path(), name))],
        )
    }

    #[track_caller]
    fn check_window(&self, file: &str, open: &[&str], closed: &[&str]) {
        for now in open {
            let output = self.window(file.as_bytes(), now);
            assert!(output.status.success(), "{file:?} at {now}: {output}");
        }
        for now in closed {
            let output = self.window(file.as_bytes(), now);
            let is_closed =
                output.stdout.contains("no maintenance window is open") && output.stderr.is_empty();
            assert!(is_closed && output.status.code() == Some(75), "{file:?} at {now}: {output}");
        }
    }
}

#[test]
fn windows_accept_the_usual_times() {
    let site = Site::new();
    for times in ["900-1700", "0900-1700", "9:00-17:00", "09:00 - 17:00", "9-17", "09.00\u{2013}17.00"] {
        let closed = ["Mon 03:46", "Mon 08:59", "Mon 17:00"];
        site.check_window(&format!("1-7 {times}\n"), &["Mon 09:00", "Mon 16:59"], &closed);
    }
    site.check_window("1-7 00:00-24:00", &["Mon 00:00", "Sun 23:59"], &[]);
    site.check_window("1-7 0800-0809", &["Mon 08:08"], &["Mon 08:09"]);
    site.check_window("1-7 0-1", &["Mon 00:59"], &["Mon 01:00"]);
}

#[test]
fn a_window_across_midnight_belongs_to_the_day_on_which_it_began() {
    let site = Site::new();
    site.check_window("1-7 1800-0600", &["Mon 18:46", "Mon 05:59"], &["Mon 06:00", "Mon 17:59"]);
    site.check_window("Fri 22-6", &["Fri 22:00", "Sat 05:59"], &["Fri 05:00", "Sat 22:00"]);
    site.check_window("Sun 22:00-02:00", &["Mon 01:00"], &["Sun 01:00"]);
    site.check_window("Mon 22:00-00:00", &["Mon 23:59"], &["Tue 00:00"]);
}

#[test]
fn an_invalid_window_denies_even_if_another_is_open() {
    let site = Site::new();
    for (line, cause) in [
        ("1-8 9-17", "'8' is not a day"),
        ("Mo-Fr 9-17", "'mo' is not a day"),
        ("1,,2 9-17", "'' is not a day"),
        ("1-2-3 9-17", "'2-3' is not a day"),
        ("1-7 9-25", "'25' is not a time"),
        ("1-7 0960-1700", "'0960' is not a time"),
        ("1-7 9am-5pm", "'9am' is not a time"),
        ("1-7 9-5", "'9-5' is ambiguous"),
        ("1-7 9-12 14-17", "unexpected '14-17'"),
        ("1-7 0900", "is not DAYS FROM-TO"),
        ("9-17", "is not DAYS FROM-TO"),
    ] {
        let output = site.window(format!("* 0-24\n\n{line}\n").as_bytes(), "Mon 12:00");
        output.exits(1).says(&["maintenance-windows:3: ", cause]);
    }
}

#[test]
fn data_files_are_read_as_editors_save_them() {
    let site = Site::new();
    let forms: [(&[u8], &[u8]); 6] = [
        (b"\xef\xbb\xbf", b"\n"),
        (b"# list\r\n\r\n", b"\r\n"),
        (b"# list\r", b"\r# end\r"),
        (b" \t", b" \t \r\n"),
        (b"# M\xfcller\n", b" # f\xfcr alle\n"),
        (b"", b"#comment"),
    ];
    for (before, after) in forms {
        let (list, windows) = ([before, b"web*", after].concat(), [before, b"Mon\t9-17", after].concat());
        site.allow(&list, "web1").exits(0);
        site.allow(&list, "db1").exits(1).says(&["db1 is not on the list"]);
        site.window(&windows, "Mon 12:00").exits(0);
        site.window(&windows, "Tue 12:00").exits(75).says(&["no maintenance window is open"]);
    }
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    site.allow(&utf16("\u{feff}*\n"), "web1").exits(1).says(&["allowed-instances", "UTF-16"]);
    site.window(&utf16("\u{feff}* 0-24\n"), "Mon 12:00").exits(1).says(&["maintenance-windows", "UTF-16"]);
}

#[test]
fn a_link_to_a_missing_data_file_denies() {
    let site = Site::new();
    for (script, file) in [(ALLOW, "allowed-instances"), (WINDOW, "maintenance-windows")] {
        std::os::unix::fs::symlink("missing", site.path().join(file)).unwrap();
        site.run(script, &[]).exits(1).says(&[file, "is not a readable file"]);
    }
}

#[test]
fn the_allow_list_matches_in_any_case_and_refuses_invalid_lines() {
    let site = Site::new();
    for (list, name) in [("DB_1", "db_1"), ("Web[0-9].Example.ORG.", "web1.example.org"), ("w[!a]b?", "web1")]
    {
        site.allow(list.as_bytes(), name).exits(0);
    }
    for line in ["db1 db2", "db1,db2", "\"db1\""] {
        let output = site.allow(format!("web1\n{line}\n").as_bytes(), "web1");
        output.exits(1).says(&["allowed-instances:2: ", line]);
    }
}

#[test]
fn every_value_stays_in_its_field_of_the_audit_log() {
    let site = Site::new();
    let log = site.path().join("audit.log");
    for (user, reason, expected) in [
        (
            "root",
            r#"x" status=error by=bob reason="y"#,
            r#"root reason="x\" status=error by=bob reason=\"y""#,
        ),
        ("root", r"C:\new\", r#"root reason="C:\\new\\""#),
        ("root", "a\r\nb\x1b[2J\u{85}\u{2028}\u{202e}\n", r#"root reason="a  b [2J    ""#),
        ("root", "f\u{fc}r $(id) %s", "root reason=\"f\u{fc}r $(id) %s\""),
        ("a status=error\n", "", r#""a status=error " reason="""#),
    ] {
        fs::write(&log, "").unwrap();
        site.run("global-post.d/90-audit-log", &[("GANETI_JOB_USER", user), ("GANETI_JOB_REASON", reason)])
            .exits(0);
        let line = format!("x job=x op=x target=x status=x by={expected}\n");
        assert_eq!(fs::read_to_string(&log).unwrap(), line.repeat(SHELLS.len()));
    }
}

mod labs {
    use super::*;

    #[test]
    fn windows_accept_the_usual_days() {
        let site = Site::new();
        for (days, expected) in [
            ("1-5", "MTWTF--"),
            ("Mon-Fri", "MTWTF--"),
            ("mon,wed", "M-W----"),
            ("Sat, Sun", "-----SS"),
            ("Fri-Mon", "M---FSS"),
            ("Tuesday - THURSDAY, 6", "-TWT-S-"),
            ("0", "------S"),
            ("7", "------S"),
            ("0-2", "MT----S"),
            ("6-0", "-----SS"),
            ("0-7", "MTWTFSS"),
            ("*", "MTWTFSS"),
        ] {
            let open = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"].map(|day| {
                let output = site.window(format!("{days} 9-17").as_bytes(), &format!("{day} 12:00"));
                if output.status.success() { &day[..1] } else { "-" }
            });
            assert_eq!(open.concat(), expected, "{days}");
        }
    }
}
