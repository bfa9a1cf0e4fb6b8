//! Prints how many messages a group has still to consume in each broker set: `backlog GROUP`.

use client::{Admin, AdminOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let group = std::env::args().nth(1).ok_or("usage: backlog GROUP")?;
    let namesrv = client::nameservers(&std::env::var("NAMESRV_ADDR").unwrap_or("127.0.0.1:9876".into()));
    let admin = Admin::new(AdminOptions { namesrv, ..Default::default() });
    for set in admin.cluster_info().await?.broker_addr_table.keys() {
        let master = admin.master_address(set).await?.ok_or("a broker set has no master")?;
        let queues = admin.consume_stats(&master, &group, None).await?.offset_table;
        println!("{set} {}", queues.iter().map(|(_, offsets)| offsets.lag()).sum::<i64>());
    }
    Ok(())
}
