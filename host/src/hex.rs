//! Hexadecimal encoding, for records and tokens.

/// Encodes bytes as lower-case digits.
pub fn hex_of(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// Decodes lower-case digits. Upper case is refused, so that a value has only one spelling.
pub fn hex_bytes(digits: &str) -> Option<Vec<u8>> {
    if digits.bytes().any(|digit| digit.is_ascii_uppercase()) {
        return None;
    }
    hex::decode(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_read_as_they_are_written() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(hex_bytes(&hex_of(&all)), Some(all));
        assert_eq!(hex_of(&[0, 0xa5]), "00a5");
        for wrong in ["0", "0g", "0A", "+1", "é"] {
            assert_eq!(hex_bytes(wrong), None, "{wrong}");
        }
    }
}
