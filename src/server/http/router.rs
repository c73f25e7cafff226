//! The paths of the HTTP server.

use std::net::IpAddr;

use axum::Router;
use axum::extract::{FromRef, Query, Request, State};
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::evict::evictable;
use super::history::lock;
use super::reports::Reporter;
use super::slots::Slot;
use super::{brokers, clients, controller, incidents, json, metrics, status, topics};
use crate::diagnosis::rules::assessment::Assessment;
use crate::diagnosis::why;
use crate::diagnosis::writable::route_body;
use crate::server::health::readiness;
use crate::server::shared::SharedRef;

type Server = State<SharedRef>;

impl FromRef<Reporter> for SharedRef {
    fn from_ref(reporter: &Reporter) -> Self {
        Self::clone(&reporter.shared)
    }
}

/// Names on the page come from peers. Even if one became markup, it could run and load nothing.
const PAGE_POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'";

const SCRIPTS: &[(&str, &str)] = &[
    ("/address.js", include_str!("assets/address.js")),
    ("/brokers.js", include_str!("assets/brokers.js")),
    ("/clients.js", include_str!("assets/clients.js")),
    ("/controller.js", include_str!("assets/controller.js")),
    ("/dom.js", include_str!("assets/dom.js")),
    ("/events.js", include_str!("assets/events.js")),
    ("/findings.js", include_str!("assets/findings.js")),
    ("/formats.js", include_str!("assets/formats.js")),
    ("/incidents.js", include_str!("assets/incidents.js")),
    ("/page.js", include_str!("assets/page.js")),
    ("/patch.js", include_str!("assets/patch.js")),
    ("/place.js", include_str!("assets/place.js")),
    ("/requests.js", include_str!("assets/requests.js")),
    ("/summary.js", include_str!("assets/summary.js")),
    ("/tables.js", include_str!("assets/tables.js")),
    ("/topics.js", include_str!("assets/topics.js")),
    ("/views.js", include_str!("assets/views.js")),
];

/// The paths for Kubernetes and Prometheus.
pub(super) fn health_and_metrics(reporter: &Reporter) -> Router {
    Router::new()
        // The watchdog ends the process if a core or the writer is stuck, so a process that
        // responds is alive.
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .route("/votingz", get(controller::voting))
        .route("/metrics", get(show_metrics))
        .with_state(reporter.clone())
}

/// All paths.
pub(super) fn all(reporter: &Reporter) -> Router {
    let of_tables = match reporter.shared.settings().controller.is_alone {
        true => Router::new(),
        false => tables(),
    };
    let with_script = |router: Router<Reporter>, (path, text): &(&str, &'static str)| {
        router.route(path, file("text/javascript", text))
    };
    (SCRIPTS.iter().fold(Router::new(), with_script))
        .route("/", file("text/html", include_str!("assets/index.html")))
        .route(
            "/page.css",
            file("text/css", include_str!("assets/page.css")),
        )
        .route("/status", get(show_status))
        .route("/controller", get(controller::summary))
        .route("/controller-groups", get(controller::groups))
        .merge(of_tables)
        .route("/settings", get(json::settings))
        .with_state(reporter.clone())
        .merge(health_and_metrics(reporter))
}

fn tables() -> Router<Reporter> {
    Router::new()
        .route("/clusters", get(json::clusters))
        .route("/brokers", get(list_brokers))
        .route("/topics", get(list_topics))
        .route("/incidents", get(incidents::list))
        .route("/route", get(route))
        .route("/why", get(explain))
        .route("/clients", get(clients::list))
        .route("/readers", get(clients::readers))
        .route("/reads", get(clients::reads))
        .route("/absent-topics", get(clients::absent_topics))
        .route("/kv", get(json::kv))
}

fn file(media_type: &str, text: &'static str) -> MethodRouter<Reporter> {
    let headers = [
        (CONTENT_TYPE, format!("{media_type}; charset=utf-8")),
        (CONTENT_SECURITY_POLICY, PAGE_POLICY.to_owned()),
    ];
    get(async move || (headers, text))
}

/// For pages that only this machine may read. Another site could otherwise let its name lead here, and
/// read them in the browser of someone on this machine.
pub(super) async fn refuse_other_names(request: Request, next: Next) -> Response {
    let is_own = |host: &HeaderValue| {
        let host = Authority::try_from(host.as_bytes());
        host.is_ok_and(|host| {
            let name = host.host().trim_matches(['[', ']']);
            name == "localhost" || name.parse::<IpAddr>().is_ok()
        })
    };
    if request.headers().get(HOST).is_none_or(is_own) {
        return next.run(request).await;
    }
    let remark = "ask for localhost or 127.0.0.1, or set namesrv.adminAddress\n";
    (StatusCode::FORBIDDEN, remark).into_response()
}

async fn readyz(State(shared): Server) -> Response {
    match readiness::not_ready(&shared) {
        None => "ready\n".into_response(),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {reason}\n"),
        )
            .into_response(),
    }
}

async fn show_metrics(State(reporter): State<Reporter>) -> Response {
    local(async move {
        reporter.recorder.survey().await;
        let text = metrics::text(reporter.shared, reporter.recorder.present()).await;
        ([(CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response()
    })
    .await
}

/// Runs a future that must stay on this thread, because it reads the tables in slices. If the client
/// closes the connection first, the future is dropped. Each may keep an old copy of the open incidents alive, so
/// they run one after the other.
fn local(
    response: impl Future<Output = Response> + 'static,
) -> impl Future<Output = Response> + Send {
    static READING: Mutex<()> = Mutex::const_new(());
    let mut tasks = JoinSet::new();
    tasks.spawn_local(evictable(Box::pin(async {
        let _reading = READING.lock().await;
        response.await
    })));
    async move {
        match tasks.join_next().await {
            Some(Ok(Some(response))) => response,
            Some(Ok(None)) => {
                let remark = "the server is short of memory; try again\n";
                (StatusCode::SERVICE_UNAVAILABLE, remark).into_response()
            }
            _ => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}

async fn show_status(State(reporter): State<Reporter>) -> Response {
    local(async move {
        let peers_at_risk = reporter.recorder.survey().await;
        let present = reporter.recorder.present();
        let report = lock(&reporter.history).report();
        let assessment = Assessment::of(&present).await;
        json::json(
            &status::status(
                &reporter.shared,
                &present,
                &assessment,
                peers_at_risk,
                report,
            )
            .await,
        )
    })
    .await
}

async fn list_brokers(
    State(reporter): State<Reporter>,
    Query(query): Query<brokers::Query>,
) -> Response {
    brokers::list(reporter.shared, reporter.recorder, query)
}

async fn list_topics(
    State(reporter): State<Reporter>,
    Query(query): Query<topics::Query>,
) -> Response {
    topics::list(reporter, query)
}

async fn explain(State(reporter): State<Reporter>, Query(query): Query<why::Query>) -> Response {
    if let Err(reason) = query.validate(reporter.shared.limits.name_bytes) {
        return (StatusCode::BAD_REQUEST, reason + "\n").into_response();
    }
    json::in_pieces(Slot::of(&reporter.shared), async move |pieces| {
        let (present, sources) = reporter.sources_of(&query.topic, false);
        pieces.object(&why::explain(&present, &query, sources).await)
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RouteQuery {
    topic: String,
}

async fn route(State(shared): Server, Query(query): Query<RouteQuery>) -> Response {
    match route_body(&shared.published.load_full(), &query.topic, None) {
        Some(body) => ([(CONTENT_TYPE, "application/json")], body).into_response(),
        None => (
            StatusCode::NOT_FOUND,
            "no broker has registered this topic\n",
        )
            .into_response(),
    }
}
