//! How configuration files are read, and which messages wrong ones cause.

use super::*;
use expect_test::{Expect, expect};
use serde::Deserialize;
use std::os::fd::AsRawFd;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Sample {
    listen_port: i32,
    broker_name: String,
    flush_disk_type: FlushDiskType,
    enable_controller_mode: bool,
    disk_ratio: f64,
    broker_id: Option<i64>,
    store_path: Option<String>,
    new_name: u8,
    #[serde(flatten)]
    inner: Inner,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Inner {
    map_file_size: u64,
    warm: bool,
    role: Role,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum FlushDiskType {
    #[default]
    AsyncFlush,
    SyncFlush,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Role {
    #[default]
    AsyncMaster,
    SyncMaster,
    Slave,
}

impl Default for Sample {
    fn default() -> Self {
        Sample {
            listen_port: 10911,
            broker_name: "broker-a".into(),
            flush_disk_type: FlushDiskType::AsyncFlush,
            enable_controller_mode: false,
            disk_ratio: 0.75,
            broker_id: None,
            store_path: None,
            new_name: 1,
            inner: Inner::default(),
        }
    }
}

impl Default for Inner {
    fn default() -> Self {
        Inner { map_file_size: 1 << 30, warm: false, role: Role::AsyncMaster }
    }
}

fn check(text: &str, want: Expect) {
    let got = match parse::<Sample>("broker.conf", text) {
        Ok(loaded) => {
            let unknown =
                loaded.unknown.iter().map(|it| format!("unknown {}: {} near {:?}\n", it.origin, it.key, it.nearest));
            print(&loaded.config) + &unknown.collect::<String>() + &loaded.remarks.join("\n")
        }
        Err(e) => e.to_string(),
    };
    want.assert_eq(&got);
}

#[test]
fn each_kind_of_field_is_read_from_text() {
    check(
        "\u{FEFF}# comment\r\n! comment\r\n\r\n listenPort = 1 \r\nbrokerName=a=b\nflushDiskType=SYNC_FLUSH\nenableControllerMode=TRUE\n\
         diskRatio=0.5\nbrokerId=7\nstorePath=/x y\nnewName=9\nmapFileSize=5\nwarm=true\nrole=SLAVE\nlistenPort=2",
        expect![[r#"
            listenPort=2
            brokerName=a=b
            flushDiskType=SYNC_FLUSH
            enableControllerMode=true
            diskRatio=0.5
            brokerId=7
            storePath=/x y
            newName=9
            mapFileSize=5
            warm=true
            role=SLAVE
            broker.conf:4: `listenPort` stands again on line 15, which counts"#]],
    );
}

#[test]
fn what_is_printed_is_read_back() {
    let printed = print(&Sample::default());
    assert_eq!(parse::<Sample>("printed", &printed).unwrap().config, Sample::default());
    assert!(printed.contains("brokerId=\n"));
}

#[test]
fn a_bad_value_names_file_line_key_value_and_what_is_allowed() {
    check("listenPort=1\nlistenPort=x", expect!["broker.conf:2: `listenPort=x`: want an integer"]);
    check(
        "listenPort=9999999999",
        expect!["broker.conf:1: `listenPort=9999999999`: want an integer from -2147483648 to 2147483647"],
    );
    check("enableControllerMode=yes", expect!["broker.conf:1: `enableControllerMode=yes`: want true or false"]);
    check("flushDiskType=SYNC", expect!["broker.conf:1: `flushDiskType=SYNC`: want ASYNC_FLUSH or SYNC_FLUSH"]);
    check("diskRatio=", expect!["broker.conf:1: `diskRatio=`: want a number"]);
    check("brokerId=one", expect!["broker.conf:1: `brokerId=one`: want an integer"]);
    check("newName=300", expect!["broker.conf:1: `newName=300`: want an integer from 0 to 255"]);
    check("just words", expect!["broker.conf:1: `just words`: want key=value, with a plain `=`"]);
    check("=5", expect!["broker.conf:1: `=5`: want key=value"]);
}

#[test]
fn a_bad_value_of_a_flattened_struct_is_found_too() {
    check("listenPort=1\nwarm=maybe", expect!["broker.conf:2: `warm=maybe`: want true or false"]);
    check("listenPort=1\nmapFileSize=1G", expect!["broker.conf:2: `mapFileSize=1G`: want an integer"]);
    check("listenPort=1\nmapFileSize=-1", expect!["broker.conf:2: `mapFileSize=-1`: want u64"]);
    check(
        "role=LEADER\nlistenPort=1",
        expect!["broker.conf:1: `role=LEADER`: want ASYNC_MASTER, SYNC_MASTER or SLAVE"],
    );
}

#[test]
fn an_unknown_key_is_told_with_the_nearest_known_one() {
    let loaded = parse::<Sample>("broker.conf", "listenprot=1\nmapFileSise=2\nqqq=3").unwrap();
    let told = loaded.unknown.iter().map(|it| format!("{}: {}={} {:?}\n", it.origin, it.key, it.value, it.nearest));
    expect![[r#"
        broker.conf:1: listenprot=1 Some("listenPort")
        broker.conf:2: mapFileSise=2 Some("mapFileSize")
        broker.conf:3: qqq=3 None
    "#]]
    .assert_eq(&told.collect::<String>());
    assert_eq!(loaded.config, Sample::default());
}

#[test]
fn all_mistakes_are_told_at_once() {
    check(
        "just words\nwarm=maybe\nlistenPort=x\n=5\nbrokerId=1",
        expect![[r#"
            4 mistakes in the configuration:
              broker.conf:1: `just words`: want key=value, with a plain `=`
              broker.conf:2: `warm=maybe`: want true or false
              broker.conf:3: `listenPort=x`: want an integer
              broker.conf:4: `=5`: want key=value"#]],
    );
}

#[test]
fn lines_are_read_as_java_reads_them() {
    check(
        "listenPort:1\nbrokerId 7\nstorePath = /a\\\n    /b \\\r\n  /c\r# a comment \\\rbroker\\u004eame=\\u4e2d\\ud83d\\ude00\\\\x\\=",
        expect![[r#"
            listenPort=1
            brokerName=中😀\\x=
            flushDiskType=ASYNC_FLUSH
            enableControllerMode=false
            diskRatio=0.75
            brokerId=7
            storePath=/a/b /c
            newName=1
            mapFileSize=1073741824
            warm=false
            role=ASYNC_MASTER
        "#]],
    );
    check("storePath=D:\\users", expect![[r#"broker.conf:1: `storePath=D:\users`: want `\\` for a backslash"#]]);
}

#[test]
fn comments_are_taken_where_they_cannot_be_meant_as_a_value() {
    let commented = "// ports\n; of clients\nlistenPort=1 # the port\nbrokerName=a\t// ours\n";
    let (commented, plain) = (parse::<Sample>("a", commented), parse::<Sample>("a", "listenPort=1\nbrokerName=a"));
    let (commented, plain) = (commented.unwrap(), plain.unwrap());
    assert_eq!((print(&commented.config), commented.unknown), (print(&plain.config), Vec::new()));
}

#[test]
fn what_java_takes_as_it_stands_and_nobody_means_is_refused() {
    check(
        "storePath=/data //main",
        expect![
            "broker.conf:1: `storePath=/data //main`: want a value without a comment behind it: move `//main` to a line of its own"
        ],
    );
    check(
        "brokerName=\"broker-a\"",
        expect![[r#"broker.conf:1: `brokerName="broker-a"`: want no quotes: they would be part of the value"#]],
    );
    check(
        "brokerName=broker\u{200B}a",
        expect![
            "broker.conf:1: `brokerName=broker\u{200B}a`: want no invisible character (there is U+200B): type the value anew"
        ],
    );
    check(
        "storePath=http://a/b#c",
        expect![[r#"
        listenPort=10911
        brokerName=broker-a
        flushDiskType=ASYNC_FLUSH
        enableControllerMode=false
        diskRatio=0.75
        brokerId=
        storePath=http://a/b#c
        newName=1
        mapFileSize=1073741824
        warm=false
        role=ASYNC_MASTER
    "#]],
    );
}

#[test]
fn a_setting_that_stands_twice_is_told_and_the_last_one_counts() {
    let loaded = parse::<Sample>("broker.conf", "listenPort=1\nlistenPort=1\nlistenPort=2").unwrap();
    assert_eq!((loaded.config.listen_port, loaded.remarks.len()), (2, 1), "{:?}", loaded.remarks);
}

#[test]
fn later_sources_count_and_are_named() {
    let mut sources = Sources::default();
    sources.text("broker.conf", "listenPort=1\nbrokerName=a");
    sources.argument("listenPort", "2");
    let loaded = sources.read::<Sample>().checked([]).unwrap();
    let printed = print_with_origins(&loaded);
    assert!(
        printed.starts_with("# command line\nlistenPort=2\n# broker.conf\nbrokerName=a\n# defaults\n"),
        "{printed}"
    );
    let refused = sources.read::<Sample>().checked(["`listenPort=2`: no".into(), "`brokerId` is missing".into()]);
    expect![[r#"
        2 mistakes in the configuration:
          command line: `listenPort=2`: no
          `brokerId` is missing"#]]
    .assert_eq(&refused.unwrap_err().to_string());
}

#[test]
fn a_path_is_meant_or_refused() {
    for path in ["/data/store", "quick-start-data/n0", "./x", "/a b"] {
        assert_eq!(path_problem("storePathRootDir", path), None);
    }
    for path in ["~/store", "~", "$HOME/store", "${user.home}/store", "${storePathRootDir}/log", "/a,/b", "D:\\store"] {
        let why = path_problem("storePathRootDir", path).unwrap_or_default();
        assert!(why.starts_with(&format!("`storePathRootDir={path}`: want ")), "{path}: {why}");
    }
}

#[test]
fn a_missing_or_binary_file_is_an_error_that_names_it() {
    let missing = load::<Sample>(Some(Path::new("/nowhere/broker.conf"))).unwrap_err().to_string();
    expect!["/nowhere/broker.conf: cannot read: No such file or directory (os error 2)"].assert_eq(&missing);
    let binary = of_bytes(&[0xFF, 0xFE, 0]).unwrap_err().to_string();
    assert!(binary.ends_with("cannot read: not a text file: save it as UTF-8"), "{binary}");
    assert_eq!(load::<Sample>(None).unwrap().config, Sample::default());
}

#[test]
fn an_empty_file_means_the_defaults_unless_it_is_a_pipe_that_was_read() {
    for empty in [load::<Sample>(Some(Path::new("/dev/null"))), of_bytes(b" \n")] {
        let loaded = empty.unwrap();
        assert_eq!(loaded.config, Sample::default());
        assert!(loaded.remarks.concat().contains("everything has its default"), "{:?}", loaded.remarks);
    }
    let (read, write) = std::io::pipe().unwrap();
    drop(write);
    let pipe = format!("/proc/self/fd/{}", read.as_raw_fd());
    let why = load::<Sample>(Some(Path::new(&pipe))).unwrap_err().to_string();
    assert!(why.contains("A pipe can be read only once"), "{why}");
}

fn of_bytes(bytes: &[u8]) -> Result<Loaded<Sample>, Mistakes> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    load(Some(file.path()))
}

#[test]
fn files_are_read_as_editors_save_them() {
    let utf16 = "\u{FEFF}listenPort=1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    assert_eq!(of_bytes(&utf16).unwrap().config.listen_port, 1);
    // "# port" in GBK.
    assert_eq!(of_bytes(b"# \xB6\xCB\xBF\xDA\nlistenPort=1").unwrap().config.listen_port, 1);
    let why = of_bytes(b"listenPort=1\nbrokerName=\xB6\xCB").unwrap_err().to_string();
    assert!(why.contains(":2: `brokerName=") && why.ends_with("want UTF-8: save the file in that encoding"), "{why}");
}

/// RocketMQ's samples for a controller in a nameserver begin with their license in such a comment.
#[test]
fn an_xml_comment_is_passed_over() {
    let text = "<!--\n  Licensed to you; a=b\n-->\n#Namesrv config\nlistenPort = 9876\n<!-- one line -->\nenableControllerMode=true\n";
    let loaded = parse::<Sample>("namesrv.conf", text).unwrap();
    assert_eq!((loaded.config.listen_port, loaded.config.enable_controller_mode), (9876, true));
    assert_eq!(loaded.unknown, []);
}
