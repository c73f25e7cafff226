mod cluster;
mod consensus;
mod forming;
mod store;
mod switching;
