//! Scripts are found when the tests are built: a new one must build them again.

fn main() {
    println!("cargo:rerun-if-changed=src/leader/scripts");
    println!("cargo:rerun-if-changed=src/follower/scripts");
}
