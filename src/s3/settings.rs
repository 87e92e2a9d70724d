//! Makes a client of S3 from a URL and the variables that the tools of AWS use.
//!
//! Invariants:
//! 1. The library looks for credentials by itself, which may contact a metadata address, only with
//!    `PSDB_S3_CREDENTIALS=provider`.
//! 2. No error repeats a URL or the value of a variable that could have a credential.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path as ObjectPath;
use object_store::{BackoffConfig, RetryConfig};
use rustls::RootCertStore;

use super::http::Connector;
use crate::access::decode_secret;
use crate::tls::{read_authorities, system_authorities};

const MAX_FILE_BYTES: u64 = 1 << 20;

/// Ten retries wait about 30 seconds together. The timeout ends those of slow requests.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(250),
        max_backoff: Duration::from_secs(4),
        base: 4.0,
    },
    max_retries: 10,
    retry_timeout: Duration::from_mins(5),
};

/// The variables that say where the provider has credentials.
const PROVIDER_VARIABLES: [(&str, Key); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

/// The names of the credentials in a file. In upper case they are those of the variables.
const CREDENTIALS: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];

/// Returns the value of an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Splits `s3://BUCKET/PREFIX`.
pub(super) fn parse_url(url: &Path) -> Result<(&str, ObjectPath), String> {
    let rest = url.to_str().and_then(|url| url.strip_prefix("s3://")).unwrap_or_default();
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if !is_name(bucket) || prefix.contains(['?', '#']) {
        return Err("a URL of S3 has the form s3://BUCKET/PREFIX, without '?' and '#'; \
                    credentials, the endpoint and the region belong into \
                    variables such as AWS_ENDPOINT_URL"
            .into());
    }
    let prefix = ObjectPath::parse(prefix).map_err(|_| {
        "the prefix of a URL of S3 must not have '//', '.' or '..' as a part, or control characters"
    })?;
    Ok((bucket, prefix))
}

/// Returns the client of a bucket.
pub(super) fn client(bucket: &str, variables: Variables<'_>) -> Result<AmazonS3, String> {
    let variable =
        |name: &str| Some(variables(name)?.trim().to_owned()).filter(|it| !it.is_empty());
    let first_of =
        |names: [&'static str; 2]| names.into_iter().find_map(|name| Some((name, variable(name)?)));
    let builder = AmazonS3Builder::new().with_bucket_name(bucket).with_retry(RETRIES);
    // Objects are removed one by one, with the request that all servers have.
    let mut builder = builder.with_disable_bulk_delete(true);

    if let Some((name, region)) = first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        if !is_name(&region) {
            return Err(format!("{name} must be the name of a region, such as eu-west-1"));
        }
        builder = builder.with_region(region);
    }

    let endpoint = first_of(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
    let is_plain = endpoint.as_ref().is_some_and(|(_, url)| url.starts_with("http://"));
    builder = match endpoint {
        Some((name, url)) if !is_endpoint(&url) => {
            return Err(format!("{name} must have the form https://HOST[:PORT], or http://"));
        }
        Some((_, url)) => builder.with_endpoint(url).with_allow_http(is_plain),
        // The certificate of AWS is not valid for a name with further dots.
        None => builder.with_virtual_hosted_style_request(!bucket.contains('.')),
    };

    builder = match variable("PSDB_S3_CREDENTIALS").as_deref() {
        None => with_credentials(builder, &variable)?,
        Some("provider") => PROVIDER_VARIABLES
            .into_iter()
            .filter_map(|(name, key)| Some((key, variable(name)?)))
            .fold(builder, |builder, (key, value)| builder.with_config(key, value)),
        Some(_) => return Err("PSDB_S3_CREDENTIALS must be 'provider', or not set".into()),
    };

    let authorities = match variable("AWS_CA_BUNDLE") {
        Some(file) => read_authorities(file.as_ref())?,
        None => match system_authorities() {
            Ok(authorities) => authorities,
            Err(_) if is_plain => RootCertStore::empty(),
            Err(_) => return Err("this system has no CAs; name a file in AWS_CA_BUNDLE".into()),
        },
    };
    let builder = builder.with_http_connector(Connector::new(authorities)?);
    builder.build().map_err(|error| error.to_string())
}

/// Adds the credentials of the variables, or else those of the file.
fn with_credentials(
    builder: AmazonS3Builder,
    variable: Variables<'_>,
) -> Result<AmazonS3Builder, String> {
    let (source, credentials) = match CREDENTIALS.map(|name| variable(&name.to_uppercase())) {
        [None, None, _] => from_file(variable)?,
        credentials => ("the variables".to_owned(), credentials),
    };
    // They become parts of headers.
    if credentials.iter().flatten().any(|it| !it.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(format!("a credential for S3 in {source} has a space or another invalid sign"));
    }
    let [Some(id), Some(secret), token] = credentials else {
        return Err(format!(
            "S3 needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in {source}"
        ));
    };
    let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
    Ok(token.into_iter().fold(builder, AmazonS3Builder::with_token))
}

/// Reads a profile of the shared credentials file. Also returns its name, for errors.
fn from_file(variable: Variables<'_>) -> Result<(String, [Option<String>; 3]), String> {
    const NONE: &str = "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                        AWS_SHARED_CREDENTIALS_FILE; for the role of this machine or pod, set \
                        PSDB_S3_CREDENTIALS=provider";
    let named = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
    let home = variable("HOME").or_else(|| variable("USERPROFILE"));
    let default = home.map(|home| Path::new(&home).join(".aws").join("credentials"));
    let path = named.clone().or(default).ok_or(NONE)?;

    let mut bytes = Vec::new();
    match File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound && named.is_none() => {
            return Err(NONE.into());
        }
        Err(error) => return Err(format!("could not read {}: {error}", path.display())),
    }
    let text = decode_secret(&bytes).ok_or_else(|| format!("{} is not text", path.display()))?;

    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".into());
    let credentials = CREDENTIALS.map(|name| value_in(&text, &profile, name));
    Ok((format!("the profile [{profile}] of {}", path.display()), credentials))
}

/// Finds `name = value` in a section of an INI file.
fn value_in(text: &str, section: &str, name: &str) -> Option<String> {
    let mut is_inside = false;
    for line in text.lines().map(str::trim) {
        if let Some((heading, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            is_inside = heading.trim() == section;
        } else if let Some((key, value)) = line.split_once('=')
            && is_inside
            && key.trim().eq_ignore_ascii_case(name)
        {
            return Some(value.trim().to_owned()).filter(|value| !value.is_empty());
        }
    }
    None
}

/// Whether a bucket or a region can have this name. It becomes a part of a host or a path.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

fn is_endpoint(url: &str) -> bool {
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    let has_host = url.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(|it| !it.is_empty()));
    has_scheme && has_host && !url.contains(['@', '?', '#'])
}
