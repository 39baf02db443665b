use super::test_server::{Reaction, server};
use super::*;
use tokio::net::TcpListener;

const SOON: Duration = Duration::from_secs(10);

fn refused(code: i64) -> CallError {
    let message = "etcdserver: no".to_string();
    CallError::Refused { code, message }
}

/// Checks the outcomes of a failed read and a failed write. `expect` contains two letters: the first for the read and
/// the second for the write. `F` means `fail`, and `I` means `info`.
fn check(error: CallError, expect: &str) {
    let letter = |effect| match outcome_from_error(&error, effect) {
        Outcome::Fail(_) => 'F',
        Outcome::Info(_) => 'I',
        Outcome::Ok(_) => panic!("an error has the outcome ok"),
    };
    let found: String = [letter(AccessMode::Read), letter(AccessMode::Write)].iter().collect();
    assert_eq!(found, expect, "{error:?}");
}

#[test]
fn an_operation_fails_only_if_it_definitely_did_not_happen() {
    check(CallError::NotSent("refused".into()), "FF");
    check(CallError::Lost("no answer".into()), "II");
    for (code, expect) in [
        (1, "FI"),  // cancelled
        (2, "FI"),  // unknown
        (3, "FF"),  // invalid argument
        (4, "FI"),  // deadline exceeded
        (5, "FF"),  // not found: no such lease
        (6, "FI"),  // already exists
        (7, "FF"),  // permission denied
        (8, "FI"),  // resource exhausted: no space, too many requests
        (9, "FF"),  // failed precondition
        (10, "FI"), // aborted
        (11, "FF"), // out of range: compacted
        (12, "FF"), // unimplemented
        (13, "FI"), // internal
        (14, "FI"), // unavailable: request timed out, leader changed, no leader
        (15, "FI"), // data loss
        (16, "FF"), // unauthenticated
    ] {
        check(refused(code), expect);
    }
}

#[test]
fn errors_of_etcd_3_6_are_recognized() {
    let reply = json!({"code": 5, "message": "etcdserver: requested lease not found"});
    assert!(error_in(&reply).is_some_and(|error| error.is_lease_gone()));
    let in_stream = json!({"error": {"code": 4, "message": "context deadline exceeded"}});
    assert!(matches!(error_in(&in_stream), Some(CallError::Refused { code: 4, .. })));
}

#[test]
fn a_missing_lease_is_detected_by_code_or_message() {
    // The lock API of etcd 3.4 reports a missing lease with the code 2 (unknown error).
    let of_the_lock_api = json!({"error": "etcdserver: requested lease not found", "code": 2});
    let error = error_in(&of_the_lock_api).unwrap();
    assert!(error.is_lease_gone() && refused(5).is_lease_gone());
    check(error, "FF");
    // Newer versions of etcd return this message when the session of a lock has expired. After this error, a repeated
    // request may succeed.
    let expired = json!({"error": "mutex: session is expired", "code": 2});
    let error = error_in(&expired).unwrap();
    assert!(!error.is_lease_gone() && !refused(14).is_lease_gone());
    check(error, "FI");
    assert!(!CallError::Lost("requested lease not found".into()).is_lease_gone());
}

#[tokio::test]
async fn a_waiting_request_is_lost_only_when_its_server_is_found_dead() {
    let client = EtcdClient::new(vec![server(Reaction::Wait).await, unreachable().await]).unwrap();
    let body = json!({});
    let call = client.call_without_timeout("/v3/x", &body);
    let mut call = std::pin::pin!(call);
    let early = timeout(ENDPOINT_CHECK * 3, &mut call).await;
    assert!(early.is_err(), "{early:?}");
    // This call simulates a lease keepalive without a reply.
    client.switch_from_endpoint(0);
    let lost = timeout(SOON, call).await.unwrap().unwrap_err();
    assert!(matches!(lost, CallError::Lost(_)), "{lost:?}");
    // The first endpoint refuses the connection, so the client sends the request to the second endpoint.
    let client = EtcdClient::new(vec![unreachable().await, server(Reaction::Wait).await]).unwrap();
    assert!(
        timeout(ENDPOINT_CHECK * 3, client.call_without_timeout("/v3/x", &json!({})))
            .await
            .is_err()
    );
    let client = EtcdClient::new(vec![server(Reaction::Close).await, unreachable().await]).unwrap();
    let lost = client.call_without_timeout("/v3/x", &json!({})).await.unwrap_err();
    assert!(matches!(lost, CallError::Lost(_)), "{lost:?}");
    assert_eq!(client.endpoint_index(), 1);
}

#[test]
fn both_forms_of_an_error_are_parsed() {
    let plain = json!({"error": "etcdserver: no", "message": "etcdserver: no", "code": 5});
    assert_eq!(error_in(&plain), Some(refused(5)));
    let streamed = json!({"error": {"grpc_code": 14, "http_code": 503, "message": "etcdserver: no"}});
    assert_eq!(error_in(&streamed), Some(refused(14)));
    assert_eq!(error_in(&json!({"result": {}})), None);
}

#[test]
fn numbers_and_bytes_are_parsed() {
    let value = json!({"a": "4111120131614286853", "b": 7, "c": "x"});
    let found = ["a", "b", "c", "absent"].map(|name| parse_u64(&value[name]));
    assert_eq!(found, [Some(4_111_120_131_614_286_853), Some(7), None, Some(0)]);
    assert_eq!(decode_base64(&json!(encode_base64("a/b"))), Some("a/b".to_string()));
    assert_eq!(decode_base64(&Value::Null), Some(String::new()));
    assert_eq!(decode_base64(&json!("%")), None);
}

/// Returns a URL at which no server listens.
async fn unreachable() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

#[tokio::test]
async fn a_request_that_was_not_sent_goes_to_the_next_endpoint_at_once() {
    let client = EtcdClient::new(vec![
        unreachable().await,
        server(Reaction::Reply("{\"ID\":\"7\"}")).await,
    ])
    .unwrap();
    let answer = client.call("/v3/x", &json!({}), SOON).await.unwrap();
    assert_eq!(parse_u64(&answer["ID"]), Some(7));
    assert_eq!(client.current.get(), 1);
    let client = EtcdClient::new(vec![unreachable().await, unreachable().await]).unwrap();
    let error = client.call("/v3/x", &json!({}), SOON).await.unwrap_err();
    assert!(matches!(error, CallError::NotSent(_)), "{error:?}");
}

#[tokio::test]
async fn a_request_that_was_sent_is_not_repeated() {
    for (reaction, within) in [(Reaction::Wait, Duration::from_millis(200)), (Reaction::Close, SOON)] {
        let client = EtcdClient::new(vec![server(reaction).await, server(Reaction::Reply("{}")).await]).unwrap();
        let error = client.call("/v3/x", &json!({}), within).await.unwrap_err();
        assert!(matches!(error, CallError::Lost(_)), "{error:?}");
        // The first request has failed, so the second request uses the next endpoint.
        client.call("/v3/x", &json!({}), SOON).await.unwrap();
    }
}

#[tokio::test]
async fn an_invalid_reply_is_a_lost_request() {
    let client = EtcdClient::new(vec![server(Reaction::Reply("<html>")).await]).unwrap();
    let error = client.call("/v3/x", &json!({}), SOON).await.unwrap_err();
    assert!(matches!(error, CallError::Lost(_)), "{error:?}");
}
