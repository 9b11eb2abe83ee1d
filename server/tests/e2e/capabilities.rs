//! The GetCapabilities RPC.

use batond_base::feature_level::LEVEL;
use serde_json::{Value, json};

use crate::baton;
use crate::support::Fixture;
use crate::support::http::post;

#[tokio::test]
async fn a_member_reports_its_features_and_limits_even_without_quorum() {
    let program = baton()
        .flag("--heartbeat-interval=150")
        .flag("--max-request-bytes=2000000");
    let mut fixture = Fixture::with(&program, 3).await;
    // The read makes this member apply the versions that the others have published.
    fixture.client().revision().await.expect("a revision");
    for member in &mut fixture.cluster.members[1..] {
        member.kill();
    }
    let page = post(&fixture.cluster.members[0], "/v1/capabilities", "", "").await;
    let found: Value = serde_json::from_str(&page.body).expect("JSON");
    assert_eq!(found["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(found["feature_level"], LEVEL);
    assert_eq!(found["min_ttl_ms"], 450);
    assert_eq!(found["max_request_bytes"], "2000000");
    let has = |list: &str, item| found[list].as_array().expect(list).contains(&json!(item));
    for feature in ["error-reasons", "sessions", "strict-resumption"] {
        assert!(has("features", feature), "{found}");
    }
    assert!(has("paths", "/v1/session/open") && !has("paths", "/v3/kv/put"));
}
