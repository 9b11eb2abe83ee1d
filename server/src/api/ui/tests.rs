//! Tests of the web UI's static file handler.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::*;

async fn get(path: &str, headers: &[(HeaderName, &str)]) -> (StatusCode, HeaderMap, Vec<u8>) {
    let mut request = Request::get(path);
    for (name, value) in headers {
        request = request.header(name, *value);
    }
    let members = || {
        let urls = ["http://10.0.0.1:2379", "unix:///run/etcd", "http://x; y"];
        vec![Member {
            client_ur_ls: urls.map(str::to_owned).into(),
            ..Member::default()
        }]
    };
    let request = request.body(RequestBody::default()).unwrap();
    let (head, body) = respond(&request, &(Box::new(members) as Members)).into_parts();
    let body = body.collect().await.unwrap().to_bytes().to_vec();
    (head.status, head.headers, body)
}

/// Returns the paths of all files below `directory`.
fn files_below(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let (directories, mut files): (BTreeSet<_>, _) = paths.partition(|path| path.is_dir());
    files.extend(directories.iter().flat_map(|path| files_below(path)));
    files
}

#[test]
fn every_ui_file_is_served() {
    let directory = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/api/ui/page"));
    let served = FILES.iter().map(|file| directory.join(file.name)).collect();
    assert_eq!(files_below(directory), served);
}

#[tokio::test]
async fn a_matching_etag_returns_not_modified() {
    let (status, headers, text) = get("/ui/", &[]).await;
    assert_eq!(status, 200);
    assert!(text.starts_with(b"<!doctype html>"));
    let tag = headers[ETAG].to_str().unwrap();
    let (status, _, text) = get("/ui/", &[(IF_NONE_MATCH, tag)]).await;
    assert_eq!((status.as_u16(), text.len()), (304, 0));
}

#[tokio::test]
async fn a_file_is_compressed_if_the_client_accepts_gzip() {
    let (_, _, text) = get("/ui/main.js", &[]).await;
    let (_, headers, compressed) =
        get("/ui/main.js", &[(ACCEPT_ENCODING, "gzip, deflate, br")]).await;
    assert_eq!(headers[CONTENT_ENCODING], "gzip");
    let mut unpacked = Vec::new();
    let mut decoder = flate2::read::GzDecoder::new(&compressed[..]);
    decoder.read_to_end(&mut unpacked).unwrap();
    assert_eq!(unpacked, text);
}

#[tokio::test]
async fn the_content_security_policy_allows_connections_only_to_members() {
    let (_, headers, _) = get("/ui/", &[]).await;
    let policy = headers[CONTENT_SECURITY_POLICY].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'; script-src 'self';"));
    assert!(policy.ends_with("; connect-src 'self' http://10.0.0.1:2379"));
}

#[tokio::test]
async fn other_paths_are_not_found() {
    for (path, status) in [("/ui", 308), ("/uix", 404), ("/ui/mod.rs", 404)] {
        assert_eq!(get(path, &[]).await.0, status, "{path}");
    }
}
