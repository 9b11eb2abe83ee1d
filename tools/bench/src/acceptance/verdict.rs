//! Prints the result table and the verdict of a measurement.

use anyhow::{Result, ensure};

/// A column of the result table: a label and a value for each row.
pub type Column = Vec<(String, String)>;

/// Prints a Markdown table of titled columns, which have the same labels.
pub fn print_table(columns: &[(String, Column)]) {
    let Some((_, first)) = columns.first() else {
        return;
    };
    let label_width = first.iter().map(|(label, _)| label.len()).max();
    let print_row = |label: &str, cell: &dyn Fn(&str, &Column) -> String| {
        print!("| {label:0$} |", label_width.unwrap_or(0));
        for (title, column) in columns {
            let widths = column.iter().map(|(_, value)| value.len());
            let width = widths.fold(title.len(), usize::max);
            print!(" {:>width$} |", cell(title, column));
        }
        println!();
    };
    println!();
    print_row("", &|title, _| title.to_owned());
    print_row("---", &|_, _| "---".to_owned());
    for (row, (label, _)) in first.iter().enumerate() {
        print_row(label, &|_, column| column[row].1.clone());
    }
}

/// Formats one rounded value for each member.
pub fn per_member(values: impl IntoIterator<Item = f64>) -> String {
    let values = values.into_iter().map(|value| format!("{value:.0}"));
    values.collect::<Vec<_>>().join(" / ")
}

/// Prints whether each criterion is met, and fails unless all are.
pub fn judge(criteria: &[(bool, String)]) -> Result<()> {
    println!();
    for (is_met, criterion) in criteria {
        println!("{}  {criterion}", if *is_met { "pass" } else { "FAIL" });
    }
    let failed = criteria.iter().filter(|(is_met, _)| !is_met).count();
    ensure!(
        failed == 0,
        "{failed} of {} criteria failed",
        criteria.len()
    );
    Ok(())
}
