//! Reads films as a user who may only read, and tries to write.
//!
//! `cargo run --example read_only -- psdbs://HOST:PORT CA TOKEN-FILE`; the script
//! `examples/secured/run.sh` runs it on a cluster.

use psdb::{Code, Connector};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, authority, token] = &arguments[..] else { return Err("URL CA TOKEN-FILE".into()) };
    let token = psdb::access::read_secret(token.as_ref())?.0;

    let client = Connector::new(url).authority(authority).token(token.trim()).connect().await?;
    let films = client.database("films");
    println!("films: {}", films.count_all().await?.count);

    let refusal = films
        .insert_one(&serde_json::json!({"title": "Eve"}))
        .await
        .expect_err("eve may only read");
    assert_eq!(refusal.code(), Code::PermissionDenied);
    println!("{}: {refusal}", refusal.code().as_str());
    Ok(())
}
