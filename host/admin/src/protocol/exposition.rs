//! The text format that Prometheus reads.

use std::fmt::Display;

/// A page of metrics. Samples belong to the metric that was begun last.
#[derive(Default)]
pub struct Page {
    /// The page so far.
    pub text: String,
    name: &'static str,
}

impl Page {
    /// Begins a metric of any kind.
    pub fn begin(&mut self, kind: &str, name: &'static str, help: &str) -> &mut Page {
        self.text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        self.name = name;
        self
    }

    /// Begins a gauge.
    pub fn gauge(&mut self, name: &'static str, help: &str) -> &mut Page {
        self.begin("gauge", name, help)
    }

    /// Begins a counter.
    pub fn counter(&mut self, name: &'static str, help: &str) -> &mut Page {
        self.begin("counter", name, help)
    }

    /// Adds the only sample.
    pub fn is(&mut self, value: impl Display) {
        self.sample("", &[], value);
    }

    /// Adds a sample for each value of a label.
    pub fn by<L: AsRef<str>, V: Display>(
        &mut self,
        label: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) {
        for (text, value) in samples {
            self.sample("", &[(label, text.as_ref())], value);
        }
    }

    /// Adds a sample, with a suffix to the metric's name.
    pub fn sample(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let label = |(name, text): &(&str, &str)| {
            let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            format!("{name}=\"{text}\"")
        };
        let labels = labels.iter().map(label).collect::<Vec<_>>().join(",");
        let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
        self.text += &format!("{}{suffix}{labels} {value}\n", self.name);
    }
}

/// Converts microseconds.
pub fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_break_out_of_its_label() {
        let mut page = Page::default();
        page.gauge("up", "Up.").by("node", [("a\"} 1\nb\\", 0)]);
        assert_eq!(page.text.lines().last(), Some(r#"up{node="a\"} 1\nb\\"} 0"#));
    }
}
