//! Copies Lua's source from the `lua-src` package, patches it, and compiles it. A `[patch]` section
//! in the manifest would not work, because Cargo ignores it when this project is built as a
//! dependency.

mod patches;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use patches::{PATCHES, Patch};

const EXTRA_C_FILES: [&str; 5] = ["direct.c", "kept.c", "meter.c", "shortcuts.c", "values.c"];

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let copy = out.join("source");
    fs::create_dir_all(&copy)?;
    let mut files = Vec::from(EXTRA_C_FILES.map(|name| Path::new("build").join(name)));
    for file in fs::read_dir(find_lua_source(&out.join("probe"))?)? {
        let file = file?;
        let target = copy.join(file.file_name());
        fs::write(&target, fs::read(file.path())?)?;
        files.extend(target.extension().is_some_and(|kind| kind == "c").then_some(target));
    }
    files.sort();
    PATCHES.iter().try_for_each(|change| apply_patch(change, &copy))?;
    cc::Build::new()
        .files(files)
        .includes([Path::new("build"), &copy])
        .define("LUA_USE_POSIX", None)
        .warnings(false)
        // mlua calls these functions but may come after this library on the linker's command line,
        // so the linker must not drop any of them.
        .link_lib_modifier("+whole-archive")
        .try_compile("lua")?;
    Ok(())
}

/// Returns the directory of Lua's source. `lua-src` has no function for that, so this lets it build
/// Lua, and reads the dependency file in which the C compiler lists the headers.
fn find_lua_source(scratch: &Path) -> Result<PathBuf> {
    request_dependency_files();
    if scratch.exists() {
        fs::remove_dir_all(scratch)?; // the source may have moved since the last build
    }
    let mut build = lua_src::Build::new();
    let built = build.out_dir(scratch).opt_level("0").debug(false).build(lua_src::Lua51);
    let mut files = fs::read_dir(built.lib_dir())?.flatten().map(|file| file.path());
    let file = files.find(|file| file.extension().is_some_and(|kind| kind == "d"));
    let rules = fs::read_to_string(file.context("the C compiler has ignored -MMD")?)?;
    let directory = rules.lines().find_map(|rule| rule.strip_suffix("/lua.h:"));
    let escaped = directory.context("the C compiler has ignored -MP")?;
    Ok(escaped.replace("\\ ", " ").replace("\\#", "#").replace("$$", "$").into())
}

/// Makes the C compiler write a Makefile rule for each header. The object code stays the same.
#[allow(unsafe_code)]
fn request_dependency_files() {
    let mut flags = env::var_os("CFLAGS").unwrap_or_default();
    flags.push(" -MMD -MP");
    // SAFETY: the build script has not started another thread yet.
    unsafe { env::set_var("CFLAGS", flags) };
}

fn apply_patch(&(file, found, new): &Patch, directory: &Path) -> Result<()> {
    let text = fs::read_to_string(directory.join(file))?;
    ensure!(text.matches(found).count() == 1, "{file} must have `{found}` exactly once");
    Ok(fs::write(directory.join(file), text.replace(found, &new.replace('@', found)))?)
}
