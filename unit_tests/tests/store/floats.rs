//! Parsing and printing the numbers of `INCRBYFLOAT`.

use store::commands::floats::{parse, print};

/// A panic here would end every node, at every start.
#[test]
fn whatever_is_taken_as_a_number_is_printed_as_one() {
    let (zeros, nines) = ("0".repeat(2_500), "9".repeat(2_500));
    let digits = ["", "0", "1", &zeros, &nines, &format!("{zeros}1")];
    for exponent in ["", "e", "E+5", "e-4950", "e4932", "e9999", "e-9999", "e-99999999999"] {
        for (whole, part) in digits.iter().flat_map(|whole| digits.map(|part| (whole, part))) {
            if let Some(number) = parse(format!("-{whole}.{part}{exponent}").as_bytes()) {
                assert!(parse(print(number).as_bytes()).is_some());
            }
        }
    }
}
