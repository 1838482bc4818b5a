//! Text of users and of their programs, for terminals and chats.

/// A text that cannot command a terminal: without colours, and with other control characters as escapes. Line feeds and tabs stay.
#[must_use]
pub fn plain(text: &str) -> String {
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text.chars());
    while let Some(next) = rest.next() {
        let after_colour = || {
            let codes = rest.as_str().strip_prefix('[')?;
            codes
                .trim_start_matches(|it: char| it.is_ascii_digit() || it == ';')
                .strip_prefix('m')
        };
        if next == '\x1b'
            && let Some(after) = after_colour()
        {
            rest = after.chars();
        } else if next.is_control() && !"\n\t".contains(next) {
            plain.extend(next.escape_default());
        } else {
            plain.push(next);
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_has_no_control_characters() {
        assert_eq!(plain("\x1b[1;31mü\x1b[0m\t\n"), "ü\t\n");
        assert_eq!(plain("\x1b[2J\r\u{9b}"), r"\u{1b}[2J\r\u{9b}");
    }
}
