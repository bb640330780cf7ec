//! Routes HTTP requests and builds the responses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use tokio::sync::Mutex;

use super::access::{AccessControl, Refusal, check_client_port, named_user, needs_certificate};
use super::activity::ClusterActivity;
use super::prefixes::ClusterPrefixes;
use super::source::{Reports, Source};
use super::{json, keys, metrics, probes};
use crate::node::overview::{NodeSurvey, Overview, PrefixSources, SECTIONS, Shards};
use crate::node::report::info::as_answer;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::settings::Live;

const PAGE: &str = concat!(
    include_str!("page/page.html"),
    "<style>\n",
    include_str!("page/page.css"),
    "</style>\n<script>\n\"use strict\";\n",
    include_str!("page/dom.js"),
    include_str!("page/charts.js"),
    include_str!("page/summary.js"),
    include_str!("page/cache.js"),
    include_str!("page/prefixes.js"),
    include_str!("page/activity.js"),
    include_str!("page/shards.js"),
    include_str!("page/page.js"),
    "</script>\n",
);

/// The content security policy: no resources from other hosts, and no framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; connect-src 'self'; img-src data:; \
    style-src 'unsafe-inline'; script-src 'unsafe-inline'; frame-ancestors 'none'";

const PATHS: &str = "not found; available paths: /, /login, /status, /keys, /prefixes, /activity, \
    /info, /metrics, /livez, /readyz and /rollz";

/// How long the answers of other nodes are cached, so that more pages do not mean more queries.
pub(super) const CACHE_AGE_MAX: Duration = Duration::from_millis(500);

/// A member that takes longer than this to reply is shown as silent.
pub(super) const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Routes {
    source: Source,
    access: AccessControl,
    status: Mutex<Status>,
    prefixes: Mutex<ClusterPrefixes>,
    activity: Mutex<ClusterActivity>,
}

struct Status {
    members: NodeSurvey,
    other_shards: NodeSurvey,
    last: Option<(Instant, String)>,
    /// From the same overview as `last`.
    prefix_sources: PrefixSources,
}

enum Content {
    Page,
    /// Makes the browser ask for an ACL user, which it does only after a refusal.
    Login,
    Status,
    Keys,
    Prefixes,
    Activity,
    Info,
    Metrics,
}

impl Routes {
    /// Precondition: called by a task.
    pub(crate) fn new(source: Source, password: Option<&str>) -> Self {
        let survey = || NodeSurvey::new(Arc::clone(&source.settings), MEMBER_TIMEOUT);
        let status = Status {
            members: survey(),
            other_shards: survey(),
            last: None,
            prefix_sources: PrefixSources::default(),
        };
        let (status, prefixes) = (Mutex::new(status), Mutex::new(ClusterPrefixes::new(survey())));
        let activity = Mutex::new(ClusterActivity::new(survey()));
        Self { source, access: AccessControl::new(password), status, prefixes, activity }
    }

    pub(crate) async fn answer(&self, request: &Parts, peer: IpAddr) -> Response<String> {
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            return line(StatusCode::METHOD_NOT_ALLOWED, "this port is read-only; use GET or HEAD");
        }
        let content = match request.uri.path() {
            "/livez" => return verdict(probes::is_alive(&self.source)),
            "/readyz" => return verdict(probes::is_ready(&self.source, Ready::Serves).await),
            "/rollz" => return verdict(probes::is_ready(&self.source, Ready::Roll).await),
            "/" => Content::Page,
            "/login" => Content::Login,
            "/status" => Content::Status,
            "/keys" => Content::Keys,
            "/prefixes" => Content::Prefixes,
            "/activity" => Content::Activity,
            "/info" => Content::Info,
            "/metrics" => Content::Metrics,
            _ => return line(StatusCode::NOT_FOUND, PATHS),
        };
        match self.authorize(request, peer, &content).await {
            Ok(reports) => self.render(content, request, &reports).await,
            Err(refusal) if refusal.asks_for_login() => {
                line(StatusCode::UNAUTHORIZED, &refusal.to_string())
            }
            Err(refusal) => line(StatusCode::FORBIDDEN, &refusal.to_string()),
        }
    }

    async fn authorize(
        &self,
        request: &Parts,
        peer: IpAddr,
        content: &Content,
    ) -> Result<Reports<'_>, Refusal> {
        let settings = || Live::new(Arc::clone(&self.source.settings));
        let (headers, users) = (&request.headers, self.source.users());
        self.access.check(headers, peer)?;
        self.access.check_login(headers, &users, needs_certificate(&settings()))?;
        if matches!(content, Content::Login) && named_user(headers, &users).is_none() {
            return Err(Refusal::NoUser);
        }
        let reports = self.source.reports().await;
        if matches!(content, Content::Keys | Content::Prefixes) {
            self.access.check_keys(&request.headers, &reports.users)?;
            check_client_port(&settings())?;
        } else if matches!(content, Content::Activity) && needs_certificate(&settings()) {
            return Err(Refusal::ActivityRestricted);
        }
        Ok(reports)
    }

    async fn render(
        &self,
        content: Content,
        request: &Parts,
        reports: &Reports<'_>,
    ) -> Response<String> {
        let (kind, body) = match content {
            Content::Page => ("text/html; charset=utf-8", PAGE.to_owned()),
            Content::Login => return line(StatusCode::SEE_OTHER, "logged in"),
            Content::Metrics => {
                ("text/plain; version=0.0.4; charset=utf-8", metrics::text(reports))
            }
            _ if !reports.is_fresh => return verdict(Err("the node is busy".to_owned())),
            Content::Info => ("application/json", json::sections(&reports.info(&["all"])).line()),
            Content::Keys => ("application/json", keys::request(&self.source).line()),
            Content::Prefixes => {
                self.status(reports).await;
                let sources = self.status.lock().await.prefix_sources.clone();
                ("application/json", self.prefixes.lock().await.request(&sources, reports).await)
            }
            Content::Activity => {
                let visible = self.access.visible_lists(&request.headers, &reports.view());
                let mut activity = self.activity.lock().await;
                ("application/json", activity.request(&visible, reports).await.line())
            }
            Content::Status => ("application/json", self.status(reports).await),
        };
        respond(StatusCode::OK, kind, body)
    }

    async fn status(&self, reports: &Reports<'_>) -> String {
        let mut status = self.status.lock().await;
        if let Some((_, text)) = status.last.as_ref().filter(|it| it.0.elapsed() < CACHE_AGE_MAX) {
            return text.clone();
        }
        let address = self.source.shared.identity.client_address.clone();
        let own = as_answer(&reports.info(SECTIONS).0);
        let cli_options = reports.view().cli_options();
        let overview = Overview::gather_with(&address, own, &mut status.members).await;
        let overview = overview.with_cli_options(cli_options);
        let all = Shards::gather(overview, &mut status.other_shards).await;
        status.prefix_sources = all.prefix_sources();
        status.last.insert((Instant::now(), all.to_page_json().line())).1.clone()
    }
}

fn verdict(verdict: Result<(), String>) -> Response<String> {
    match verdict {
        Ok(()) => line(StatusCode::OK, "ok"),
        Err(reason) => line(StatusCode::SERVICE_UNAVAILABLE, &reason),
    }
}

fn line(status: StatusCode, text: &str) -> Response<String> {
    respond(status, "text/plain; charset=utf-8", format!("{text}\n"))
}

fn respond(status: StatusCode, kind: &'static str, body: String) -> Response<String> {
    let head = Response::builder()
        .status(status)
        .header("content-type", kind)
        .header("cache-control", "no-store")
        .header("x-content-type-options", "nosniff")
        .header("content-security-policy", CONTENT_SECURITY_POLICY);
    let head = match status {
        StatusCode::UNAUTHORIZED => {
            head.header("www-authenticate", "Basic realm=\"Mayfly\", charset=\"UTF-8\"")
        }
        StatusCode::SEE_OTHER => head.header("location", "./"),
        StatusCode::METHOD_NOT_ALLOWED => head.header("allow", "GET, HEAD"),
        _ => head,
    };
    head.body(body).expect("invariant: the headers are constants")
}
