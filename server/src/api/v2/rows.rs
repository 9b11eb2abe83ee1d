//! Parser for the test cases in `rows.txt`, shared by the unit and end-to-end tests.

/// One test case.
pub struct Row {
    /// Number of times that the first request is sent.
    pub times: usize,
    pub sent: Sent,
    /// Requests sent while the first request is waiting.
    pub then: Vec<Sent>,
    /// Seconds to wait before the first request.
    pub pause: u64,
    /// Expected status, index and body, if specified.
    #[allow(
        dead_code,
        reason = "the other tests get the expected response from etcd"
    )]
    pub expected: Option<[&'static str; 3]>,
}

/// A request.
pub struct Sent {
    pub method: &'static str,
    /// Path and query.
    pub target: String,
    pub body: &'static str,
    pub is_form: bool,
}

impl Sent {
    fn read(text: &'static str) -> Self {
        let (text, body) = match text.split_once(" ‹") {
            Some((text, body)) => (text, body),
            None => (text, "›"),
        };
        let (body, kind) = body
            .split_once('›')
            .expect("a body must have a closing delimiter");
        let (method, target) = text
            .split_once(' ')
            .expect("a request must have a method and a path");
        let target = match target.starts_with('/') {
            true => target.to_owned(),
            false => format!("/v2/keys/{target}"),
        };
        Self {
            method,
            target,
            body,
            is_form: !body.is_empty() && kind.is_empty(),
        }
    }
}

/// Returns all test cases in file order.
pub fn rows() -> Vec<Row> {
    let lines = include_str!("rows.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut pause = 0;
    let rows = lines.filter_map(|line| {
        if let Some(seconds) = line.strip_prefix("wait ") {
            pause = seconds.parse().expect("seconds");
            return None;
        }
        let mut parts = line.split(" | ");
        let mut text = parts.next()?;
        let mut times = 1;
        if let Some(repeated) = text.strip_prefix("repeat ") {
            let (number, repeated) = repeated.split_once(' ').expect("a number");
            times = number.parse().expect("a number");
            text = repeated;
        }
        let (sent, then) = text.split_once(" then ").unwrap_or((text, ""));
        let then = then.split(", ").filter(|sent| !sent.is_empty());
        let response: Vec<_> = parts.collect();
        Some(Row {
            times,
            sent: Sent::read(sent),
            then: then.map(Sent::read).collect(),
            pause: std::mem::take(&mut pause),
            expected: response.try_into().ok(),
        })
    });
    rows.collect()
}
