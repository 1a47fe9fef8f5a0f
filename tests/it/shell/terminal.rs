//! The shell on a pseudo-terminal, which util-linux's `script` provides.

use super::{Home, PASSWORD, assert_has};
use crate::cluster::{Running, binary};
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

/// The editor turns on bracketed paste when it begins to read a line.
const READING: &str = "\x1b[?2004h";
const UP: &str = "\x1b[A";
const CTRL_C: &str = "\x03";
const SILENCE_MAX: Duration = Duration::from_secs(60);

struct Terminal {
    child: Running,
    screen: Receiver<u8>,
}

impl Terminal {
    fn log_in(home: &Home) -> Terminal {
        let mut command = home.within(Command::new("script"));
        command
            .env_remove("PGPASSWORD")
            .env("TERM", "xterm")
            .env("SHELL", "/bin/sh")
            .env("BINARY", binary().get_program());
        command.args(["-qefc", "stty cols 200 rows 50; exec \"$BINARY\" sql", "/dev/null"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("`script` is installed");
        let (out, (sender, screen)) = (std::io::BufReader::new(child.stdout.take().unwrap()), sync_channel(1 << 16));
        std::thread::spawn(move || out.bytes().map_while(Result::ok).try_for_each(|byte| sender.send(byte)));
        let mut terminal = Terminal { child: Running(child), screen };
        terminal.until("Password for role postgres: ");
        terminal.enter(PASSWORD, "postgres=> ");
        terminal
    }

    fn press(&mut self, keys: &str) {
        self.child.0.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
    }

    /// What is shown up to this text.
    fn until(&self, text: &str) -> String {
        let mut shown = Vec::new();
        while !shown.ends_with(text.as_bytes()) {
            let byte = self.screen.recv_timeout(SILENCE_MAX);
            shown.push(byte.unwrap_or_else(|_| panic!("no {text:?} after {:?}", String::from_utf8_lossy(&shown))));
        }
        String::from_utf8(shown).unwrap()
    }

    /// What is shown before the next prompt, which must be this one.
    #[track_caller]
    fn prompted(&self, prompt: &str) -> String {
        let (shown, next) = (self.until(READING), self.until("> "));
        assert!(next.ends_with(prompt), "{shown:?}, then {next:?}");
        shown
    }

    #[track_caller]
    fn enter(&mut self, keys: &str, prompt: &str) -> String {
        self.press(&format!("{keys}\r"));
        self.prompted(prompt)
    }
}

#[test]
fn a_person_edits_completes_recalls_and_cancels() {
    const READY: &str = "postgres=> ";
    let home = Home::new();
    let mut terminal = Terminal::log_in(&home);
    terminal.enter("CREATE TABLE conditions (", "postgres(> ");
    terminal.enter("temperature int); INSERT INTO conditions VALUES (4321); -- one", READY);
    assert_has(&terminal.enter("SEL\t tempe\t FROM cond\t;", READY), &["4321"]);
    assert_has(&terminal.enter(&format!("{UP}\x1b[D WHERE false"), READY), &["(0 rows)"]);
    // A line that is typed ahead is not lost.
    terminal.enter("SELECT 6\r* 7;", "postgres-> ");
    assert_has(&terminal.prompted(READY), &["42"]);
    terminal.enter("DO $$ BEGIN RAISE NOTICE '%', 6 * 7;", "postgres$> ");
    assert_has(&terminal.enter("END $$;", READY), &["\nNOTICE: 42"]);

    terminal.enter("BEGIN;", "postgres=*> ");
    terminal.press("SELECT pg_sleep(600);\r");
    let sleeping = "SELECT count(*) n FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_sle%'";
    assert!((0..1000).any(|_| home.script("csv", sleeping).unwrap() == "n\n1\n"));
    terminal.press(CTRL_C);
    assert_has(&terminal.prompted("postgres=!> "), &["57014"]);
    terminal.enter("ROLLBACK;", READY);
    terminal.enter("DROP TABLE conditions", "postgres-> ");
    terminal.press(CTRL_C);
    terminal.prompted(READY);
    assert_has(&terminal.enter("\x1b[200~SELECT 1 / 0;\nDROP TABLE conditions;\x1b[201~", READY), &["were not run"]);

    let ended = terminal.enter("SELECT pg_terminate_backend(pg_backend_pid()); SELECT pg_sleep(600);", READY);
    assert_has(&ended, &["Connecting again"]);
    terminal.enter("\\timing", READY);
    terminal.enter("SELECT temperature + 1", "postgres-> ");
    assert_has(&terminal.enter("FROM conditions;", READY), &["4322", "Time: "]);
    terminal.enter("CREATE ROLE app PASSWORD 'hidden';", READY);
    terminal.press("\x04");
    assert!(terminal.child.0.wait().unwrap().success());

    assert!(!std::fs::read_to_string(home.path(".seriatim_history")).unwrap().contains("hidden"));
    assert_has(&Terminal::log_in(&home).enter(UP, READY), &["4322"]);
}
