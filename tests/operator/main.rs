//! What operators see of real processes: the console in a browser, health checks, metrics, alerts, and mqadmin.

mod access_control;
mod alerts;
mod board;
mod catch_up;
mod commands;
mod console;
mod dev;
mod doctor;
mod metrics;
mod mistakes;
mod mqbench;
mod nameserver_peers;
mod probes;
mod proxy;
mod sdk_groups;
mod sent_again;
