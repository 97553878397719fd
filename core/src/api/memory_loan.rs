//! `spec.maxBorrowedMemory`.

use schemars::{Schema, SchemaGenerator, json_schema};

use crate::model::memory_loan::LoanLimit;
use crate::model::quantity::parse_whole_units;

/// Returns the field's schema. A quantity needs a unit, so that `100` is not taken for bytes instead of percent.
pub(super) fn schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "maxLength": 16, "pattern": r"^([0-9]{1,3}%|[0-9]+(\.[0-9]+)?[MGT]i?)$" })
}

/// Converts the field. A value of zero is the same as none.
///
/// # Errors
/// Returns a user-facing message if the value is neither a percentage nor a quantity.
pub(super) fn loan_limit(text: Option<&str>) -> Result<Option<LoanLimit>, String> {
    let Some(text) = text else { return Ok(None) };
    let limit = match text.strip_suffix('%') {
        Some(percent) => percent.parse().ok().map(LoanLimit::Percent),
        None if text.ends_with(['M', 'G', 'T', 'i']) => parse_whole_units(text).map(LoanLimit::Bytes),
        None => None,
    };
    match limit {
        Some(LoanLimit::Percent(0) | LoanLimit::Bytes(0)) => Ok(None),
        Some(limit) => Ok(Some(limit)),
        None => Err(format!(
            "spec.maxBorrowedMemory is {text:?}: set it to a percentage of the memory limit such as 100%, or to \
             a quantity such as 512Mi"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_percentages_and_quantities_with_a_unit() {
        let parse = |text| loan_limit(Some(text));
        assert_eq!(parse("75%"), Ok(Some(LoanLimit::Percent(75))));
        assert_eq!(parse("1.5Gi"), Ok(Some(LoanLimit::Bytes(3 << 29))));
        assert_eq!([parse("0%"), parse("0Mi"), loan_limit(None)], [Ok(None), Ok(None), Ok(None)]);
        for invalid in ["100", "512m", "-5%", "half", ""] {
            assert!(parse(invalid).unwrap_err().contains("such as 100%"), "{invalid}");
        }
    }
}
