//! Copies Lua's source from the package `lua-src`, changes it, and compiles it. A `[patch]` in the
//! manifest would not reach the builds of those who depend on this project.

mod changes;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use changes::{CHANGES, Change};

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let copy = out.join("source");
    fs::create_dir_all(&copy)?;
    let mut files = vec![PathBuf::from("build/meter.c")];
    for file in fs::read_dir(original(&out.join("probe"))?)? {
        let file = file?;
        let target = copy.join(file.file_name());
        fs::write(&target, fs::read(file.path())?)?;
        files.extend(target.extension().is_some_and(|kind| kind == "c").then_some(target));
    }
    files.sort();
    CHANGES.iter().try_for_each(|change| apply(change, &copy))?;
    cc::Build::new()
        .files(files)
        .includes([Path::new("build"), &copy])
        .define("LUA_USE_POSIX", None)
        .warnings(false)
        // The linker may meet mlua, which calls these functions, after this library.
        .link_lib_modifier("+whole-archive")
        .try_compile("lua")?;
    Ok(())
}

/// Returns the folder of Lua's source. `lua-src`, whose version is pinned, names it only when it
/// cannot copy a header from there.
fn original(scratch: &Path) -> Result<PathBuf> {
    fs::create_dir_all(scratch.join("include/lauxlib.h"))?;
    let mut build = lua_src::Build::new();
    let built = build.out_dir(scratch).opt_level("0").debug(false).try_build(lua_src::Lua51);
    let error = built.err().context("lua-src has copied a file onto a folder")?.to_string();
    let named = error.strip_prefix("Cannot copy '").and_then(|rest| rest.split_once("lauxlib.h'"));
    Ok(named.with_context(|| format!("lua-src cannot build Lua: {error}"))?.0.into())
}

fn apply(&(file, found, new): &Change, folder: &Path) -> Result<()> {
    let text = fs::read_to_string(folder.join(file))?;
    ensure!(text.matches(found).count() == 1, "{file} must have `{found}` exactly once");
    Ok(fs::write(folder.join(file), text.replace(found, &new.replace('@', found)))?)
}
