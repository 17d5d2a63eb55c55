//! The sources with switches: they behave as the original or as one patch, and patches that cannot
//! be switched off are refused.

use std::fs;
use std::process::Command;

use behavioral_tests::defects::Defect;
use behavioral_tests::defects::switches::{Switches, VARIABLE};
use tempfile::TempDir;

const FILE: &str = "states/src/main.rs";

/// Has what could mislead a search for function bodies.
const PROGRAM: &str = r#"//! Naïve text with fn main() { in it.
const BASE: u8 = 10;
type Step = fn(u8) -> u8;
trait Count {
    fn count(&self) -> [u8; 1];
}
impl Count for Step {
    fn count(&self) -> [u8; 1] {
        [self(BASE)]
    }
}
mod inner {
    pub const fn zero() -> u8 {
        0
    }
    fn secret() -> u8 {
        7
    }
    pub fn next<T: Into<u8>>(number: T) -> u8 {
        fn one() -> u8 { "}".len() as u8 }
        number.into() + one() + zero()
    }
}
fn main() {
    let step: Step = inner::next;
    print!("{}", step.count()[0]);
}
"#;

fn sources() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("states/src")).unwrap();
    fs::write(root.path().join(FILE), PROGRAM).unwrap();
    root
}

fn defect(name: &str, replacements: &[(&str, &str)]) -> Defect {
    let patched = replacements.iter().fold(PROGRAM.to_owned(), |text, (old, new)| {
        assert_eq!(text.matches(old).count(), 1, "{old}");
        text.replace(old, new)
    });
    let mut options = diffy::DiffOptions::new();
    options.set_original_filename(format!("a/{FILE}")).set_modified_filename(format!("b/{FILE}"));
    let diff = options.create_patch(PROGRAM, &patched);
    Defect::parse(name, &format!("Wrong.\nRule: any\nFound by: simulate within 1 seeds\n{diff}"))
        .unwrap()
}

#[test]
fn one_build_behaves_as_the_original_or_as_any_one_patch() {
    let root = sources();
    let mut switches = Switches::default();
    for defect in [
        defect("minus", &[("+ one()", "- one()")]),
        defect("nested", &[("\"}\"", "\"}}}\"")]),
        defect("two-bodies", &[("self(BASE)", "self(2 * BASE)"), ("+ zero()", "+ 2")]),
        defect("public", &[("fn secret", "pub fn secret"), ("self(BASE)", "inner::secret()")]),
        defect("item", &[("type Step", "const A: u8 = 40;\ntype Step"), ("(BASE)", "(A)")]),
        defect(
            "other-item",
            &[("trait Count", "const B: u8 = 50;\ntrait Count"), ("(BASE)", "(B)")],
        ),
    ] {
        switches.add(&defect.patch, root.path()).unwrap();
    }
    fs::write(root.path().join("switched.rs"), &switches.sources()[FILE]).unwrap();
    let program = root.path().join("switched");
    let mut rustc = Command::new("rustc");
    rustc.arg("--edition=2024").arg(program.with_extension("rs")).arg("-o").arg(&program);
    let built = rustc.output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    for (name, expected) in [
        (None, "11"),
        (Some(""), "11"),
        (Some("minus"), "9"),
        (Some("nested"), "13"),
        (Some("two-bodies"), "23"),
        (Some("public"), "7"),
        (Some("item"), "41"),
        (Some("other-item"), "51"),
    ] {
        let output = Command::new(&program).envs(name.map(|name| (VARIABLE, name))).output();
        assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), expected, "{name:?}");
    }
}

#[test]
fn a_patch_that_cannot_be_switched_off_is_refused_and_leaves_nothing_behind() {
    let root = sources();
    let body = ("self(BASE)", "self(0)");
    let mut switches = Switches::default();
    let first = defect("first", &[("fn secret", "pub fn secret"), body]);
    switches.add(&first.patch, root.path()).unwrap();
    let before = switches.sources();
    for (replacements, complaint) in [
        (&[("= 10", "= 11"), body][..], "changes `const BASE: u8 = 10;`, which is outside"),
        (&[body, ("(number: T)", "(number: T, _: u8)")], "outside of a function body"),
        (&[body, ("        0\n", "        1\n")], "changes a `const fn`"),
        (&[body, ("mod inner {", "fn more() {}\nmod inner {")], "adds or removes a function"),
        (&[body, ("fn secret", "pub(crate) fn secret")], "another patch changes the same line"),
        (&[("+ zero()", "+ zero(")], "not valid Rust"),
        (&[("type Step", "use std::fs;\ntype Step")], "changes no function body"),
    ] {
        let error = switches.add(&defect("bad", replacements).patch, root.path()).unwrap_err();
        assert!(format!("{error:#}").contains(complaint), "{error:#}, not {complaint}");
        assert_eq!(switches.sources(), before, "{complaint}");
    }
}
