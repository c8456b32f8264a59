//! Parses every `gnt` command line in the documentation.
//!
//! A line in a code block must be complete. One within a sentence may lack arguments or have placeholders.

use std::{fs, path::PathBuf, sync::LazyLock};

use clap::error::{ContextKind, ContextValue};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::*;

/// Words that may precede a command, besides a prompt.
const PREFIXES: [&str; 7] = ["exec", "sudo", "do", "then", "if", "until", "!"];

static PROGRAMS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    let built = programs().map(|mut program| {
        program.build();
        program
    });
    built.collect()
});

fn program_named(name: &str) -> Result<&'static Command, String> {
    PROGRAMS.iter().find(|program| program.get_name() == name).ok_or(format!("no such program: {name}"))
}

fn pages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.ends_with(".md") {
            found.push(path);
        } else if path.is_dir() && name != "target" && !name.starts_with('.') {
            found.extend(pages(&path));
        }
    }
    found
}

/// Splits a line at the shell's operators, outside quotes.
fn simple_commands(line: &str) -> Vec<&str> {
    let mut quote = None;
    let is_operator = |c: char| {
        match quote {
            Some(open) if c == open => quote = None,
            Some(_) => {}
            None if "'\"".contains(c) => quote = Some(c),
            None => return "|;&()<>".contains(c),
        }
        false
    };
    line.split(is_operator).collect()
}

/// Returns the words of each `gnt` command in a line.
fn commands(line: &str) -> Vec<Vec<String>> {
    let is_prefix =
        |word: &String| word.ends_with(['#', '$']) || PREFIXES.contains(&word.as_str()) || word.contains('=');
    let words = simple_commands(line).into_iter().map(|command| {
        let words = shlex::split(command).unwrap_or_else(|| command.split(' ').map(str::to_owned).collect());
        words.into_iter().skip_while(is_prefix).collect::<Vec<_>>()
    });
    let is_gnt = |name: &String| name == "gnt" || (name.starts_with("gnt-") && !is_placeholder(&name[4..]));
    words.filter(|words| words.first().is_some_and(is_gnt)).collect()
}

fn is_placeholder(word: &str) -> bool {
    word.contains(['$', '*'])
        || word.contains("...")
        || word.contains(|c: char| c.is_ascii_uppercase()) && !word.starts_with(|c: char| c.is_ascii_digit())
}

/// Checks that all verbs and flags exist. The parser stops at the first placeholder, and would miss those after it.
fn check_names(words: &[String]) -> Result<(), String> {
    let (mut command, mut rest) =
        (program_named(&words[0])?, words[1..].iter().take_while(|word| *word != "--"));
    while let Some(word) = rest.next() {
        if word.len() > 1 && word.starts_with('-') {
            let name = word.split('=').next().unwrap();
            let is_named = |flag: &&clap::Arg| match name.strip_prefix("--") {
                Some(long) => {
                    flag.get_long() == Some(long)
                        || flag.get_all_aliases().is_some_and(|all| all.contains(&long))
                }
                None => flag.get_short() == name.chars().nth(1),
            };
            let flag = command.get_arguments().find(is_named).ok_or(format!("no such flag: {name}"))?;
            if flag.get_action().takes_values() && name == word {
                rest.next();
            }
        } else if command.has_subcommands() && !is_placeholder(word) {
            command = command.find_subcommand(word).ok_or(format!("no such verb: {word}"))?;
        } else if command.get_name() == "explain" && command.get_positionals().count() == 1 {
            let program = (!word.starts_with("gnt")).then(|| "gnt".to_owned());
            return check_names(
                &program.into_iter().chain([word.clone()]).chain(rest.cloned()).collect::<Vec<_>>(),
            );
        } else if command.has_subcommands() || command.get_name() == "command" {
            break;
        }
    }
    Ok(())
}

fn check(words: &[String], is_complete: bool) -> Result<(), String> {
    check_names(words)?;
    let Err(error) = program_named(&words[0])?.clone().try_get_matches_from(words) else { return Ok(()) };
    let value = error.get(ContextKind::InvalidValue).or(error.get(ContextKind::InvalidSubcommand));
    let is_excused = match value {
        Some(ContextValue::String(value)) if value.contains('$') => true,
        Some(ContextValue::String(value)) if is_placeholder(value) || value.is_empty() => !is_complete,
        _ => {
            let incomplete = [
                ErrorKind::MissingRequiredArgument,
                ErrorKind::MissingSubcommand,
                ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
            ];
            !is_complete && incomplete.contains(&error.kind())
        }
    };
    if is_excused || !error.use_stderr() { Ok(()) } else { Err(error.to_string()) }
}

/// Returns the number of commands on a page, and the errors in them.
fn check_page(text: &str) -> (usize, Vec<String>) {
    let (mut lines, mut is_in_block) = (Vec::new(), false);
    // The changelog names commands that no longer parse.
    let text =
        String::from_iter(text.split_inclusive("\n#").filter(|section| !section.starts_with("## Removed\n")));
    for event in Parser::new_ext(&text, Options::ENABLE_TABLES) {
        if let Event::Start(Tag::CodeBlock(_)) | Event::End(TagEnd::CodeBlock) = event {
            is_in_block = !is_in_block;
        } else if let Event::Code(line) = event {
            lines.push((line.replace(" ...", ""), false));
        } else if let (Event::Text(block), true) = (event, is_in_block) {
            lines.extend(block.replace("\\\n", " ").lines().map(|line| (line.to_owned(), true)));
        }
    }
    let (mut count, mut errors) = (0, Vec::new());
    for (line, is_complete) in lines {
        for words in commands(&line) {
            count += 1;
            errors.extend(check(&words, is_complete).err().map(|error| format!("{line}\n  {error}")));
        }
    }
    (count, errors)
}

#[test]
fn every_documented_command_line_parses() {
    let (mut total, mut found) = (0, Vec::new());
    for page in pages(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()) {
        let (count, errors) = check_page(&fs::read_to_string(&page).unwrap());
        total += count;
        found.extend(errors.iter().map(|error| format!("{}: {error}", page.display())));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    assert!(total > 400, "only {total} commands were found");
}

#[test]
fn wrong_command_lines_are_found() {
    let result = |text: &str| {
        let (count, errors) = check_page(text);
        (count, errors.len())
    };
    for line in ["gnt-node modify --offline", "gnt-job info ID --json", "gnt GROUP VERB", "gnt-hooks"] {
        assert_eq!(result(&format!("`{line}`")), (1, 0), "{line}");
        assert_eq!(result(&format!("```\nnode1# {line} # why\n```")), (1, 1), "{line}");
    }
    for line in [
        "gnt-nodes list",
        "gnt node lits",
        "gnt-job info ID --jsno",
        "gnt-instance add -t drbd9",
        "gnt-hooks explain instance strat web1",
        "x=$(gnt-cluster getmastre) || exit 1",
    ] {
        assert_eq!(result(&format!("`{line}`")), (1, 1), "{line}");
    }
}

/// clap wraps a longer line without a backslash, and the example then breaks when it is pasted.
#[test]
fn examples_in_help_texts_fit_a_terminal_and_parse() {
    let (mut commands, mut found) = (vec![program_named("gnt").unwrap()], Vec::new());
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let is_example = |line: &&str| {
            line.starts_with("      ") || line.replace("Example:", "").trim().starts_with("gnt")
        };
        found.extend(text.lines().filter(is_example).filter(|line| line.len() > 80).map(str::to_owned));
        let examples = Vec::from_iter(text.lines().filter(is_example)).join("\n").replace("Example: ", "");
        found.extend(check_page(&format!("```\n{examples}\n```")).1);
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
