//! Compiles RocksDB's C++ into one static library, from the sources that the crate `librocksdb-sys` brings.
//!
//! That crate's own build script compiles 343 files one by one, and each reads the same headers anew: 25 minutes on
//! two cores. This one compiles eight files that include the others and leaves out what a Raft log never calls:
//! less than four minutes. Only functions that no program calls refer to what is left out. The linker drops them.
//!
//! The library is kept in the user's cache folder: all profiles and all checkouts share it.

use anyhow::{Context, bail, ensure};
use std::env;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, UNIX_EPOCH};

const LIBRARY: &str = "librocksdb.a";

/// Bytes of C++ in one compilation unit. Each unit spends some 12 s on the headers, but larger ones need more memory.
const UNIT_BYTES: u64 = 1_090_000;

/// Files and folders that the controller's log does not need.
const LEFT_OUT: &[&str] = &[
    "db/db_impl/db_impl_follower.cc",
    "db/experimental.cc",
    "db/repair.cc",
    "memory/memkind_kmem_allocator.cc",
    "table/external_table.cc",
    "table/sst_file_dumper.cc",
    "test_util/",
    "tools/",
    "utilities/",
];

/// Files of the folders above that RocksDB's core does need.
const KEPT: &[&str] = &[
    "utilities/compaction_filters",
    "utilities/counted_fs.cc",
    "utilities/env_timed.cc",
    "utilities/merge_operators",
    "utilities/object_registry.cc",
    "utilities/table_properties_collectors/",
    "utilities/trace/",
    "utilities/transactions/snapshot_checker.cc",
    "utilities/trie_index/",
    "utilities/ttl/",
    "utilities/types_util.cc",
    "utilities/wal_filter.cc",
    "utilities/write_batch_with_index/",
];

/// Compiled alone: it refers to all of RocksDB, so its names would clash with those of other files.
const C_INTERFACE: &str = "db/c.cc";

fn main() -> anyhow::Result<()> {
    println!("cargo:rerun-if-changed=build.rs");
    for name in ["CXX", "CXXFLAGS", "XDG_CACHE_HOME"] {
        println!("cargo:rerun-if-env-changed={name}");
    }
    let crate_folder =
        env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").context("librocksdb-sys did not say where it is")?;
    let crate_folder = PathBuf::from(crate_folder);
    let list = fs::read_to_string(crate_folder.join("rocksdb_lib_sources.txt"))?;
    let sources = needed(&list);
    let mut compiler = compiler(&crate_folder)?;
    let mut folder = cache_folder(&crate_folder, &compiler, &sources)?;
    if !folder.join(LIBRARY).exists() {
        let units = write_units(&crate_folder, &sources)?;
        compiler.files(units).file(crate_folder.join("build_version.cc"));
        let out = PathBuf::from(env::var("OUT_DIR")?);
        compile(&compiler, &out)?;
        if let Err(error) = publish(&out.join(LIBRARY), &folder) {
            println!(
                "cargo:warning=RocksDB is not kept in {} ({error}): other builds compile it again",
                folder.display()
            );
            make_old(&out.join(LIBRARY))?;
            folder = out;
        }
    }
    println!("cargo:rerun-if-changed={}", folder.join(LIBRARY).display());
    println!("cargo:rustc-link-search=native={}", folder.display());
    prefer_static_libstdcxx(&compiler)
}

/// With the shared library, the programs would not start on a system whose own compiler is older than this one.
/// `librocksdb-sys` asks for `-lstdc++`, so the linker gets a folder that has only the static library.
fn prefer_static_libstdcxx(compiler: &cc::Build) -> anyhow::Result<()> {
    let printed = compiler.try_get_compiler()?.to_command().arg("-print-file-name=libstdc++.a").output()?.stdout;
    let library = PathBuf::from(String::from_utf8(printed)?.trim());
    // A compiler that lacks the file prints its bare name.
    if library.is_absolute() {
        let out = PathBuf::from(env::var("OUT_DIR")?);
        fs::copy(&library, out.join("libstdc++.a")).with_context(|| format!("{}: cannot copy", library.display()))?;
        println!("cargo:rustc-link-search=native={}", out.display());
    }
    Ok(())
}

/// The files to compile, from the list that the crate's own build script reads.
fn needed(list: &str) -> Vec<&str> {
    let within = |file: &str, places: &[&str]| places.iter().any(|place| file.starts_with(place));
    let files = list.lines().map(str::trim).filter(|file| !file.is_empty() && *file != "util/build_version.cc");
    files.filter(|file| !within(file, LEFT_OUT) || within(file, KEPT)).collect()
}

/// The C++ compiler of the environment (`CXX`), with the settings of RocksDB's own build.
fn compiler(crate_folder: &Path) -> anyhow::Result<cc::Build> {
    let platform: &[&str] = match env::var("CARGO_CFG_TARGET_OS")?.as_str() {
        "linux" => &[
            "OS_LINUX",
            "ROCKSDB_SCHED_GETCPU_PRESENT",
            "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
            "ROCKSDB_FALLOCATE_PRESENT",
            "ROCKSDB_RANGESYNC_PRESENT",
        ],
        "macos" => &["OS_MACOSX", "HAVE_FULLFSYNC"],
        "freebsd" => &["OS_FREEBSD"],
        other => bail!("RocksDB is not built for {other} here: Linux, macOS and FreeBSD are known"),
    };
    let mut compiler = cc::Build::new();
    compiler.cpp(true).std("c++20").warnings(false).debug(false).cargo_metadata(false);
    // A third less time than with -O2, and no slower: the controller's log waits for its disk.
    compiler.opt_level(1);
    compiler.flag("-w").flag("-include").flag("cstdint");
    for folder in ["rocksdb/include", "rocksdb", "."] {
        compiler.include(crate_folder.join(folder));
    }
    let common =
        ["NDEBUG", "HAVE_ALIGNED_NEW", "HAVE_UINT128_EXTENSION", "ROCKSDB_PLATFORM_POSIX", "ROCKSDB_LIB_IO_POSIX"];
    for name in common.iter().chain(platform) {
        compiler.define(name, None);
    }
    Ok(compiler)
}

/// Where the library is kept: a folder of its own for each version, compiler and choice of files.
fn cache_folder(crate_folder: &Path, compiler: &cc::Build, sources: &[&str]) -> anyhow::Result<PathBuf> {
    let tool = compiler.try_get_compiler().context("no C++ compiler: install g++ or clang, or name one in CXX")?;
    let version = tool.to_command().arg("--version").output().context("the C++ compiler does not start")?;
    ensure!(version.status.success(), "{} --version failed", tool.path().display());
    let mut made_of = DefaultHasher::new();
    (crate_folder.file_name(), version.stdout, tool.args(), sources, env::var("TARGET")?).hash(&mut made_of);
    // The XDG Base Directory Specification says to ignore a relative path. The linker would not find it.
    let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let home = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
    let home = home.unwrap_or(PathBuf::from(env::var("OUT_DIR")?));
    Ok(home.join("baton").join(format!("rocksdb-{:016x}", made_of.finish())))
}

/// Writes files that include the sources, some [`UNIT_BYTES`] of them each.
fn write_units(crate_folder: &Path, sources: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let include = |file: &str| format!("#include \"{file}\"\n");
    let (mut units, mut size) = (Vec::<String>::new(), 0);
    for file in sources.iter().filter(|it| **it != C_INTERFACE) {
        match units.get_mut((size / UNIT_BYTES) as usize) {
            Some(unit) => unit.push_str(&include(file)),
            None => units.push(include(file)),
        }
        size += fs::metadata(crate_folder.join("rocksdb").join(file))?.len();
    }
    units.push(include(C_INTERFACE));
    let write = |(i, text): (usize, String)| {
        let path = out.join(format!("unit{i}.cc"));
        fs::write(&path, text).with_context(|| format!("{}: cannot write", path.display()))?;
        Ok(path)
    };
    units.into_iter().enumerate().map(write).collect()
}

/// Compiles into `out`, and shows the progress on the terminal, if there is one. Cargo hides a build script's output.
fn compile(compiler: &cc::Build, out: &Path) -> anyhow::Result<()> {
    // Those of an interrupted build are compiled again, and must not count.
    objects(out).try_for_each(fs::remove_file)?;
    let parts = compiler.get_files().count();
    let compiled = std::thread::scope(|scope| {
        let (_compiling, ended) = mpsc::channel();
        scope.spawn(move || show_progress(out, parts, &ended));
        compiler.try_compile("rocksdb")
    });
    let cure = "If the compiler was killed, it had no memory: run make again with CARGO_BUILD_JOBS=1";
    compiled.map_err(|error| anyhow::anyhow!("{error}\nRocksDB's C++ did not compile. {cure}"))
}

/// Writes a line whenever another part is compiled, until the sender of `ended` is dropped.
fn show_progress(out: &Path, parts: usize, ended: &mpsc::Receiver<()>) -> std::io::Result<()> {
    let mut terminal = fs::File::options().write(true).open("/dev/tty")?;
    let (mut shown, mut goes_on) = (None, true);
    while goes_on {
        goes_on = ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout);
        let done = objects(out).count();
        if shown.replace(done) != Some(done) {
            // The line begins by erasing cargo's progress bar.
            terminal.write_all(format!("\r\x1b[KRocksDB: {done} of {parts} parts compiled\n").as_bytes())?;
        }
    }
    Ok(())
}

fn objects(out: &Path) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(out).into_iter().flatten().flatten().map(|it| it.path());
    files.filter(|it| it.extension().is_some_and(|it| it == "o"))
}

/// Moves the library into the cache in one step, because another build may look at the same moment.
fn publish(built: &Path, folder: &Path) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    let new = folder.join(format!("new-{}", std::process::id()));
    let copied = fs::copy(built, &new).and_then(|_| {
        // All checkouts would trust a library that a power failure has left empty.
        make_old(&new)?.sync_all()?;
        fs::rename(&new, folder.join(LIBRARY))
    });
    // A file that stays only takes room.
    let _removed = fs::remove_file(if copied.is_ok() { built } else { &new });
    copied
}

/// Cargo would take a library that is younger than the build for a change, and compile all that depends on it again.
fn make_old(library: &Path) -> std::io::Result<fs::File> {
    let file = fs::File::options().write(true).open(library)?;
    file.set_modified(UNIX_EPOCH + Duration::from_secs(86_400))?;
    Ok(file)
}
