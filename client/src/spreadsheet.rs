//! Writes CSV (RFC 4180) in which a spreadsheet finds no formula.

use csv::{QuoteStyle, WriterBuilder};

/// Puts an apostrophe before a text that a spreadsheet would evaluate. A negative integer stays a number.
fn as_text(cell: String) -> String {
    let is_formula = cell.trim_start().starts_with(['=', '+', '-', '@']) || cell.starts_with(['\t', '\r']);
    let is_number = cell.starts_with('-') && cell.parse::<i64>().is_ok();
    if is_formula && !is_number { format!("'{cell}") } else { cell }
}

/// Formats rows of cells. Every text is quoted, so that no separator of another locale starts a cell within it.
pub fn csv(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut writer =
        WriterBuilder::new().flexible(true).quote_style(QuoteStyle::NonNumeric).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.into_iter().map(as_text)).expect("a vector takes any record");
    }
    String::from_utf8_lossy(&writer.into_inner().expect("a vector needs no flush")).into_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn cells_are_quoted_and_none_is_a_formula() {
        let cells = ["a,b", "say \"x\"", "=1+1", "+1+1", " @SUM", "-2+3", "-5", "\tx", "x;=1", "7"];
        assert_eq!(
            super::csv([cells.map(str::to_owned).into()]),
            "\"a,b\",\"say \"\"x\"\"\",\"'=1+1\",\"'+1+1\",\"' @SUM\",\"'-2+3\",-5,\"'\tx\",\"x;=1\",7\n"
        );
    }
}
