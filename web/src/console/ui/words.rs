//! Plain words for the field names and statuses that the command line takes from Ganeti.

use muster_client::words::text::size;
use muster_proto::v1::Job;

use super::status;

const UUID_CHARS: usize = 36;

/// Names a field such as `be/maxmem`, `hv/boot_order` or `disk.size/0`.
pub(crate) fn setting(field: &str) -> String {
    let (family, key) = field.split_once('/').unwrap_or(("", field));
    let (family, part) = family.split_once('.').unwrap_or((family, ""));
    let name = match (family, key) {
        ("be", "maxmem") => "memory",
        ("be", "minmem") => "minimum memory",
        ("be", "vcpus") => "vCPUs",
        ("hv", "cdrom_image_path") => "CD-ROM",
        ("hv", "cdrom2_image_path") => "second CD-ROM",
        ("hv", "cpu_type") => "CPU type",
        ("be", "vcpus_ceiling") => "vCPU ceiling",
        ("hv", "tpm") => "TPM",
        ("nic", "ssh_port") => "SSH port",
        ("nic", "vlan") => "VLAN",
        ("nic", _) if key.parse::<u32>().is_err() => key,
        ("", "cloud_init") => "cloud-init",
        ("os", _) => return format!("OS parameter {key}"),
        ("disk", _) => &format!("disk {key} {part}"),
        ("nic", _) => &format!("NIC {key} {part}"),
        _ => key,
    };
    name.trim_end().replace('_', " ")
}

/// Returns a job's title. The console says "backup" where Ganeti's commands say "export".
pub(crate) fn job_title(job: &Job) -> String {
    let title = muster_client::words::job_title(job);
    title.strip_prefix("export of ").map_or(title.clone(), |rest| format!("backup of {rest}"))
}

/// Names the kind of a caller's credential.
pub(crate) fn credential(kind: &str) -> &str {
    match kind {
        "password" => "login",
        "token" => "API token",
        "oidc" => "single sign-on",
        other => other,
    }
}

/// Formats the value of a field, with its unit.
pub(crate) fn value(field: &str, value: &str) -> String {
    let is_size = ["be/maxmem", "be/minmem", "disk.size/"].iter().any(|start| field.starts_with(start));
    match value.parse() {
        Ok(mib) if is_size => size(mib),
        _ if value.is_empty() => "none".to_owned(),
        _ => value.to_owned(),
    }
}

/// Rewords the parameters of a job: `be maxmem=2048,vcpus=2` becomes `memory 2.0G, vCPUs 2`.
pub(crate) fn request(parameters: &str) -> String {
    let reworded = parameters.split(", ").map(|item| match item.split_once(' ') {
        // A backslash escapes a comma within a value.
        Some((family @ ("be" | "hv"), list)) if !list.contains('\\') => {
            let pairs = list.split(',').map(|pair| {
                let Some((key, given)) = pair.split_once('=') else { return pair.to_owned() };
                let field = format!("{family}/{key}");
                format!("{} {}", setting(&field), value(&field, given))
            });
            Vec::from_iter(pairs).join(", ")
        }
        Some((family @ ("disks" | "nics"), list)) => {
            device_change(family, list).unwrap_or_else(|| item.to_owned())
        }
        Some(("by", amount)) if parameters.contains("absolute yes") => format!("to {amount}"),
        Some(("absolute" | "hotplug", _)) => String::new(),
        // People know a device or a backup by the start of its UUID at best.
        Some((kind @ ("disk" | "backup"), uuid)) if uuid.len() == UUID_CHARS => format!("{kind} {uuid:.8}"),
        _ => item.to_owned(),
    });
    Vec::from_iter(reworded.filter(|item| !item.is_empty())).join(", ")
}

/// Rewords a single change such as `-1:add,size=1024`.
fn device_change(family: &str, change: &str) -> Option<String> {
    let (device, list) = change.split_once(':').filter(|_| !change.contains([' ', '\\']))?;
    let (verb, values) = list.split_once(',').unwrap_or((list, ""));
    let kind = if family == "disks" { "disk" } else { "NIC" };
    let values = values
        .split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, given)| format!(", {key} {}", value(&format!("disk.{key}/0"), given)));
    let which = if verb == "add" { String::new() } else { format!(" {device:.8}") };
    ["add", "remove", "modify"]
        .contains(&verb)
        .then(|| format!("{verb} {kind}{which}{}", String::from_iter(values)))
}

/// Rewords a job's warnings that name flags or fields.
pub(crate) fn log_line(text: &str) -> String {
    if text.contains("--ssh-key FILE") {
        return "nobody can log in to the guest yet: add a key with “Edit SSH keys”".to_owned();
    }
    match text.split_once("): ").filter(|_| text.starts_with("these changes take effect")) {
        Some((start, fields)) => {
            format!("{start}): {}", Vec::from_iter(fields.split(", ").map(setting)).join(", "))
        }
        None => text.to_owned(),
    }
}

/// Rewords the instance status with which the text of a finding begins.
pub(crate) fn finding(text: &str) -> String {
    let parts = text.strip_prefix("status ").and_then(|rest| rest.split_once(' '));
    let Some(((_, words), rest)) = parts.and_then(|(word, rest)| Some((status::of_keyword(word)?, rest)))
    else {
        return text.to_owned();
    };
    // The rest says what the status should be.
    format!("status “{}” {rest}", words.split(", should").next().unwrap_or(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_names_and_statuses_become_words() {
        assert_eq!(
            ["disk.size/1", "nic/0", "os/a_b"].map(setting),
            ["disk 1 size", "NIC 0", "OS parameter a_b"]
        );
        assert_eq!(
            request("be maxmem=3072,vcpus=2, hv cdrom_image_path=, os debian"),
            "memory 3.0G, vCPUs 2, CD-ROM none, os debian"
        );
        assert_eq!(request("disks -1:add,size=71680"), "add disk, size 70.0G");
        assert_eq!(
            request("absolute yes, by 2.0G, disk 64314682-0000-4000-8000-000000000000"),
            "to 2.0G, disk 64314682"
        );
        assert_eq!(request(r"hv kernel_args=a\,b_c=1"), r"hv kernel_args=a\,b_c=1");
        assert_eq!(
            finding("status ERROR_down on n1, but should be up"),
            "status “down” on n1, but should be up"
        );
        assert_eq!(finding("status 7 from a script"), "status 7 from a script");
    }
}
