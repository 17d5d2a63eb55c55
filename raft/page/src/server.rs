//! Serves the page on a thread of its own. Only the document, which has no data, needs no token.

use std::sync::mpsc;
use std::thread;

use admin::server::http_server::{self, Method, Request, Response, StatusCode};
use anyhow::Context;
use console::exit::{self, Failure};
use percent_encoding::percent_decode_str;
use servers::net::listen::BoundAddress;
use tokio::runtime::{Builder, LocalOptions};

use crate::collector::Collector;
use crate::document::document;
use crate::origin_check::OriginCheck;

/// Takes the line of a button. The error says why it will not run.
pub type ButtonHandler = Box<dyn Fn(&str) -> Result<(), String> + Send>;

struct Server {
    guard: OriginCheck,
    collector: Collector,
    buttons: Option<ButtonHandler>,
    document: String,
}

/// Serves the page at `HOST:PORT` until the process ends. Returns its URL, which has the token.
///
/// # Errors
/// If it cannot listen there.
pub fn serve(
    listen: &str,
    collector: Collector,
    buttons: Option<ButtonHandler>,
) -> anyhow::Result<String> {
    let claimed = BoundAddress::bind_without_retry(listen).map_err(|error| {
        Failure::new(exit::FAILED, format!("cannot serve the page at {listen}: {error}"))
    })?;
    let server =
        Server { guard: OriginCheck::new(listen), collector, buttons, document: document() };
    let (token, (tell, told)) = (server.guard.token.clone(), mpsc::channel());
    thread::Builder::new().name("page".to_owned()).spawn(move || {
        let runtime =
            Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
        let served = runtime.and_then(|runtime| {
            runtime.block_on(async {
                let listeners = claimed.listen()?;
                let _ = tell.send(listeners.local_address()); // the caller waits
                http_server::serve(listeners, async move |request| server.answer(&request)).await;
                Ok(())
            })
        });
        served.or_else(|error| tell.send(Err(error)))
    })?;
    let address = told.recv()?.context("cannot serve the page")?;
    Ok(match address.ip().is_unspecified() {
        true => format!("http://localhost:{}/#{token}", address.port()),
        false => format!("http://{address}/#{token}"),
    })
}

fn response(status: StatusCode, kind: &'static str, body: impl Into<String>) -> Response {
    let headers = [
        ("content-type", kind),
        ("cache-control", "no-store"),
        ("content-security-policy", "frame-ancestors 'none'"),
        ("cross-origin-resource-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ];
    http_server::response(status, &headers, body)
}

fn text(status: StatusCode, text: impl Into<String>) -> Response {
    response(status, "text/plain; charset=utf-8", text)
}

impl Server {
    fn answer(&self, request: &Request) -> Response {
        if let Some(why) = self.guard.why_cross_site(request) {
            return text(StatusCode::FORBIDDEN, why);
        }
        let query = percent_decode_str(request.uri.query().unwrap_or_default()).decode_utf8_lossy();
        match (&request.method, request.uri.path(), &self.buttons) {
            (&Method::GET | &Method::HEAD, "/", _) => {
                response(StatusCode::OK, "text/html; charset=utf-8", &self.document)
            }
            _ if !self.guard.has_token(request) => {
                let advice = "Open the full URL that the program printed, including its token.";
                text(StatusCode::FORBIDDEN, advice)
            }
            (&Method::GET, "/items", buttons) => {
                let items = self.collector.read(query.parse().unwrap_or(0), buttons.is_some());
                response(StatusCode::OK, "application/json", items)
            }
            (&Method::POST, "/run", Some(buttons)) => match buttons(&query) {
                Ok(()) => text(StatusCode::ACCEPTED, ""),
                Err(why) => text(StatusCode::BAD_REQUEST, why),
            },
            _ => text(StatusCode::NOT_FOUND, "There is no such page."),
        }
    }
}
