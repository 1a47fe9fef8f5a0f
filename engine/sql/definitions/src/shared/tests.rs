//! The map against `BTreeMap`.

use super::SharedMap;
use dice::Dice;
use std::cell::Cell;
use std::collections::BTreeMap;

#[test]
fn every_version_answers_as_a_copy_would() {
    const KEYS_COUNT: u32 = 1500;
    let dice = Dice::from_environment();
    let (mut map, mut model, mut versions) = (SharedMap::new(), BTreeMap::new(), Vec::new());
    for step in 0..20_000 {
        let key = dice.below(KEYS_COUNT);
        // It grows, and then shrinks to nothing.
        if step % 5000 < 3000 && dice.percent(80) {
            assert_eq!(map.insert(key, step), model.insert(key, step));
        } else {
            let near = model.range(key..).chain(&model).next().map_or(key, |(near, _)| *near);
            assert_eq!([key, near].map(|key| map.remove(&key)), [key, near].map(|key| model.remove(&key)));
        }
        let key = dice.below(KEYS_COUNT);
        assert_eq!(map.get_mut(&key).map(|value| *value += 1), model.get_mut(&key).map(|value| *value += 1));
        assert_eq!((map.len(), map.floor(&key)), (model.len(), model.range(..=key).next_back()));
        assert!(map.iter_from(&key).take(20).eq(model.range(key..).take(20)));
        if step % 500 < 4 {
            versions.push((map.clone(), model.clone()));
        }
    }
    for ((old, old_model), (new, new_model)) in versions.iter().zip(&versions[1..]) {
        assert_eq!(serde_json::to_string(old).unwrap(), serde_json::to_string(old_model).unwrap());
        let expected = (0..KEYS_COUNT)
            .map(|key| (key, old_model.get(&key), new_model.get(&key)))
            .filter(|(_, old, new)| old != new);
        assert!(old.differences(new).into_iter().map(|(key, old, new)| (*key, old, new)).eq(expected));
    }
}

/// Counts how often it is copied or compared.
struct Counted<'a>(&'a Cell<usize>);

impl Clone for Counted<'_> {
    fn clone(&self) -> Self {
        self.0.set(self.0.get() + 1);
        Counted(self.0)
    }
}

impl PartialEq for Counted<'_> {
    fn eq(&self, _: &Self) -> bool {
        self.0.set(self.0.get() + 1);
        true
    }
}

#[test]
fn a_change_copies_and_compares_only_its_neighbours() {
    let visits = Cell::new(0);
    let old = (0..10_000).map(|key| (key, Counted(&visits))).collect::<SharedMap<_, _>>();
    for key in (0..10_000).step_by(64) {
        let mut new = old.clone();
        new.remove(&key);
        assert_eq!((old.differences(&new).len(), new.differences(&old).len()), (1, 1));
        assert!(visits.take() <= 48);
    }
}
