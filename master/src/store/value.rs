//! Record values: JSON text with its own version, so that each record identifies its format.

use muster_host::{JsonFormat, check_whole};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The version that is written.
pub const VALUE_VERSION: u32 = 1;

/// An error in decoding a value.
pub type ValueError = muster_host::FormatError;

#[derive(Serialize, Deserialize)]
struct Record<T> {
    version: u32,
    data: T,
}

/// Encodes a value as it is stored.
pub fn encode<T: Serialize>(data: &T) -> String {
    let record = Record { version: VALUE_VERSION, data };
    serde_json::to_string(&record).expect("records are plain data whose maps have keys that are text")
}

/// Decodes a value, and refuses one of a newer version or with a field that `T` lacks. The key is for the error.
pub fn decode<T: Serialize + DeserializeOwned>(key: &str, text: &str) -> Result<T, ValueError> {
    // `T` only ever meets text: each further deserializer would compile the code of all records again.
    let read = serde_json::from_str::<Record<T>>(text).map(|record| (encode(&record.data), record.data));
    let read = match read {
        // Nearly every record is exactly what this program would write, which proves both, and costs least.
        Ok((kept, data)) if kept == text => return Ok(data),
        other => other,
    };
    let what = format!("record {key}");
    JsonFormat { version: VALUE_VERSION }.check(&what, text.as_bytes())?;
    let damaged = |source| ValueError::Damaged { what: what.clone(), source };
    let (kept, data) = read.map_err(damaged)?;
    let fields = |text: &str| serde_json::from_str(text).map_err(damaged);
    check_whole(&what, &fields(text)?, &fields(&kept)?)?;
    Ok(data)
}

#[cfg(test)]
mod tests {
    use muster_core::{
        engine::Submission,
        model::Instance,
        ops::{InstanceMultiAlloc, Operation, examples},
    };

    use super::*;

    #[test]
    fn a_job_of_0_2_0_keeps_the_findings_that_are_no_longer_used() {
        let batch = InstanceMultiAlloc::examples().remove(0).2;
        let text = encode(&Submission::example(1, batch.into()));
        let mut record: serde_json::Value = serde_json::from_str(&text).unwrap();
        record["data"]["context"]["has_place_hooks"] = true.into();
        record["data"]["op"]["found"] = serde_json::json!([{ "has_place_hooks": true, "adopted_mib": {} }]);
        let read: Submission = decode("job/1", &record.to_string()).unwrap();
        assert_eq!(serde_json::from_str::<serde_json::Value>(&encode(&read)).unwrap(), record);
    }

    #[test]
    fn a_value_carries_its_version() {
        assert_eq!(encode(&7), r#"{"version":1,"data":7}"#);
        assert_eq!(decode::<u64>("epoch", &encode(&7)).unwrap(), 7);
        assert_eq!(decode::<u64>("epoch", r#"{"data": 7, "version": 1}"#).unwrap(), 7);
        for data in ["7", "[7]"] {
            let newer =
                decode::<u64>("epoch", &format!(r#"{{"version":2,"data":{data}}}"#)).unwrap_err().to_string();
            assert!(
                newer.starts_with("record epoch has format version 2,") && newer.contains("up to 1"),
                "{newer}"
            );
        }
        assert!(decode::<u64>("epoch", "7").unwrap_err().is_damage());
    }

    #[test]
    fn an_unknown_field_is_refused_and_not_dropped() {
        let cluster = examples::cluster();
        let instance = cluster.instances.values().find(|instance| !instance.disks.is_empty()).unwrap();
        let text = encode(instance).replacen(r#""disks":[{"#, r#""disks":[{"pool":"ssd","#, 1);
        let error = decode::<Instance>("instance/web1", &text).unwrap_err().to_string();
        assert!(error.starts_with("record instance/web1 has the field data.disks.0.pool, "), "{error}");
    }
}
