//! Tests of `clusterTest`, where a test environment's server queries a production environment. The
//! first tests check the rules without sockets. The others run the program between real and fake
//! NameServers on loopback.

mod between;
mod failures;
mod rules;
mod world;
