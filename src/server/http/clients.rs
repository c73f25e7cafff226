//! The clients, and the topics that they ask for, from the [client
//! statistics](crate::session::client_stats).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::extract::{Query, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};

use super::json::{Window, in_pieces};
use super::slots::Slot;
use crate::server::shared::SharedRef;
use crate::session::access::authentication::{Authentication, SignatureStatus, TransportSecurity};
use crate::session::client_stats::{Client, Listed, Program, Reader};

/// Clients that the row of an absent topic names. `/readers` has all of them.
const ASKERS: usize = 5;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClientsQuery {
    search: String,
    offset: usize,
    limit: Option<usize>,
    address: Option<IpAddr>,
    role: Option<Role>,
    /// Adds the number of rows for each value of `role`.
    counts: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadersQuery {
    topic: String,
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadsQuery {
    address: IpAddr,
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AbsentQuery {
    search: String,
    offset: usize,
    limit: Option<usize>,
    /// Counts only the requests of this client.
    address: Option<IpAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Role {
    Broker,
    Client,
}

/// From the best to the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Signature {
    Valid,
    Unchecked,
    Unsigned,
    InsufficientRole,
    UnknownAccount,
    Wrong,
}

fn signature(authentication: &Authentication) -> Signature {
    match authentication.signature {
        SignatureStatus::Valid(role) if role >= authentication.needed_role => Signature::Valid,
        SignatureStatus::Valid(_) => Signature::InsufficientRole,
        SignatureStatus::Unchecked => Signature::Unchecked,
        SignatureStatus::Unsigned => Signature::Unsigned,
        SignatureStatus::UnknownAccount => Signature::UnknownAccount,
        SignatureStatus::Wrong => Signature::Wrong,
    }
}

#[derive(Serialize)]
struct ProgramRow<'a> {
    /// `None` stands for all clients that did not fit into the table.
    address: Option<IpAddr>,
    language: Option<&'a str>,
    release: Option<String>,
    version: i32,
    account: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClientRow<'a> {
    #[serde(flatten)]
    program: ProgramRow<'a>,
    is_account_verified: bool,
    /// These two are the weakest among the connections of the row.
    signature: Option<Signature>,
    transport: Option<TransportSecurity>,
    role: Role,
    connections: u64,
    requests: u64,
    requests_per_second: f64,
    seconds_since_request: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReaderRow<'a> {
    #[serde(flatten)]
    program: ProgramRow<'a>,
    requests: u64,
    /// The part of `requests` that came while the topic was absent.
    requests_without_route: u64,
    seconds_since_request: u64,
}

#[derive(Serialize)]
struct ReadRow<'a> {
    topic: &'a str,
    requests: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AbsentRow<'a> {
    topic: &'a str,
    requests: u64,
    seconds_since_request: u64,
    clients: usize,
    busiest_clients: Vec<ReaderRow<'a>>,
}

fn role(client: &Client) -> Role {
    match client.is_broker {
        true => Role::Broker,
        false => Role::Client,
    }
}

fn program_row(program: &Program) -> ProgramRow<'_> {
    ProgramRow {
        address: program.address,
        language: program.language,
        release: program.release(),
        version: program.version,
        account: program.account.as_deref(),
    }
}

fn reader_row(reader: &Reader, had_route: bool) -> ReaderRow<'_> {
    ReaderRow {
        program: program_row(&reader.program),
        requests: reader.requests,
        requests_without_route: if had_route { 0 } else { reader.requests },
        seconds_since_request: reader.idle_ms / 1000,
    }
}

fn client_row(client: &Client) -> ClientRow<'_> {
    ClientRow {
        program: program_row(&client.program),
        is_account_verified: client.is_account_verified,
        signature: client.authentications.iter().map(signature).max(),
        transport: client.authentications.iter().map(|it| it.transport).min(),
        role: role(client),
        connections: client.connections,
        requests: client.requests,
        requests_per_second: (client.requests_per_second * 1000.0).round() / 1000.0,
        seconds_since_request: client.idle_ms / 1000,
    }
}

fn is_found(window: &Window, program: &Program) -> bool {
    let address = program.address.map(|address| address.to_string());
    let (release, account) = (program.release(), program.account.as_deref());
    let texts = [
        address.as_deref(),
        program.language,
        release.as_deref(),
        account,
    ];
    window.finds(&texts.map(Option::unwrap_or_default))
}

/// `/clients`, the busiest first.
pub(super) async fn list(
    State(shared): State<SharedRef>,
    Query(query): Query<ClientsQuery>,
) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let mut clients = shared.client_stats().clients();
        clients.items.retain(|client| {
            (query.address.is_none() || query.address == client.program.address)
                && is_found(&window, &client.program)
        });
        if query.counts {
            pieces.add_counts([Role::Broker, Role::Client], |wanted| {
                clients.items.iter().filter(|c| role(c) == *wanted).count()
            })?;
        }
        let has_role = |client: &Client| query.role.is_none_or(|wanted| wanted == role(client));
        clients.items.retain(has_role);
        pieces
            .counted_table("clients", &window, &clients, client_row)
            .await
    })
}

/// `/readers`: the clients that have asked for the route of a topic, the busiest first.
pub(super) async fn readers(
    State(shared): State<SharedRef>,
    Query(query): Query<ReadersQuery>,
) -> Response {
    let window = Window::new(String::new(), query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let (snapshot, client_stats) = (shared.published.load_full(), shared.client_stats());
        let served = client_stats.known_readers(&snapshot, &query.topic);
        let refused = client_stats.askers(&snapshot, &query.topic);
        drop((snapshot, client_stats));
        let mut rows = BTreeMap::new();
        rows.extend(
            served
                .items
                .iter()
                .map(|r| (&r.program, reader_row(r, true))),
        );
        for reader in &refused.items {
            let mut row = reader_row(reader, false);
            if let Some(other) = rows.get(&reader.program) {
                row.requests += other.requests;
                row.seconds_since_request =
                    row.seconds_since_request.min(other.seconds_since_request);
            }
            rows.insert(&reader.program, row);
        }
        let mut items: Vec<_> = rows.into_values().collect();
        items.sort_by_key(|row| Reverse(row.requests));
        let is_estimate = served.is_estimate || refused.is_estimate;
        let rows = Listed { items, is_estimate };
        pieces
            .counted_table("readers", &window, &rows, |row| row)
            .await
    })
}

/// `/reads`: the existing topics whose routes an address has asked for, the most frequent first.
pub(super) async fn reads(
    State(shared): State<SharedRef>,
    Query(query): Query<ReadsQuery>,
) -> Response {
    let window = Window::new(String::new(), query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let snapshot = shared.published.load_full();
        let topics = shared
            .client_stats()
            .topics_read_by(&snapshot, query.address);
        let to_row = |&(topic, requests): &_| ReadRow { topic, requests };
        pieces
            .counted_table("topics", &window, &topics, to_row)
            .await
    })
}

/// `/absent-topics`: topics that clients ask for and that have no route, the most frequent first.
pub(super) async fn absent_topics(
    State(shared): State<SharedRef>,
    Query(query): Query<AbsentQuery>,
) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let mut absent = shared.client_stats().absent_topics();
        let snapshot = shared.published.load_full();
        let topics = &mut absent.items;
        topics.retain(|topic| {
            snapshot.topic_id(&topic.name).is_none() && window.finds(&[&topic.name])
        });
        drop(snapshot);
        if query.address.is_some() {
            for topic in topics.iter_mut() {
                let askers = &mut topic.askers;
                askers.retain(|asker| asker.program.address == query.address);
                topic.requests = askers.iter().map(|asker| asker.requests).sum();
                topic.idle_ms = askers.iter().map(|a| a.idle_ms).min().unwrap_or_default();
            }
            topics.retain(|topic| topic.requests > 0);
            topics.sort_by_key(|topic| Reverse(topic.requests));
        }
        let table = pieces.counted_table("topics", &window, &absent, |topic| AbsentRow {
            topic: &topic.name,
            requests: topic.requests,
            seconds_since_request: topic.idle_ms / 1000,
            clients: topic.askers.len(),
            busiest_clients: Vec::from_iter(
                topic
                    .askers
                    .iter()
                    .take(ASKERS)
                    .map(|asker| reader_row(asker, false)),
            ),
        });
        table.await
    })
}
