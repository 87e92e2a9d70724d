//! Measures the change feed: its readers beside etcd's watch and MongoDB's change streams, and what
//! it costs writers. `docs/benchmarks/feed.md` has the method and the options.
//!
//! The last line is `goals met: N of M`. Only full runs write their section of the page.

mod in_etcd;
mod in_grpc;
mod in_mongo;
mod in_psdb;
mod item;
mod readers;
mod reading;
mod source;
mod turns;
mod writes;

use psdb_benches::{Options, Report, psdb_server, unless_stopped};
use source::Kind;
use writes::Setting;

#[tokio::main]
async fn main() {
    let rows = [readers::row_names(), writes::row_names()].concat();
    let engines = [&Kind::ALL.map(Kind::name)[..], &Setting::ALL.map(Setting::name)].concat();
    let options = Options::from_arguments(&rows, &engines);
    let server = psdb_server();

    let mut report = Report::default();
    let tables = unless_stopped(async {
        let mut tables = readers::tables(&server, &options, &mut report).await;
        tables.push(writes::table(&server, &options, &mut report).await);
        tables
    })
    .await;

    // The first item of a table is its header.
    let filled = tables.iter().filter(|lines| lines.len() > 1);
    let text = filled.map(|lines| lines.join("\n") + "\n").collect::<Vec<_>>().join("\n");
    println!("\n{text}");
    report.print_goals();

    if options.is_full() {
        report.write_section("feed.md", "feed", &text);
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
}
