use api::tasks::TaskQuery;
use api::tokens::TokenReference;
use axum::routing::{get, post};
use libactor::http::Method;

use super::*;

fn routes() -> Router {
    Router::new()
        .route("/meseta/v1/query", get(async |Query(query): Query<TaskQuery>| Json(query)))
        .route("/meseta/v1/body", post(async |Json(body): Json<TokenReference>| Json(body)))
        .route("/meseta/v1/text", get(async || Failure::from(HttpResponse::retry_soon("busy"))))
        .route("/meseta/v1/absent", get(async || Failure::from(ApiError::new(ErrorCode::NotFound, "no"))))
}

fn request(method: Method, path: &str) -> HttpRequest {
    HttpRequest { path: path.to_owned(), ..HttpRequest::for_test(method, "/ignored") }
}

async fn code_of(request: HttpRequest) -> ErrorCode {
    let (status, text) = serve(routes(), request).await.status_and_text();
    let error: ApiError = serde_json::from_str(&text).unwrap();
    assert_eq!(error.code.status(), status);
    error.code
}

#[tokio::test]
async fn parameters_and_bodies_are_typed() {
    let mut search = HttpRequest { actor: ACTOR.to_owned(), ..request(Method::GET, "/v1/query") };
    search.query =
        [("name", "a&b=c %E9+"), ("limit", "3")].map(|(name, value)| (name.into(), value.into())).into();
    let (_, text) = serve(routes(), search).await.status_and_text();
    let expected = TaskQuery { name: Some("a&b=c %E9+".into()), limit: Some(3), ..TaskQuery::default() };
    assert_eq!(serde_json::from_str::<TaskQuery>(&text).unwrap(), expected);

    let change = HttpRequest { body: r#"{"id":"a"}"#.into(), ..request(Method::POST, "/meseta/v1/body") };
    assert_eq!(serve(routes(), change).await.status_and_text(), (200, r#"{"id":"a"}"#.to_owned()));
}

#[tokio::test]
async fn every_failure_has_a_code() {
    let mut search = request(Method::GET, "/meseta/v1/query");
    search.query.insert("limit".into(), "many".into());
    assert_eq!(code_of(search).await, ErrorCode::InvalidRequest);
    for (method, path, code) in [
        (Method::POST, "/meseta/v1/body", ErrorCode::InvalidRequest),
        (Method::GET, "/meseta/v1/body", ErrorCode::MethodNotAllowed),
        (Method::GET, "/meseta/v1/absent", ErrorCode::NotFound),
        (Method::GET, "/meseta/v1/text", ErrorCode::Unavailable),
        (Method::GET, "/meseta/v1/other", ErrorCode::UnknownEndpoint),
        // A decoded path may contain the characters that end the path of a URL.
        (Method::GET, "/meseta/v1/query?a", ErrorCode::UnknownEndpoint),
        (Method::GET, "/meseta/v1/query#a", ErrorCode::UnknownEndpoint),
    ] {
        assert_eq!(code_of(request(method, path)).await, code, "{path}");
    }
    let busy = serve(routes(), request(Method::GET, "/meseta/v1/text")).await;
    assert!(busy.headers.contains_key("retry-after"));
}
