//! The manual's `curl` example, and the lock examples that users pasted from earlier manuals, run against a competing client.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use baton_proto::v1::HoldRequest;
use baton_proto::v1::hold_response::Event;
use baton_test_cluster::programs::tool;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;
use tonic::Code;

use crate::support::hold::{Call, lock};
use crate::support::{Fixture, TIMEOUT, queued_leases};

const HOLD_PAGE: &str = "docs/recipes/hold.md";
const PASTED_EXAMPLES: &str = "tools/manual/pasted/lock-examples.md";
const PASTED_FUNCTIONS: &str = "tools/manual/pasted/functions-c6dd0214.md";

struct Language {
    /// The tag of its code blocks.
    tag: &'static str,
    extension: &'static str,
    /// The interpreter, then other programs that the examples run.
    tools: &'static [&'static str],
    /// A statement that prints `inside` and waits for standard input to close.
    pause: &'static str,
}

const SHELL: Language = Language {
    tag: "sh",
    extension: "sh",
    tools: &["bash", "curl", "jq"],
    pause: "echo inside; cat > /dev/null",
};
const PYTHON: Language = Language {
    tag: "python",
    extension: "py",
    tools: &["python3"],
    pause: r#"print("inside", flush=True); __import__("sys").stdin.read()"#,
};
const JAVASCRIPT: Language = Language {
    tag: "js",
    extension: "mjs",
    tools: &["node"],
    pause: r#"console.log("inside"); await new Promise(done => process.stdin.readableEnded ? done() : process.stdin.on("end", done).resume())"#,
};

const GO: Language = Language {
    tag: "go",
    extension: "go",
    tools: &["go"],
    pause: r#"_ = step; fmt.Println("inside"); fmt.Scanln()"#,
};

/// Returns the command that runs the example in `directory`. Go is compiled first, which may take longer than a test waits.
async fn command_for(language: &Language, directory: &Path) -> Command {
    let mut command = Command::new(language.tools[0]);
    if language.tag != GO.tag {
        command.arg(format!("example.{}", language.extension));
        return command;
    }
    command.args(["build", "-o", "example", "example.go", "hold.go"]);
    let built = command.env("CGO_ENABLED", "0").current_dir(directory);
    assert!(built.status().await.expect("go starts").success());
    Command::new(directory.join("example"))
}

/// Returns the first code block of a page that is in this language and contains `text`.
fn block(page: &str, language: &Language, text: &str) -> String {
    let path = format!("{}/../../../{page}", env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(path).expect("the page exists");
    let opening = format!("```{}\n", language.tag);
    let blocks = page.split(&opening).skip(1);
    let mut blocks = blocks.filter_map(|rest| rest.split("```").next());
    let found = blocks.find(|block| block.contains(text));
    found.expect("the page has the example").to_owned()
}

/// Runs an example with a pause in place of the first line that contains `critical`. During the pause a competing client must not
/// acquire the lock `name`, and after the program has ended the lock must be free.
async fn excludes_a_competitor(page: &str, language: &Language, critical: &str, name: &str) {
    for name in language.tools {
        tool(name);
    }
    let example = block(page, language, critical);
    let replaced = example.lines().find(|line| line.contains(critical));
    let example = example.replacen(replaced.expect("a line").trim(), language.pause, 1);
    // The program itself, or the `hold` function that it imports.
    let calls_hold = match example.contains("/v1/hold") {
        true => example.clone(),
        false => block(PASTED_FUNCTIONS, language, "/v1/hold"),
    };
    assert!(calls_hold.contains("keep_on_disconnect"));

    let fixture = Fixture::of(1).await;
    let (client, directory) = (fixture.client(), fixture.cluster.directory());
    let address = fixture.cluster.members[0].address();
    for (stem, text) in [("hold", calls_hold), ("example", example)] {
        let file = directory.join(stem).with_extension(language.extension);
        fs::write(file, text.replace("127.0.0.1:2379", &address)).expect("write");
    }
    let mut program = command_for(language, directory)
        .await
        .current_dir(directory)
        .env("no_proxy", "127.0.0.1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the interpreter starts");
    let mut output = BufReader::new(program.stdout.take().expect("a pipe")).lines();
    let first = timeout(TIMEOUT, output.next_line()).await;
    let first = first.expect("output in time").expect("text");
    assert_eq!(first.as_deref(), Some("inside"));

    let competing = HoldRequest {
        wait_ms: Some(500),
        ..lock(name)
    };
    let mut competitor = Call::of(client, competing).await;
    let error = loop {
        match competitor.next().await {
            Ok(Some(response)) => assert!(!matches!(response.event, Some(Event::Held(_)))),
            ended => break ended.expect_err("the wait times out"),
        }
    };
    assert_eq!(error.code(), Code::Aborted);

    let holder = queued_leases(client, name).await[0];
    drop(program.stdin.take());
    let status = timeout(TIMEOUT, program.wait()).await;
    assert!(status.expect("an end in time").expect("a status").success());
    assert!(!queued_leases(client, name).await.contains(&holder));
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_shell_example_of_the_hold_page_excludes_a_competitor() {
    excludes_a_competitor(HOLD_PAGE, &SHELL, "the lock is held", "deploy").await;
}

#[tokio::test]
#[ignore = "needs python3"]
async fn the_pasted_python_request_excludes_a_competitor() {
    excludes_a_competitor(PASTED_EXAMPLES, &PYTHON, "the lock is held", "deploy").await;
}

#[tokio::test]
#[ignore = "needs node"]
async fn the_pasted_javascript_request_excludes_a_competitor() {
    excludes_a_competitor(PASTED_EXAMPLES, &JAVASCRIPT, "the lock is held", "deploy").await;
}

#[tokio::test]
#[ignore = "needs python3"]
async fn the_pasted_python_function_excludes_a_competitor() {
    excludes_a_competitor(PASTED_EXAMPLES, &PYTHON, "with token", "locks/orders/42").await;
}

#[tokio::test]
#[ignore = "needs node"]
async fn the_pasted_javascript_function_excludes_a_competitor() {
    excludes_a_competitor(
        PASTED_EXAMPLES,
        &JAVASCRIPT,
        "with token",
        "locks/orders/42",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs go"]
async fn the_pasted_go_function_excludes_a_competitor() {
    excludes_a_competitor(PASTED_EXAMPLES, &GO, "with token", "locks/orders/42").await;
}
