//! Passing errors of servers.

use std::collections::VecDeque;

use super::*;

/// Responds with these texts in turn, and then always with the last one.
fn in_turn(responses: &[&'static str]) -> Handler {
    let responses = Mutex::new(VecDeque::from(responses.to_vec()));
    Arc::new(move |stream| {
        let mut responses = responses.lock().unwrap();
        bytes(responses[0])(stream);
        if responses.len() > 1 {
            responses.pop_front();
        }
    })
}

const WHOLE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
const START: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhe";
const START_WITH_VERSION: &str = "HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 5\r\n\r\nhe";

#[libactor::test]
async fn downloads_continue_after_passing_errors() {
    let rest = "HTTP/1.1 206 -\r\nETag: \"1\"\r\nContent-Range: bytes 2-4/5\r\nContent-Length: 3\r\n\r\nllo";
    let wrong_part =
        "HTTP/1.1 206 -\r\nETag: \"1\"\r\nContent-Range: bytes 1-3/5\r\nContent-Length: 3\r\n\r\nell";
    let server = Server::start(vec![
        ("/limited", in_turn(&["HTTP/1.1 429 -\r\nRetry-After: 0\r\nContent-Length: 0\r\n\r\n", WHOLE])),
        ("/busy", in_turn(&["HTTP/1.1 503 -\r\nContent-Length: 0\r\n\r\n", WHOLE])),
        ("/closed", in_turn(&["", WHOLE])),
        ("/repeated", in_turn(&[START, WHOLE])),
        ("/resumed", in_turn(&[START_WITH_VERSION, rest])),
        ("/misplaced", in_turn(&[START_WITH_VERSION, wrong_part, WHOLE])),
    ]);
    let test = TestFetcher::new(|_| {});
    for name in ["limited", "busy", "closed", "repeated", "resumed", "misplaced"] {
        test.fetch(cached(server.uri(&format!("/{name}")))).await.unwrap();
        assert_eq!(test.read(name), "hello");
    }
}

#[libactor::test]
async fn retries_are_bounded_and_never_mix_two_versions_of_a_file() {
    let server = Server::start(vec![
        ("/changed", in_turn(&[START, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nworld"])),
        ("/tomorrow", bytes("HTTP/1.1 429 -\r\nRetry-After: 86400\r\nContent-Length: 0\r\n\r\n")),
        ("/busy", bytes("HTTP/1.1 503 -\r\nContent-Length: 0\r\n\r\n")),
    ]);
    let test = TestFetcher::new(|settings| settings.retry_time = Duration::from_secs(1));
    for (path, reason, requests) in [
        ("/changed", "has changed on the server", 2),
        ("/tomorrow", "try again in 86400 s", 1),
        ("/busy", "503, after 3 attempts", 3),
        ("/missing", "404", 1),
    ] {
        let before = server.requests();
        test.assert_error(uri(server.uri(path)), reason).await;
        assert_eq!(server.requests() - before, requests, "{path}");
    }
}

#[libactor::test]
async fn busy_server_is_a_temporary_error_and_a_file_with_that_name_is_not() {
    let server = Server::start(vec![("/busy", bytes("HTTP/1.1 503 -\r\nContent-Length: 0\r\n\r\n"))]);
    let test = TestFetcher::new(|settings| settings.retry_time = Duration::from_millis(1));
    for (file, is_temporary) in [
        (uri(server.uri("/busy")), true),
        (cached(server.uri("/busy")), true),
        (uri("/no/such/temporary error"), false),
    ] {
        let error = test.fetch(file).await.unwrap_err();
        assert!(error.to_string().contains("temporary error"), "{error}");
        assert_eq!(error.is_temporary(), is_temporary, "{error}");
    }
}
