//! Makes cargo build the tests again when a script is added.

fn main() {
    println!("cargo:rerun-if-changed=src/relay/scripts");
}
