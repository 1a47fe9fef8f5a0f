//! Processes that die or stall, disks that run full and networks that lose packets.

pub mod crash;
pub mod cut_off;
pub mod ended_sessions;
pub mod full_disk;
pub mod group;
pub mod history;
pub mod link;
pub mod lost_chunks;
pub mod paused;
