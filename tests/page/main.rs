//! What operators see of real processes: the status page in a browser, health checks, metrics, alerts, and mqadmin.

mod access_control;
mod alerts;
mod board;
mod browser;
mod catch_up;
mod commands;
mod dev;
mod doctor;
mod metrics;
mod mistakes;
mod probes;
mod sent_again;
