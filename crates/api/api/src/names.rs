//! Names for containers and services that were given none.

const QUALITIES: [&str; 32] = [
    "amber", "bold", "brisk", "calm", "clear", "cosy", "crisp", "deft", "eager", "early", "fair",
    "fleet", "frank", "fresh", "glad", "grand", "keen", "kind", "light", "lively", "lucid",
    "merry", "neat", "noble", "plain", "quick", "quiet", "ready", "sharp", "solid", "sunny",
    "warm",
];
const ANIMALS: [&str; 32] = [
    "badger", "beaver", "bison", "crane", "dolphin", "eagle", "falcon", "finch", "fox", "gecko",
    "hare", "heron", "ibex", "jackdaw", "kestrel", "lark", "lynx", "marten", "mole", "newt",
    "otter", "owl", "puffin", "raven", "robin", "seal", "shrew", "stoat", "swift", "tern", "vole",
    "wren",
];

/// Two random words, with a number if they are taken.
pub fn free_name(mut random: impl FnMut() -> u128, is_free: impl Fn(&str) -> bool) -> String {
    loop {
        let random = random().to_le_bytes();
        let [a, b, c, d, ..] = random.map(usize::from);
        let name = format!(
            "{}_{}",
            QUALITIES[a % QUALITIES.len()],
            ANIMALS[b % ANIMALS.len()]
        );
        if is_free(&name) {
            return name;
        }
        let longer = format!("{name}{}", c * 256 + d);
        if is_free(&longer) {
            return longer;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_free_however_many_are_taken() {
        let mut numbers = (0..).step_by(1 << 24);
        let name = free_name(|| numbers.next().unwrap(), |name| name.ends_with('7'));
        assert!(model::spec::is_volume_name(&name), "{name}");
        assert!(name.contains('_') && name.ends_with('7'), "{name}");
    }
}
