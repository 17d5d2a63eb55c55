//! Formats the results of a load, as text and as JSON. Also formats numbers and tables for people.

use std::time::Duration;

use comfy_table::{CellAlignment, Table, presets};
use serde_json::{Value, json};

use crate::options::Load;
use crate::results::LoadResults;

/// Share of a core above which the generator may be the bottleneck, instead of the servers.
const BUSY_GENERATOR: f64 = 0.9;

/// Returns the results of a load as JSON. Names, units and meanings must never change. Shares are
/// of one core, except for `stolen`, which is of the whole machine. `cluster` describes the cluster
/// if it was created for this load.
pub fn json(load: &Load, results: &LoadResults, cluster: Option<&str>) -> Value {
    let usage = results.usage;
    // Unless the servers' processes are known, their work cannot be told from foreign work.
    let known = usage.filter(|usage| usage.servers.is_some());
    let servers = usage.and_then(|usage| usage.servers).map(|servers| {
        json!({
            "cpu": servers.cpu.as_secs_f64() / results.time.as_secs_f64().max(1e-9),
            "cpu_us_per_operation": results.cpu_per_operation().map(in_micros),
            "memory_bytes": servers.memory,
        })
    });
    json!({
        "cluster": cluster,
        "operation": load.operation.name(),
        "addresses": load.addresses,
        "clients": load.clients,
        "pipeline": load.pipeline,
        "size": load.size,
        "keys": load.keys,
        "rate": load.rate,
        "warm_up_seconds": load.warm_up().as_secs_f64(),
        "seconds": results.time.as_secs_f64(),
        "operations": results.operations,
        "operations_per_second": results.rate(),
        "latency_us": {
            "p50": results.latency_quantile(0.5),
            "p99": results.latency_quantile(0.99),
            "p999": results.latency_quantile(0.999),
            "max": results.latency_quantile(1.0),
        },
        "errors": results.errors,
        "first_error": results.first_error,
        "nothing": results.nothing,
        "unanswered": results.unanswered,
        "lost": results.lost,
        "generator_cpu": usage.map(|usage| usage.generator),
        "servers": servers,
        "foreign": known.map(|usage| usage.foreign),
        "stolen": usage.map(|usage| usage.stolen),
        "noisy": known.map(|usage| usage.is_noisy()),
    })
}

/// Returns the results of a load as text. `cluster` is as for [`json()`].
pub fn text(load: &Load, results: &LoadResults, cluster: Option<&str>) -> String {
    let mut lines = vec![headline(load, results)];
    lines.extend(cluster.map(str::to_owned));
    let mut line = |name: &str, text: String| lines.push(format!("{name:<11} {text}"));
    let rate = format_rounded(results.rate());
    line("operations", format!("{rate}/s ({} in all)", results.operations));
    let [p50, p99, p999, max] =
        [0.5, 0.99, 0.999, 1.0].map(|share| format_micros(results.latency_quantile(share)));
    line("latency", format!("p50 {p50} · p99 {p99} · p99.9 {p999} · max {max}"));
    line("errors", errors(results));
    if results.nothing > 0 {
        line("not found", format!("{} keys did not exist", results.nothing));
    }
    if results.unanswered > 0 {
        line("unanswered", format!("{} requests", results.unanswered));
    }
    for (reason, count) in &results.lost {
        line("lost", format!("{count} of {} connections: {reason}", load.clients));
    }
    let Some(usage) = results.usage else { return lines.join("\n") };
    let busy = if usage.generator > BUSY_GENERATOR { "; it may be the bottleneck" } else { "" };
    line("generator", format!("{} of a core{busy}", percent(usage.generator)));
    let stolen = percent(usage.stolen);
    if let Some(servers) = usage.servers {
        let each = results.cpu_per_operation().map(in_micros);
        let each = each.map_or(String::new(), |cpu| format!("{cpu:.1} µs of CPU per operation · "));
        let share = percent(servers.cpu.as_secs_f64() / results.time.as_secs_f64().max(1e-9));
        let memory = bytes(servers.memory as f64);
        line("servers", format!("{each}{share} of a core · {memory} resident"));
        let noisy = if usage.is_noisy() { "; too noisy to be reliable" } else { "" };
        let foreign = percent(usage.foreign);
        line("machine", format!("other work {foreign} of a core · stolen {stolen}{noisy}"));
    } else {
        let hint = "(use --pid to separate the servers' CPU time from that of other processes)";
        line("machine", format!("stolen {stolen} {hint}"));
    }
    lines.join("\n")
}

fn headline(load: &Load, results: &LoadResults) -> String {
    let Load { operation, size, keys, clients, pipeline, .. } = load;
    let value =
        if operation.has_value() { format!(", values of {size} bytes") } else { String::new() };
    let rate = load.rate.map_or(String::new(), |rate| format!(", target rate {rate}/s"));
    let (seconds, warm_up) = (results.time.as_secs_f64(), load.warm_up().as_secs_f64());
    let addresses: Vec<String> = load.addresses.iter().map(ToString::to_string).collect();
    format!(
        "{}{value}, {keys} keys, {clients} clients × {pipeline} in flight{rate}, {seconds:.1} s after \
         {warm_up:.1} s of warm-up, {}",
        operation.name(),
        addresses.join(" ")
    )
}

fn errors(results: &LoadResults) -> String {
    let Some(first) = &results.first_error else { return "none".to_owned() };
    let words = results.errors.iter().map(|(word, count)| format!("{word} {count}"));
    format!("{}; the first: {first}", words.collect::<Vec<_>>().join(" · "))
}

/// Returns the lines of a table. The first `names` columns are aligned to the left. The others
/// contain numbers and are aligned to the right.
pub fn table(
    header: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
    names: usize,
) -> Vec<String> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header);
    table.add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
        if column.index >= names {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

/// Converts a duration to microseconds.
pub fn in_micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}

/// Formats microseconds with a suitable unit, such as `1.23 ms`.
pub fn format_micros(micros: f64) -> String {
    match micros {
        ..1e3 => format_rounded(micros) + " µs",
        1e3..1e6 => format_rounded(micros / 1e3) + " ms",
        _ => format_rounded(micros / 1e6) + " s",
    }
}

/// Formats a number of bytes with a suitable unit, such as `3.34 MiB`.
pub fn bytes(bytes: f64) -> String {
    let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let fitting = units.into_iter().find(|(_, shift)| bytes >= f64::from(1 << shift));
    let (unit, shift) = fitting.unwrap_or(("B", 0));
    format!("{} {unit}", format_rounded(bytes / f64::from(1 << shift)))
}

/// Formats a number with three digits, or as a whole number if it has more.
pub fn format_rounded(number: f64) -> String {
    match number {
        ..10.0 => format!("{number:.2}"),
        10.0..100.0 => format!("{number:.1}"),
        _ => format_thousands(number),
    }
}

/// Formats a number as a whole one, with commas between thousands.
pub fn format_thousands(number: f64) -> String {
    let mut text = format!("{number:.0}");
    let mut at = text.len();
    while at > 3 {
        at -= 3;
        text.insert(at, ',');
    }
    text
}

/// Formats a share in percent.
pub fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits() {
        for (micros, text) in [
            (0.0, "0.00 µs"),
            (61.04, "61.0 µs"),
            (999.4, "999 µs"),
            (1_234.0, "1.23 ms"),
            (212_345.0, "212 ms"),
            (2_500_000.0, "2.50 s"),
        ] {
            assert_eq!(format_micros(micros), text);
        }
        for (number, text) in [(0.0, "0.00 B"), (1_023.0, "1,023 B"), (3.5e6, "3.34 MiB")] {
            assert_eq!(bytes(number), text);
        }
        assert_eq!(
            [format_rounded(43_210.4), format_rounded(1_234_567.0)],
            ["43,210", "1,234,567"]
        );
        assert_eq!(percent(0.156), "16 %");
    }
}
