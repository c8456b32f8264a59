//! Renders a terminal screen as HTML. Colours become CSS classes, and all guest output is escaped as text.

use maud::{Html, html};
use vt100::{Cell, Color, Screen};

/// The look of neighbouring cells.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Look {
    front: Option<u8>,
    back: Option<u8>,
    is_bold: bool,
    is_underlined: bool,
    is_inverse: bool,
}

impl Look {
    fn of(cell: &Cell, is_cursor: bool) -> Self {
        Look {
            front: colour(cell.fgcolor()),
            back: colour(cell.bgcolor()),
            is_bold: cell.bold(),
            is_underlined: cell.underline(),
            is_inverse: cell.inverse() != is_cursor,
        }
    }

    fn classes(&self) -> String {
        let mut classes: Vec<String> = Vec::new();
        classes.extend(self.front.map(|colour| format!("f{colour}")));
        classes.extend(self.back.map(|colour| format!("b{colour}")));
        let more = [(self.is_bold, "bold"), (self.is_underlined, "underlined"), (self.is_inverse, "inverse")];
        classes.extend(more.into_iter().filter(|(holds, _)| *holds).map(|(_, class)| class.to_owned()));
        classes.join(" ")
    }
}

/// One of the sixteen colours that every terminal has; of others the nearest.
fn colour(colour: Color) -> Option<u8> {
    let nearest = |red: u8, green: u8, blue: u8| {
        let high = red.max(green).max(blue);
        let part = |value: u8, bit: u8| if value > high / 2 && high > 60 { bit } else { 0 };
        part(red, 1) + part(green, 2) + part(blue, 4) + if high > 190 { 8 } else { 0 }
    };
    match colour {
        Color::Default => None,
        Color::Idx(index @ 0..16) => Some(index),
        // A cube of six levels for each colour, and then greys.
        Color::Idx(index @ 16..232) => {
            let level = |part: u8| part % 6 * 51;
            Some(nearest(level((index - 16) / 36), level((index - 16) / 6), level(index - 16)))
        }
        Color::Idx(index) => {
            let grey = (index - 232) * 10 + 8;
            Some(nearest(grey, grey, grey))
        }
        Color::Rgb(red, green, blue) => Some(nearest(red, green, blue)),
    }
}

pub(crate) fn render(screen: &Screen) -> Html {
    let (rows, columns) = screen.size();
    let cursor = (!screen.hide_cursor()).then(|| screen.cursor_position());
    let row = |row: u16| {
        let mut pieces: Vec<(Look, String)> = Vec::new();
        for column in 0..columns.get() {
            let Some(cell) = screen.cell(row, column).filter(|cell| !cell.is_wide_continuation()) else {
                continue;
            };
            let look = Look::of(cell, cursor == Some((row, column)));
            let text = if cell.has_contents() { cell.contents() } else { " " };
            match pieces.last_mut() {
                Some((last, piece)) if *last == look => piece.push_str(text),
                _ => pieces.push((look, text.to_owned())),
            }
        }
        pieces
    };
    html! {
        pre .screen {
            @for number in 0..rows.get() {
                @for (look, text) in row(number) {
                    @if look == Look::default() { (text) } @else { span class=(look.classes()) { (text) } }
                }
                "\n"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU16;

    use super::*;

    #[test]
    fn what_a_guest_writes_is_text_with_classes() {
        let (rows, columns) = (NonZeroU16::new(2).unwrap(), NonZeroU16::new(12).unwrap());
        let mut terminal = vt100::Parser::new(rows, columns, 0);
        terminal.process(b"\x1b[1;31m<b>\x1b[0m\x1b[38;2;0;0;255mx\x1b[0m\x1b]0;title\x07\r\n\x1b[?25l");
        let page = render(terminal.screen()).into_string();
        assert_eq!(
            page,
            "<pre class=\"screen\"><span class=\"f1 bold\">&lt;b&gt;</span><span class=\"f12\">x</span>        \n            \n</pre>"
        );
        terminal.process(b"\x1b[?25h");
        assert!(
            render(terminal.screen()).into_string().contains("\n<span class=\"inverse\"> </span>"),
            "the cursor"
        );
    }
}
