//! Runs Baton's `mqadmin` as a person does.

use crate::Cluster;
use crate::process::binary;
use std::path::Path;
use std::process::{Command, Output};

impl Cluster {
    /// Runs mqadmin with the controllers' addresses. It may fail.
    pub fn mqadmin(&self, arguments: &[&str]) -> Output {
        self.run(arguments, ["-a", &self.controller_list()], None)
    }

    /// Does the same with the `conf/tools.yml` in `home`.
    pub fn mqadmin_at_home(&self, home: &Path, arguments: &[&str]) -> Output {
        self.run(arguments, ["-a", &self.controller_list()], Some(home))
    }

    /// Runs mqadmin with the nameserver's address. It may fail.
    pub fn mqadmin_by_nameserver(&self, arguments: &[&str]) -> Output {
        self.run(arguments, ["-n", self.nameserver()], None)
    }

    /// Runs mqadmin with the controllers' addresses, and returns its output. Panics if it fails.
    #[track_caller]
    pub fn mqadmin_says(&self, arguments: &[&str]) -> String {
        let output = self.mqadmin(arguments);
        let (said, failed) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "mqadmin {arguments:?}: {said}{failed}");
        said.into_owned()
    }

    /// Runs a line of mqadmin with the nameserver's address. Returns its output, as an error if it fails.
    pub fn mqadmin_line(&self, line: &str) -> Result<String, String> {
        let output = self.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>());
        let said = crate::java::text(&output);
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    /// Some commands write files into the current folder.
    fn run(&self, arguments: &[&str], at: [&str; 2], home: Option<&Path>) -> Output {
        let mut command = Command::new(binary("mqadmin"));
        // The user's own settings must not reach mqadmin.
        command.args(arguments).args(at).env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME");
        command.current_dir(self.folder());
        command.envs(home.map(|it| ("ROCKETMQ_HOME", it))).output().expect("mqadmin runs")
    }
}
