//! A server for HTTP/1, by hyper. A connection carries one request, whose body is ignored. Runs on
//! the caller's thread, so the answers may use what only that thread has. No client may ever keep
//! others out, or make it hold more than a few requests and responses.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use servers::net::listen::Listeners;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

pub use hyper::http::request::Parts as Request;
pub use hyper::{Method, StatusCode, header};

/// Maximum number of connections. One more closes the oldest, so that idle ones keep nobody out.
const MOST_CONNECTIONS: usize = 32;
/// Maximum size of a request's head, in bytes.
const LONGEST_REQUEST: usize = 8 << 10;
const MOST_HEADERS: usize = 64;
/// Maximum time that a connection is open.
const LIFETIME: Duration = Duration::from_secs(5);
/// Maximum number of bytes that are read and dropped after a response.
const LINGER_BYTES: u64 = 1 << 20;
/// Pause after a connection could not be accepted, as for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A response with its whole body.
pub type Response = hyper::Response<String>;

/// Returns a response. The names of its headers must be in lower case.
pub fn response(
    status: StatusCode,
    headers: &[(&'static str, &'static str)],
    body: impl Into<String>,
) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    for (name, value) in headers {
        response.headers_mut().insert(*name, header::HeaderValue::from_static(value));
    }
    response
}

/// Answers requests until it is dropped. Must run where local tasks can be spawned.
pub async fn serve(mut listeners: Listeners, answer: impl AsyncFn(Request) -> Response + 'static) {
    let (answer, mut open) = (Rc::new(answer), VecDeque::<JoinHandle<_>>::new());
    loop {
        let Ok(stream) = listeners.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        open.retain(|task| !task.is_finished());
        if open.len() == MOST_CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
            let _ = oldest.await; // its descriptor is free only then
        }
        open.push_back(spawn_local(timeout(LIFETIME, exchange(stream, Rc::clone(&answer)))));
    }
}

async fn exchange(
    mut stream: TcpStream,
    answer: Rc<impl AsyncFn(Request) -> Response>,
) -> io::Result<()> {
    let answer = &*answer;
    let service = service_fn(|request: hyper::Request<Incoming>| async move {
        Ok::<_, Infallible>(answer(request.into_parts().0).await)
    });
    let mut settings = http1::Builder::new();
    settings.keep_alive(false).half_close(true).title_case_headers(true);
    settings.max_buf_size(LONGEST_REQUEST).max_headers(MOST_HEADERS);
    // hyper has answered a bad request by the time that it returns the error.
    let _ = settings.serve_connection(TokioIo::new(&mut stream), service).await;
    stream.shutdown().await?;
    // Closing with unread bytes could discard the response.
    tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await.map(drop)
}
