//! Plain words for the field names and statuses that the command line takes from Ganeti.

use muster_client::words::text::size;

use super::status;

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
        ("", "cloud_init") => "cloud-init",
        ("os", _) => return format!("OS parameter {key}"),
        ("disk", _) => &format!("disk {key} {part}"),
        ("nic", _) => &format!("NIC {key} {part}"),
        _ => key,
    };
    name.trim_end().replace('_', " ")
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
        _ => item.to_owned(),
    });
    Vec::from_iter(reworded).join(", ")
}

/// Rewords the fields in a job's warning about pending changes.
pub(crate) fn log_line(text: &str) -> String {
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
        assert_eq!(request(r"hv kernel_args=a\,b_c=1"), r"hv kernel_args=a\,b_c=1");
        assert_eq!(
            finding("status ERROR_down on n1, but should be up"),
            "status “down” on n1, but should be up"
        );
        assert_eq!(finding("status 7 from a script"), "status 7 from a script");
    }
}
