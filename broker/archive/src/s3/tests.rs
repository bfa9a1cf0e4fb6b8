//! What some services do, and the real one of `tests/chaos/archive` does not.

use super::*;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

async fn listen() -> (TcpListener, S3) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = S3Bucket {
        endpoint: format!("http://{}", listener.local_addr().unwrap()),
        bucket: "backup".into(),
        region: "here".into(),
        access_key: "key".into(),
        secret_key: "secret".into(),
        is_virtual_hosted: false,
        trust_path: String::new(),
    };
    (listener, S3::open(&bucket).unwrap())
}

/// Returns the head of the next request, and its connection.
async fn request(listener: &TcpListener) -> (String, TcpStream) {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let length = value(&head, "content-length: ").map_or(0, |length| length.parse().unwrap());
    stream.read_exact(&mut vec![0; length]).await.unwrap();
    (head, stream.into_inner())
}

fn value<'a>(head: &'a str, key: &str) -> Option<&'a str> {
    head.split_once(key)?.1.split(['&', ' ', '\r']).next()
}

fn answer_head(status: u16, length: usize) -> String {
    let about = "etag: \"1\"\r\nlast-modified: Fri, 01 Jan 2027 00:00:00 GMT";
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{about}\r\ncontent-length: {length}\r\n\r\n")
}

/// Also returns the heads of all requests.
async fn service(answer: impl Fn(&str) -> (u16, String) + Send + 'static) -> (S3, Arc<Mutex<Vec<String>>>) {
    let (listener, s3) = listen().await;
    let heads = Arc::new(Mutex::new(Vec::new()));
    let noted = heads.clone();
    tokio::spawn(async move {
        loop {
            let (head, mut stream) = request(&listener).await;
            let (status, body) = answer(&head);
            noted.lock().unwrap().push(head);
            stream.write_all((answer_head(status, body.len()) + &body).as_bytes()).await.unwrap();
        }
    });
    (s3, heads)
}

/// A page of the objects `log/0001` to `log/2500`, without a continuation token.
fn page(after: usize, most: usize) -> (u16, String) {
    let about = "<Size>1</Size><LastModified>2027-01-01T00:00:00Z</LastModified>";
    let objects = (after + 1..=2500).take(most).map(|n| format!("<Contents><Key>log/{n:04}</Key>{about}</Contents>"));
    (200, format!("<ListBucketResult>{}</ListBucketResult>", objects.collect::<String>()))
}

fn asked_page(head: &str) -> (u16, String) {
    let number = |key| value(head, key).map(|number| number.parse().unwrap());
    page(number("start-after=log%2F").unwrap_or(0), number("max-keys=").unwrap_or(PAGE))
}

fn refusal(status: u16, code: &str, message: &str) -> (u16, String) {
    (status, format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

#[tokio::test]
async fn a_listing_that_is_cut_without_a_token_goes_on_or_fails() {
    let (s3, _) = service(asked_page).await;
    let expected: Vec<_> = (8..=2500).map(|n| format!("{n:04}")).collect();
    assert!(s3.list("log", "0007", usize::MAX).await.unwrap() == expected);
    let (s3, _) = service(|_| page(0, PAGE)).await;
    let error = s3.list("log", "", usize::MAX).await.unwrap_err().to_string();
    assert!(error.contains("lists only the first 1000 objects"), "{error}");
}

#[tokio::test]
async fn a_look_at_the_first_names_fetches_no_others() {
    let (s3, heads) = service(asked_page).await;
    assert_eq!(s3.list("log", "", 2).await.unwrap(), ["0001", "0002"]);
    let heads = heads.lock().unwrap();
    assert_eq!(heads.iter().map(|head| value(head, "max-keys=")).collect::<Vec<_>>(), [Some("2")]);
}

#[tokio::test]
async fn only_a_bucket_with_object_lock_gets_checksums() {
    let has_checksum = |head: &str| head.contains("x-amz-checksum-sha256: ");
    let demand = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock";
    for (has_lock, expected) in [(true, &[false, true, true][..]), (false, &[false, false])] {
        let (s3, heads) = service(move |head| match has_lock && !has_checksum(head) {
            true => refusal(400, "InvalidRequest", demand),
            false => (200, String::new()),
        })
        .await;
        for name in ["first", "second"] {
            s3.put(name, "content".into()).await.unwrap();
        }
        assert_eq!(heads.lock().unwrap().iter().map(|head| has_checksum(head)).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn each_refusal_names_its_own_cure() {
    for (code, cure) in [
        ("PathStyleDomainForbidden", "`objectStoreVirtualHosted=true`"),
        ("SecondLevelDomainForbidden", "`objectStoreVirtualHosted=true`"),
        ("InvalidObjectState", "cold storage"),
        ("SignatureDoesNotMatch", "`objectStoreSecretKey`"),
    ] {
        let (s3, _) = service(move |_| refusal(403, code, "")).await;
        for error in [s3.get("name").await.unwrap_err(), s3.list("log", "", 1).await.unwrap_err()] {
            assert!(error.to_string().contains(cure) && error.to_string().contains(code), "{error}");
        }
    }
}

/// Lets the client take what has arrived, and then moves the clock.
async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_millis(5)).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_download_may_take_any_time_but_not_stand_still() {
    let (listener, s3) = listen().await;
    let serving = async {
        let (_, mut silent) = request(&listener).await;
        silent.write_all(answer_head(200, 60).as_bytes()).await.unwrap();
        pass(61).await;
        let (_, mut slow) = request(&listener).await;
        slow.write_all(answer_head(200, 60).as_bytes()).await.unwrap();
        for _ in 0..60 {
            pass(10).await;
            slow.write_all(b"x").await.expect("the client waits");
        }
    };
    let both =
        tokio::time::timeout(Duration::from_secs(61 + 600 + 60), async { tokio::join!(s3.get("name"), serving) });
    assert_eq!(both.await.unwrap().0.unwrap(), [b'x'; 60][..]);
}
