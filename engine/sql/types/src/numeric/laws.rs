//! What must hold for all numerics, over random ones.

use super::{Moments, Numeric};
use proptest::prelude::*;

fn finite() -> impl Strategy<Value = Numeric> {
    "-?[0-9]{1,45}(\\.[0-9]{1,25})?".prop_map(|text| Numeric::parse(&text).expect("digits"))
}

proptest! {
    #[test]
    fn what_was_added_can_be_taken_away(a in finite(), b in finite()) {
        prop_assert_eq!(a.plus(&b).unwrap().minus(&b).unwrap(), a);
    }

    #[test]
    fn quotient_and_remainder_make_up_the_dividend(a in finite(), b in finite()) {
        prop_assume!(b.signum() != 0);
        let (quotient, rest) = (a.whole_quotient(&b).unwrap(), a.modulo(&b).unwrap());
        prop_assert!(rest.abs() < b.abs());
        prop_assert_eq!(quotient.times(&b).unwrap().plus(&rest).unwrap(), a);
    }

    #[test]
    fn text_binary_and_key_give_the_value_back(a in finite()) {
        let (mut binary, mut key) = (Vec::new(), Vec::new());
        a.write_binary(&mut binary);
        a.write_key(&mut key);
        for read in [Numeric::parse(&a.to_string()), Numeric::from_binary(&binary), Numeric::from_key(&key)] {
            prop_assert_eq!(read.unwrap().to_string(), a.to_string());
        }
    }

    #[test]
    fn keys_without_zeros_compare_as_values(a in finite(), b in finite()) {
        let key = |value: &Numeric| {
            let mut key = Vec::new();
            value.trimmed().write_key(&mut key);
            key
        };
        prop_assert_eq!(key(&a).cmp(&key(&b)), a.cmp(&b));
    }

    #[test]
    fn a_float_by_its_digits_is_the_nearest(a in finite()) {
        let parsed: f64 = a.to_string().parse().expect("digits");
        prop_assert_eq!(a.to_f64().unwrap(), parsed);
    }

    #[test]
    fn a_window_that_moved_on_has_forgotten_what_it_passed(values in prop::collection::vec(finite(), 1..8), b in finite()) {
        let (mut moving, mut fresh) = (Moments::default(), Moments::default());
        moving.add(&b);
        values.iter().for_each(|value| moving.add(value));
        moving.remove(&b);
        values.iter().for_each(|value| fresh.add(value));
        prop_assert_eq!(moving.sum().to_string(), fresh.sum().to_string());
        prop_assert_eq!(moving.squares().to_string(), fresh.squares().to_string());
    }
}
