//! Asks for a person over HTTP, with hyper, on which tonic is built too.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::Deserialize;
use serde_json::json;

use super::callers::{BY_EMAIL, Call, DATABASE};
use crate::{Person, Servers};

/// Connections to the workers. HTTP/1.1 needs one for each request that is under way.
pub struct Web {
    client: Client<HttpConnector, Full<Bytes>>,
    urls: Vec<String>,
}

/// A line of a query's answer.
#[derive(Deserialize)]
struct Line {
    document: Option<Person>,
    ok: Option<bool>,
}

impl Web {
    pub fn new(servers: &Servers, is_http2: bool) -> Web {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new()).http2_only(is_http2).build(connector);
        let urls = servers.worker_urls.iter().map(|url| format!("{url}/v1/databases/{DATABASE}"));
        Web { client, urls: urls.collect() }
    }

    pub async fn ask(&self, call: &Call, number: u64) -> Option<Person> {
        let url = &self.urls[number as usize % self.urls.len()];
        match call {
            Call::FindOne { email } => {
                let query = json!({"filter": BY_EMAIL, "limit": 1, "parameters": {"email": email}});
                let body = self.send(format!("{url}/query"), Some(query.to_string())).await;
                let lines = serde_json::Deserializer::from_slice(&body).into_iter::<Line>();
                let mut lines: Vec<_> = lines.map(|line| line.expect("a line")).collect();
                assert_eq!(lines.pop()?.ok, Some(true));
                lines.pop()?.document
            }
            Call::Get { id } => {
                let body = self.send(format!("{url}/documents/{id}"), None).await;
                Some(serde_json::from_slice(&body).expect("a person"))
            }
            Call::Insert(person) => {
                let document = serde_json::to_string(person).expect("a person is JSON");
                self.send(format!("{url}/documents"), Some(document)).await;
                None
            }
        }
    }

    async fn send(&self, url: String, body: Option<String>) -> Bytes {
        let request = match body {
            Some(json) => http::Request::post(url)
                .header("content-type", "application/json")
                .body(json.into()),
            None => http::Request::get(url).body(Full::default()),
        };
        let answer = self.client.request(request.expect("a request")).await.expect("an answer");
        assert!(answer.status().is_success(), "{answer:?}");
        answer.into_body().collect().await.expect("a body").to_bytes()
    }
}
