//! The order of a sorter after grants and other changes.

use libactor::Random;

use super::*;

#[test]
fn grants_preserve_the_order() {
    let mut random = Random::new(5);
    let mut totals = Totals::default();
    totals.replace(&Vector::default(), &Vector([1000, 700, 0, 0, 0, 0, 0, 0]));
    let mut sorter = Sorter::new(SorterKind::Drf);
    for name in 0..300u64 {
        let slot = sorter.insert(name % 150 * 1000 + name, 1 + random.below(3), ());
        sorter.set_active(slot, name % 7 > 0);
    }
    for round in 0..3000u64 {
        sorter.sort(&totals, &mut random);
        sorter.check(&totals);
        let mut among = Bits::default();
        let mut first = Bits::default();
        let mut second = Bits::default();
        for slot in 0..300 {
            for (bits, chance) in [(&mut among, 500), (&mut first, round % 11 * 90), (&mut second, 100)] {
                if random.chance(chance) {
                    bits.insert(slot);
                }
            }
        }
        let among = random.chance(500).then_some(&among);
        let may = |slot: &&u32| {
            among.is_none_or(|bits| bits.contains(**slot))
                && !first.contains(**slot)
                && !second.contains(**slot)
        };
        let expected = sorter.order.iter().find(may).copied();
        assert_eq!(sorter.pick(among, &[&first, &second]), expected);
        let Some(slot) = expected else { continue };
        let amounts = Vector([random.below(3), random.below(3), 0, 0, 0, 0, 0, 0]);
        sorter.grant(slot, &amounts, &totals);
        sorter.check(&totals);
        match random.below(20) {
            0 => sorter.subtract(slot, &amounts),
            1 => sorter.set_weight(slot, 1 + random.below(5)),
            2 => totals.replace(&Vector::default(), &amounts),
            3 => assert!(sorter.set_active(slot, false)),
            _ => {}
        }
    }
}

#[test]
fn equal_shares_go_by_grants_then_name() {
    let mut totals = Totals::default();
    totals.replace(&Vector::default(), &Vector([9; 8]));
    let mut random = Random::new(1);
    let mut sorter = Sorter::new(SorterKind::Drf);
    for name in ["c", "a", "b"] {
        let slot = sorter.insert(name, 1000, ());
        sorter.set_active(slot, true);
    }
    let mut seen = Vec::new();
    for _ in 0..7 {
        sorter.sort(&totals, &mut random);
        let slot = sorter.pick(None, &[]).unwrap();
        seen.push(*sorter.name(slot));
        sorter.grant(slot, &Vector::default(), &totals);
    }
    assert_eq!(seen, ["a", "b", "c", "a", "b", "c", "a"]);
}
