//! `--write-out=table` and plain aligned columns. Widths count terminal cells, so that CJK text and emoji line up.

use baton_proto::etcdserverpb as pb;
use baton_snapshot::Summary;
use unicode_width::UnicodeWidthStr;

use super::{Column, Health, Reply, put, put_line, unsupported};
use crate::error::Result;
use crate::go;

/// Titles and rows.
type Table = (&'static [&'static str], Vec<Vec<String>>);

pub(super) fn write(out: &mut Vec<u8>, response: &Reply<'_>) -> Result<()> {
    let (titles, rows) = match response {
        Reply::MemberList(response) => members(response),
        Reply::Health(response) => health(response),
        Reply::Status(response) => status_with_level(response),
        Reply::HashKv(response) => hash_kv(response),
        Reply::Snapshot(summary) => snapshot(summary),
        _ => return Err(unsupported("table")),
    };
    draw(out, titles, &rows);
    Ok(())
}

pub(super) fn members(response: &pb::MemberListResponse) -> Table {
    let rows = response.members.iter().map(|member| {
        let started = if member.name.is_empty() {
            "unstarted"
        } else {
            "started"
        };
        vec![
            format!("{:x}", member.id),
            started.to_owned(),
            member.name.clone(),
            member.peer_ur_ls.join(","),
            member.client_ur_ls.join(","),
            match member.is_observer {
                true => "observer".to_owned(),
                false => member.is_learner.to_string(),
            },
        ]
    });
    (
        &[
            "ID",
            "STATUS",
            "NAME",
            "PEER ADDRS",
            "CLIENT ADDRS",
            "IS LEARNER",
        ],
        rows.collect(),
    )
}

fn health(response: &[Health]) -> Table {
    let rows = response.iter().map(|health| {
        vec![
            health.endpoint.clone(),
            health.error.is_none().to_string(),
            go::duration(health.took),
            health.error.clone().unwrap_or_default(),
        ]
    });
    (&["ENDPOINT", "HEALTH", "TOOK", "ERROR"], rows.collect())
}

pub(super) fn status(response: &[(String, pb::StatusResponse)]) -> Table {
    let rows = response.iter().map(|(endpoint, status)| {
        let member = status.header.unwrap_or_default().member_id;
        let downgrade = status.downgrade_info.clone().unwrap_or_default();
        let size = |bytes: i64| go::bytes(u64::try_from(bytes).unwrap_or(0));
        let in_use = status.db_size_in_use.saturating_mul(100) / status.db_size.max(1);
        vec![
            endpoint.clone(),
            format!("{member:x}"),
            status.version.clone(),
            status.storage_version.clone(),
            size(status.db_size),
            size(status.db_size_in_use),
            format!("{}%", 100 - in_use),
            size(status.db_size_quota),
            (status.leader == member).to_string(),
            status.is_learner.to_string(),
            status.raft_term.to_string(),
            status.raft_index.to_string(),
            status.raft_applied_index.to_string(),
            status.errors.join(", "),
            downgrade.target_version.clone(),
            downgrade.enabled.to_string(),
        ]
    });
    (&STATUS[..STATUS.len() - 1], rows.collect())
}

/// etcdctl's columns, followed by Baton's `LEVEL`.
const STATUS: [&str; 17] = [
    "ENDPOINT",
    "ID",
    "VERSION",
    "STORAGE VERSION",
    "DB SIZE",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "QUOTA",
    "IS LEADER",
    "IS LEARNER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "ERRORS",
    "DOWNGRADE TARGET VERSION",
    "DOWNGRADE ENABLED",
    "LEVEL",
];

/// Appends the cluster feature level as the last column, where it does not disturb scripts written for etcdctl.
fn status_with_level(response: &[(String, pb::StatusResponse)]) -> Table {
    let (titles, mut rows) = status(response);
    if response.iter().all(|(_, status)| status.level == 0) {
        return (titles, rows);
    }
    for (row, (_, status)) in rows.iter_mut().zip(response) {
        row.push(status.level.to_string());
    }
    (&STATUS, rows)
}

pub(super) fn hash_kv(response: &[(String, pb::HashKvResponse)]) -> Table {
    let rows = response.iter().map(|(endpoint, hash)| {
        vec![
            endpoint.clone(),
            hash.hash.to_string(),
            hash.hash_revision.to_string(),
        ]
    });
    (&["ENDPOINT", "HASH", "HASH REVISION"], rows.collect())
}

pub(super) fn snapshot(summary: &Summary) -> Table {
    let row = vec![
        format!("{:x}", summary.hash),
        summary.revision.to_string(),
        summary.keys.to_string(),
        go::bytes(summary.bytes),
        summary.storage_version.clone(),
    ];
    (
        &["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"],
        vec![row],
    )
}

/// Returns the display width of each column.
fn widths(titles: &[&str], rows: &[Vec<String>]) -> Vec<usize> {
    let width = |(column, title): (usize, &&str)| {
        let cells = rows.iter().map(|row| row[column].width());
        cells.fold(title.width(), usize::max)
    };
    titles.iter().enumerate().map(width).collect()
}

/// Returns the `format!` width that pads `text` to `cells` terminal cells. `format!` counts characters instead.
fn in_chars(text: &str, cells: usize) -> usize {
    text.chars().count() + cells - text.width()
}

/// Writes aligned columns without borders or trailing spaces.
pub(super) fn columns(out: &mut Vec<u8>, columns: &[Column], rows: &[Vec<String>]) {
    let titles: Vec<&str> = columns.iter().map(|column| column.title()).collect();
    let widths = widths(&titles, rows);
    let titles: Vec<String> = titles.into_iter().map(str::to_owned).collect();
    for row in [&titles].into_iter().chain(rows) {
        let mut line = String::new();
        for ((cell, width), column) in row.iter().zip(&widths).zip(columns) {
            let width = in_chars(cell, *width);
            line.push_str(&match column {
                Column::Text(_) => format!("{cell:<width$}  "),
                Column::Number(_) => format!("{cell:>width$}  "),
            });
        }
        put_line!(out, "{}", line.trim_end());
    }
}

/// Draws a table like etcdctl, with centered titles and right-aligned cells.
pub(super) fn draw(out: &mut Vec<u8>, titles: &[&str], rows: &[Vec<String>]) {
    let widths = widths(titles, rows);
    let rule = |out: &mut Vec<u8>| {
        for width in &widths {
            put!(out, "+{:-<1$}", "", width + 2);
        }
        put_line!(out, "+");
    };
    rule(out);
    for (title, width) in titles.iter().zip(&widths) {
        put!(out, "| {title:^0$} ", in_chars(title, *width));
    }
    put_line!(out, "|");
    rule(out);
    for row in rows {
        for (cell, width) in row.iter().zip(&widths) {
            put!(out, "| {cell:>0$} ", in_chars(cell, *width));
        }
        put_line!(out, "|");
    }
    if !rows.is_empty() {
        rule(out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names of double-width, ASCII and combining characters.
    fn rows() -> [Vec<String>; 3] {
        ["日本語", "abcde", "e\u{301}"].map(|name| vec![name.to_owned(), "1".to_owned()])
    }

    #[test]
    fn columns_align_by_display_width() {
        let mut out = Vec::new();
        columns(
            &mut out,
            &[Column::Text("NAME"), Column::Number("N")],
            &rows(),
        );
        let expected = "NAME    N\n日本語  1\nabcde   1\ne\u{301}       1\n";
        assert_eq!(String::from_utf8_lossy(&out), expected);
    }

    #[test]
    fn tables_align_by_display_width() {
        let mut out = Vec::new();
        draw(&mut out, &["NAME", "N"], &rows());
        let expected = [
            "+--------+---+",
            "|  NAME  | N |",
            "+--------+---+",
            "| 日本語 | 1 |",
            "|  abcde | 1 |",
            "|      e\u{301} | 1 |",
            "+--------+---+",
        ];
        assert_eq!(String::from_utf8_lossy(&out), expected.join("\n") + "\n");
    }
}
