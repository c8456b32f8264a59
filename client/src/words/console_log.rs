//! Turns the output of a guest's serial port into plain text. Escape sequences (ECMA-48) are removed, and those that move
//! the cursor become line breaks or blanks, so that a boot menu remains readable.

use std::{iter::Peekable, str::Chars};

use muster_core::text::visible;

const ESCAPE: char = '\u{1b}';
const BELL: char = '\u{7}';
const BACKSPACE: char = '\u{8}';
/// Most blanks that one cursor movement inserts.
const GAP_MAX: usize = 40;

/// Returns a log as lines that are safe to print: they contain no control characters but tabs and line feeds.
pub fn plain_text(log: &[u8]) -> String {
    let text = String::from_utf8_lossy(log);
    let (mut chars, mut page) = (text.chars().peekable(), Page::default());
    while let Some(c) = chars.next() {
        match c {
            ESCAPE => escape_sequence(&mut chars, &mut page),
            '\n' => page.line_feed(),
            '\r' => page.is_line_over = true,
            BACKSPACE => drop(page.line.pop()),
            // Padding, the bell, and shifts of the character set.
            '\0' | BELL | '\u{e}' | '\u{f}' => {}
            c => page.put(c),
        }
    }
    page.break_line();
    visible(&page.text)
}

/// The text so far. Unlike a terminal, it never overwrites a line.
#[derive(Default)]
struct Page {
    text: String,
    line: Vec<char>,
    /// Whether the cursor has left the end of `line`, so that the next character starts a new one.
    is_line_over: bool,
    /// The cursor's row, from 0. It is too high after the terminal would have scrolled.
    row: usize,
}

impl Page {
    fn put(&mut self, c: char) {
        if self.is_line_over {
            self.break_line();
        }
        self.line.push(c);
    }

    /// Ends the current line, and returns whether it had any text.
    fn break_line(&mut self) -> bool {
        let line: String = self.line.drain(..).collect();
        let line = line.trim_end();
        self.is_line_over = false;
        if !line.is_empty() {
            self.text.extend([line, "\n"]);
        }
        !line.is_empty()
    }

    /// Ends the current line. Several empty lines become one.
    fn line_feed(&mut self) {
        if !self.break_line() && !self.text.is_empty() && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
        self.row = self.row.saturating_add(1);
    }

    fn skip(&mut self, columns: usize) {
        (0..columns.min(GAP_MAX)).for_each(|_| self.put(' '));
    }

    /// Moves the cursor. Firmware also does that in the middle of a word, to the place where the cursor already is.
    fn move_to(&mut self, row: usize, column: usize) {
        match column.checked_sub(self.line.len()) {
            Some(gap) if row == self.row || (gap == 0 && row < self.row) => {
                self.is_line_over = false;
                self.skip(gap);
            }
            Some(_) | None => self.is_line_over = true,
        }
        self.row = row;
    }
}

/// Consumes the rest of a sequence. None extends over a line break, so a damaged one hides little.
fn escape_sequence(chars: &mut Peekable<Chars<'_>>, page: &mut Page) {
    match chars.next_if(|c| matches!(c, ' '..='~')) {
        Some('[') => control_sequence(chars, page),
        // A string, such as a window title. Its terminator is a bell or another sequence.
        Some(']' | 'P' | 'X' | '^' | '_') => while chars.next_if(|c| !c.is_control()).is_some() {},
        // Intermediate bytes, as in the choice of a character set.
        Some(' '..='/') => {
            while chars.next_if(|c| matches!(c, ' '..='/')).is_some() {}
            chars.next_if(|c| matches!(c, '0'..='~'));
        }
        // Reset.
        Some('c') => (page.is_line_over, page.row) = (true, 0),
        // One line down or up.
        Some('D' | 'E' | 'M') => page.is_line_over = true,
        Some(_) | None => {}
    }
}

fn control_sequence(chars: &mut Peekable<Chars<'_>>, page: &mut Page) {
    let parameters: String = std::iter::from_fn(|| chars.next_if(|c| matches!(c, ' '..='?'))).collect();
    let mut numbers = parameters.split(';').map(|number| number.parse().unwrap_or(1_usize).max(1));
    let mut number = || numbers.next().unwrap_or(1);
    match chars.next_if(|c| matches!(c, '@'..='~')) {
        Some('H' | 'f') => page.move_to(number() - 1, number() - 1),
        Some('G') => page.move_to(page.row, number() - 1),
        Some('C') => page.skip(number()),
        Some('A' | 'B' | 'E' | 'F' | 'd') => page.is_line_over = true,
        // The whole screen is erased.
        Some('J') if parameters == "2" => page.is_line_over = true,
        Some(_) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(log: &[u8], expected: &str) {
        assert_eq!(plain_text(log), expected);
    }

    #[test]
    fn firmware_output_stays_readable() {
        check(b"", "");
        check(
            b"\x1bc\x1b[?7l\x1b[2J\x1b[0mSeaBIOS\r\n\r\n\r\n\r\nB\x1b[05;02Hooting",
            "SeaBIOS\n\nBooting\n",
        );
        check(
            b"\x1b[2J\x1b[01;01H\x1b[=3hGNU GRUB\x1b[05;03H*Debian\x1b[05;12Hx",
            "GNU GRUB\n*Debian    x\n",
        );
        check(b"[\x1b[0;32m  OK  \x1b[0m] Started\r\r\n", "[  OK  ] Started\n");
        check(b"10%\r\x1b[K20%\rdone\n", "10%\n20%\ndone\n");
        check("lx\x08 \x08s\t\x1b(Bä\x07\0".as_bytes(), "ls\tä\n");
    }

    #[test]
    fn nothing_acts_on_a_terminal() {
        check(b"a\x1b]0;title\x07b\x1b]52;c;eA==\x1b\\c\x1bP$q\x1b\\d\x1b[6n", "abcd\n");
        check(b"\x1b]unterminated\nnext\x1b[12\nlast\x1b", "next\nlast\n");
        check(b"\x1b\x1b[31m\x05\x7f\xc2\x9b1m\x9b\xe2\x80\xae", "\\u{5}\\u{7f}\\u{9b}1m\u{fffd}\\u{202e}\n");
        assert_eq!(plain_text(b"a\x1b[4000000000Cb").len(), GAP_MAX + 3);
    }
}
