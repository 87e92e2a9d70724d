//! Asks Kubernetes how many workers the stateful set of this one should have.
//!
//! A pod gets the same SIGTERM for a restart and for its end. Only the API server knows which it
//! is. The one request reads the `scale` of the set, so the pod's account needs no other
//! permission.
//!
//! Invariant: the token goes only to a server that `ca.crt` of the account has certified.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, HOST};
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper_util::rt::TokioIo;
use psdb::internal::tls::{config_for_clients, read_authorities, server_name};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::exit::ExitError;
use crate::settings::{KubernetesSettings, NodeSettings, ProcessRole};

/// How long one request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest answer that is read.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The stateful set of this worker.
pub(super) struct StatefulSet {
    settings: KubernetesSettings,
    name: String,
    /// The number of this worker in the set. The set has it while it is larger than this.
    pub(super) ordinal: u64,
}

impl StatefulSet {
    /// The set that the name of the worker implies; `None` outside of Kubernetes.
    pub(super) fn of(settings: &NodeSettings) -> Result<Option<StatefulSet>, ExitError> {
        let ProcessRole::Worker { kubernetes: Some(kubernetes), .. } = &settings.role else {
            return Ok(None);
        };
        let parts = settings.node_id.rsplit_once('-');
        let parts = parts.and_then(|(name, number)| Some((name.to_owned(), number.parse().ok()?)));
        let (name, ordinal) = parts.ok_or_else(|| {
            ExitError::usage("with --kubernetes-api, --node-id is the name of the pod: SET-NUMBER")
        })?;
        Ok(Some(StatefulSet { settings: kubernetes.clone(), name, ordinal }))
    }

    /// How many pods the set should have; 0 if it was deleted.
    pub(super) async fn size(&self) -> Result<u64, String> {
        let answer = match tokio::time::timeout(REQUEST_TIMEOUT, self.ask()).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_elapsed) => Err("it did not answer in time".to_owned()),
        };
        let size = answer.and_then(|(status, body)| size_in(status, &body));
        size.map_err(|reason| format!("the API server at {}: {reason}", self.settings.api))
    }

    async fn ask(&self) -> Result<(StatusCode, Bytes), tower::BoxError> {
        let KubernetesSettings { api, account } = &self.settings;
        // Kubernetes replaces the token from time to time, so it is read for each request.
        let read = |name: &str| {
            let file = account.join(name);
            let text = std::fs::read_to_string(&file).map(|text| text.trim().to_owned());
            text.map_err(|error| format!("could not read {}: {error}", file.display()))
        };
        let namespace = read("namespace")?;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{}/scale", self.name);
        let request = Request::get(path)
            .header(HOST, api.as_str())
            .header(ACCEPT, "application/json")
            .header(AUTHORIZATION, format!("Bearer {}", read("token")?))
            .body(String::new())?;

        let mut config = config_for_clients(read_authorities(&account.join("ca.crt"))?, None)?;
        config.alpn_protocols.clear();
        let host = server_name(api)?;
        let tcp = TcpStream::connect(api.as_str()).await?;
        let tls = TlsConnector::from(Arc::new(config)).connect(host, tcp).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(tls)).await?;
        // The connection ends when the sender and the answer are dropped.
        tokio::spawn(connection);

        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status, Limited::new(body, MAX_ANSWER_BYTES).collect().await?.to_bytes()))
    }
}

/// The size of the set in an answer of the API server.
fn size_in(status: StatusCode, body: &[u8]) -> Result<u64, String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    match status.as_u16() {
        // Kubernetes leaves out a number that is 0.
        200 if body["kind"] == "Scale" => Ok(body["spec"]["replicas"].as_u64().unwrap_or(0)),
        404 => Ok(0),
        status @ (401 | 403) => Err(format!(
            "it refuses with status {status}; the account needs 'get' on 'statefulsets/scale'"
        )),
        status => Err(format!("its answer with status {status} has no scale")),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that only a whole answer counts as a size.

    use super::*;

    #[test]
    fn a_refusal_or_a_part_of_an_answer_is_no_size() {
        for (status, body, size) in [
            (200, r#"{"kind":"Scale","spec":{"replicas":3},"status":{"replicas":5}}"#, Some(3)),
            (200, r#"{"kind":"Scale","spec":{},"status":{"replicas":5}}"#, Some(0)),
            (404, r#"{"kind":"Status"}"#, Some(0)),
            (200, r#"{"kind":"Scale","spec":{"replicas":1"#, None),
            (403, r#"{"kind":"Status"}"#, None),
            (200, "", None),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            assert_eq!(size_in(status, body.as_bytes()).ok(), size, "{status} {body}");
        }
    }
}
