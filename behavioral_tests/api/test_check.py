#!/usr/bin/env python3
"""Changes a small workspace in each way that the check must refuse or allow."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from check import RELEASED
from crates import FORMAT_VERSION, Crate, Unreadable

INNER = """
pub struct Plain { pub a: u8 }
#[derive(Clone)]
pub struct Closed { a: u8 }
#[non_exhaustive]
pub struct Growing { pub a: u8 }
pub enum Choice { A, B(u8) }
pub trait Machine { fn apply(&self); fn idle(&self) {} }
mod far { pub struct Unnamed { pub b: u8 } pub enum Passed { On } }
pub fn pass(_: far::Passed) {}
pub fn make(plain: Plain) -> far::Unnamed { far::Unnamed { b: plain.a } }
impl Closed { pub fn get(&self) -> u8 { self.a } }
"""

CHOICE = "pub enum Choice { A, B(u8) }"
GROWING = "#[non_exhaustive]\npub struct Growing { pub a: u8 }"

# Text to replace, its replacement, and what the check must say.
REFUSED = [
    ("Plain { pub a: u8", "Plain { pub z: u8, pub a: u8", "Plain.z is new in an exhaustive type"),
    ("Plain { pub a: u8", "Plain { z: u8, pub a: u8", "Plain has changed"),
    ("Plain { pub a: u8", "Plain { #[doc(hidden)] pub z: u8, pub a: u8", "Plain has changed"),
    ("B(u8)", "B(u8), C", "Choice::C is new in an exhaustive type"),
    ("B(u8)", "B(u8), #[doc(hidden)] C", "Choice::C is new in an exhaustive type"),
    (CHOICE, f"mod m {{ {CHOICE} }} pub type Choice = m::Choice;", "Choice has changed"),
    ("pub fn make", "nonsense", "cargo check failed"),
    ("Unnamed { pub b", "Unnamed { pub(crate) b", "~Unnamed.b is gone"),
    ("pub fn get", "#[doc(hidden)] pub fn get", "Closed::get() is gone"),
    ("get(&self)", "get(&mut self)", "Closed::get() has changed"),
    ("#[derive(Clone)]", "", "Closed no longer implements Clone"),
    ("Closed { a: u8", "Closed { r: std::rc::Rc<u8>, a: u8", "Closed no longer implements Send"),
    ("fn apply(&self);", "fn apply(&self); fn more(&self);", "more() is new and has no default"),
    ("fn idle(&self) {}", "fn idle(&self);", "Machine::idle() has changed"),
    ("mod far", "pub fn more() {} mod far", "raft::inner::more() is new: make it private"),
    ("mod far", "pub enum More { A } mod far", "More is a new type that could never grow"),
]

ALLOWED = [
    (GROWING, f"mod moved {{ {GROWING} }} pub type Growing = moved::Growing;"),
    (GROWING, f"mod moved {{ {GROWING} }} pub use moved::*;"),
    ("mod far { pub", "use near as far; mod near { pub"),
    ("pub fn make(plain: Plain)", "type Same = Plain; pub const fn make(plain: Same)"),
    ("mod far", "#[doc(hidden)] pub mod shared { pub struct Any; } mod far"),
    ("#[derive(Clone)]", "#[derive(Clone, Debug)]"),
    ("Passed { On", "Passed { Off(u8)"),
]


class Changes(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        package = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2024"\n'
        needs = '[workspace]\n[dependencies]\ninner.path = "inner"\n'
        self.write("Cargo.toml", package.format("raft") + needs)
        self.write("src/lib.rs", "pub use inner;")
        self.write("inner/Cargo.toml", package.format("inner"))
        listed = self.check(INNER, "--list").stdout
        for version in RELEASED:
            self.write(version / "api.txt", listed)
            self.write(version / "api_additions.txt", "")

    def write(self, name: str | Path, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def check(self, source: str, *options: str) -> subprocess.CompletedProcess[str]:
        self.write("inner/src/lib.rs", source)
        command = [str(Path(__file__).resolve().with_name("check.py")), *options, "check"]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)

    def test_what_breaks_users_is_refused(self) -> None:
        for old, new, said in REFUSED:
            with self.subTest(new):
                done = self.check(INNER.replace(old, new))
                self.assertIn(said, done.stdout + done.stderr)
                self.assertNotEqual(done.returncode, 0)

    def test_what_users_do_not_notice_is_allowed(self) -> None:
        for old, new in ALLOWED:
            with self.subTest(new):
                self.assertIn(old, INNER)
                done = self.check(INNER.replace(old, new))
                self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_an_addition_is_listed_exactly_when_it_exists(self) -> None:
        grown = INNER.replace("Growing { pub a: u8", "Growing { pub z: u8, pub a: u8")
        self.assertIn("Growing.z is new: make it private", self.check(grown).stdout)
        self.write(RELEASED[-1] / "api_additions.txt", "raft::inner::Growing.z\n")
        self.assertEqual(self.check(grown).returncode, 0)
        self.assertIn("is listed as an addition, but is none", self.check(INNER).stdout)

    def test_what_only_the_last_release_has_is_kept_too(self) -> None:
        grown = INNER.replace("Growing { pub a: u8", "Growing { pub z: u8, pub a: u8")
        self.write(RELEASED[-2] / "api_additions.txt", "raft::inner::Growing.z\n")
        self.write(RELEASED[-1] / "api.txt", self.check(grown, "--list").stdout)
        self.assertEqual(self.check(grown).returncode, 0)
        self.assertEqual(self.check(grown.replace("z: u8", "z: u16")).returncode, 1)


class Format(unittest.TestCase):
    def test_an_unknown_format_is_refused(self) -> None:
        with self.assertRaisesRegex(Unreadable, f"format {FORMAT_VERSION + 1}, and only"):
            Crate({"format_version": FORMAT_VERSION + 1})


if __name__ == "__main__":
    unittest.main()
