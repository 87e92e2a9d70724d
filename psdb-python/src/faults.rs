//! `Faults`: stops nodes and cuts the network of a cluster that runs in this process.
//!
//! A name that no node has is refused. Otherwise a typing mistake would pass for a fault.

use psdb::{Cluster, Error};
use pyo3::prelude::*;

use crate::call::{Answer, Call};
use crate::client::Client;
use crate::connection::Host;
use crate::failure::{OrRaise as _, refused};
use crate::reply::{Reply, data};

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Faults(Client);

#[pymethods]
impl Faults {
    #[new]
    fn new(client: &Client) -> Faults {
        Faults(client.clone())
    }

    fn nodes(&self, py: Python<'_>) -> PyResult<Call> {
        self.call(py, async move |cluster| {
            let mut all = Vec::new();
            for it in cluster.nodes().await {
                all.push(data!({"name": it.name, "role": it.role.as_str(), "running": it.running}));
            }
            Ok(Reply::List(all))
        })
    }

    fn kill(&self, py: Python<'_>, node: String) -> PyResult<Call> {
        self.call(py, async move |cluster| Ok(cluster.crash(&node).await?.into()))
    }

    fn restart(&self, py: Python<'_>, node: String) -> PyResult<Call> {
        self.call(py, async move |cluster| Ok(cluster.restart(&node).await?.into()))
    }

    fn pause(&self, py: Python<'_>, node: String) -> PyResult<Call> {
        self.call(py, async move |cluster| Ok(cluster.pause(&node).await?.into()))
    }

    fn partition(&self, py: Python<'_>, one: Vec<String>, other: Vec<String>) -> PyResult<Call> {
        self.call(py, async move |cluster| {
            let nodes = cluster.nodes().await;
            let is_known = |name: &&String| nodes.iter().any(|node| node.name == **name);
            if let Some(name) = one.iter().chain(&other).find(|name| !is_known(name)) {
                return Err(Error::NodeNotFound { name: name.clone() }.into());
            }
            let [one, other] =
                [&one, &other].map(|it| it.iter().map(|it| &**it).collect::<Vec<_>>());
            cluster.partition(&one, &other);
            Ok(Reply::NONE)
        })
    }

    fn drop_percent(&self, py: Python<'_>, percent: u8) -> PyResult<Call> {
        self.call(py, async move |cluster| {
            cluster.drop_percent(percent);
            Ok(Reply::NONE)
        })
    }

    fn heal(&self, py: Python<'_>) -> PyResult<Call> {
        self.call(py, async move |cluster| {
            cluster.heal();
            Ok(Reply::NONE)
        })
    }
}

impl Faults {
    fn call<F>(&self, py: Python<'_>, work: impl FnOnce(Cluster) -> F) -> PyResult<Call>
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        let (process, opened) = self.0.opened(py)?;
        let Host::Here(cluster) = &opened.host else {
            return Err(refused("only the nodes of psdb.cluster() have faults")).or_raise(py);
        };
        Ok(Call::new(process, work(cluster.clone())))
    }
}
