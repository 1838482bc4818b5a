//! Replay window.

/// How far a count may be behind the highest one of its sender.
const WINDOW: u64 = 8192;

/// Bitmap of the most recent counts of a sender.
#[derive(Debug)]
pub(super) struct Window {
    /// One above the highest count seen.
    end: u64,
    seen: Box<[u64; (WINDOW / 64) as usize]>,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            end: 0,
            seen: Box::new([0; (WINDOW / 64) as usize]),
        }
    }
}

impl Window {
    /// Whether a count is new; counts before the window are not.
    pub(super) fn admit(&mut self, count: u64) -> bool {
        if count.saturating_add(WINDOW) < self.end || count == u64::MAX {
            return false;
        }
        if count >= self.end {
            for skipped in self.end.max((count + 1).saturating_sub(WINDOW))..=count {
                let (word, bit) = place(skipped);
                self.seen[word] &= !bit;
            }
            self.end = count + 1;
        }
        let (word, bit) = place(count);
        let new = self.seen[word] & bit == 0;
        self.seen[word] |= bit;
        new
    }
}

fn place(count: u64) -> (usize, u64) {
    let slot = count % WINDOW;
    let word = usize::try_from(slot / 64).expect("a window has few words");
    (word, 1 << (slot % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_arrives_out_of_order_is_new_once() {
        let mut window = Window::default();
        for count in [5, 3, 9000, 8999, 900, 809] {
            assert!(window.admit(count), "{count}");
            assert!(!window.admit(count), "{count} again");
        }
        assert!(!window.admit(100), "before the window");
        assert!(window.admit(20_000));
        assert!(window.admit(19_999), "cleared when the window moved");
        assert!(!window.admit(20_000));
    }
}
