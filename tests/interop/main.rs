//! RocketMQ's own Java programs (5.5.0, from Maven Central) with our processes: clients, the admin tool and servers.
//! Whatever they do not accept is an error of ours.

mod access_control;
mod addresses;
mod admin_commands;
mod admin_tool;
mod client;
mod compatibility;
mod consumers;
mod controller_tool;
mod cpp_client;
mod features;
mod figures;
mod filters;
mod fixed_roles;
mod go_client;
mod grpc;
mod host_loss;
mod java_brokers;
mod java_controllers;
mod mixed_set;
mod nobody_notices;
mod pop;
mod proxy;
mod queries;
mod redelivery;
mod request_reply;
mod reset_offsets;
mod slave_reads;
mod store;
mod timers;
mod tls;
mod trace;
mod transactions;
