//! A cluster in Ganeti's text format, with the searches on it, and the response of a site's allocator.

use muster_core::{
    ops::examples,
    placement::{
        BalanceOptions, CapacityRequest, Hosts, Model, balance, capacity, iallocator::parse_response, text,
    },
};

/// The searches run only on texts up to this length, and on one in 16 of those, because they are slow.
const SEARCHED_BYTES_MAX: usize = 600;

pub(crate) fn read(data: &[u8]) {
    if let Err(error) = parse_response(data) {
        assert!(error.len() < 20_000, "an error quotes only an excerpt");
    }
    let Ok(model) = text::read(&String::from_utf8_lossy(data)) else { return };
    assert!(model.score().is_finite());
    drop((model.problems(), text::write(&model)));
    if data.len() <= SEARCHED_BYTES_MAX && data.len().is_multiple_of(16) {
        let plan = balance(&model, &BalanceOptions::default()).expect("no group is named");
        assert!(plan.end.score().is_finite());
        drop(capacity(
            model,
            None,
            &CapacityRequest { disk_mib: Some(1 << 30), ..CapacityRequest::default() },
        ));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let small = "g|u|preferred||\n\na|900|9|500|900|800|4|M|u|1|rack:1\nb|900|9|891|900|800|4|N|u\nc|?|?|?|?|?|?|Y|u\n\n\
                 i|200|100|1|running|Y|a|b|drbd|s:1\nj|191|50|2|ADMIN_down|Y|a||rbd|s:1\nk|1|1|1|running|N|c||plain|\n\n\
                 htools:iextags:s\nhtools:nlocation:rack\n\n|128,1,64,1,1,1|1,1,1,1,1,0;999,8,999,8,8,8|drbd,rbd|4.0|32.0\n";
    let padded = format!("{small:\n<0$}", small.len().next_multiple_of(16));
    let live = text::write(&Model::of(&examples::cluster(), &Hosts::default()));
    let responses =
        [r#"{"success": true, "info": "", "result": ["a", "b"]}"#, r#"{"success": false, "nodes": "a"}"#];
    [padded.as_str(), &live].into_iter().chain(responses).map(|text| text.as_bytes().to_vec()).collect()
}
