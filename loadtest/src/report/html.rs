//! The report as one self-contained HTML page with plots.

use std::fmt::Write as _;

use super::plot::{Line, Plot};
use super::{Report, Sample, ViewerSample, Viewers};

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:900px;margin:2em auto;\
    padding:0 1em;color:#222;background:#fff}h1{font-size:1.4em}pre{background:#f5f5f5;\
    padding:1em;overflow-x:auto;font-size:13px}svg{max-width:100%;height:auto;margin:.5em 0}\
    .missed{color:#b00020;font-weight:600}.kept{color:#1b7a34;font-weight:600}";

impl Report {
    /// Renders the report as an HTML page.
    ///
    /// # Errors
    /// A plot cannot be drawn.
    pub fn html(&self) -> anyhow::Result<String> {
        let mut page = String::from("<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">");
        let server = escape(&self.run.server);
        write!(page, "<title>Load on {server}</title><style>{STYLE}</style>")?;
        write!(page, "<h1>Load on {server}</h1>")?;
        if self.broken.is_empty() {
            page += "<p class=\"kept\">No stated limit was missed.</p>";
        }
        for broken in &self.broken {
            write!(page, "<p class=\"missed\">Missed: {}</p>", escape(broken))?;
        }
        write!(page, "<pre>{}</pre>", escape(&self.text()))?;
        page += &self.plots()?;
        write!(page, "<p>Command:</p><pre>{}</pre></html>", escape(&self.run.command))?;
        Ok(page)
    }

    fn plots(&self) -> anyhow::Result<String> {
        let latency = [
            self.by_kind(" p50", |viewers| viewers.latency.measured(viewers.latency.p50_ms)),
            self.by_kind(" p99", |viewers| viewers.latency.measured(viewers.latency.p99_ms)),
        ]
        .concat();
        let distribution =
            |viewers: &Viewers| Line::distribution(&viewers.kind, &viewers.distribution);
        let distributions: Vec<_> = self.viewers.iter().map(distribution).collect();
        let part_delays = self.part_delays();
        let mut cores = vec![self.line("this program", |sample| Some(sample.generator_cores))];
        if self.server.is_some() {
            cores.insert(0, self.line("server", |sample| Some(sample.server_cores)));
        }
        let memory = self.line("server", |sample| {
            (sample.server_rss_bytes > 0).then_some(sample.server_rss_bytes as f64 / 1e6)
        });
        let present = self.by_kind("", |viewers| Some(viewers.active as f64));
        let plots = [
            Plot::over_time("Latency", "milliseconds", &latency),
            Plot::distribution(
                "Cumulative distribution of the latency",
                "% of the frames",
                &distributions,
            ),
            Plot::distribution(
                "LL-HLS: time after a part's availability",
                "% of the answers",
                &part_delays,
            ),
            Plot::over_time("CPU", "cores", &cores),
            Plot::over_time("Server's memory", "MB", std::slice::from_ref(&memory)),
            Plot::over_time("Viewers", "connected", &present),
        ];
        plots.iter().map(Plot::svg).collect()
    }

    /// LL-HLS: time from a part's availability to the playlist that lists it, and to the part
    /// itself.
    fn part_delays(&self) -> Vec<Line> {
        let mut lines = Vec::new();
        for Viewers { kind, hls, .. } in &self.viewers {
            let Some(hls) = hls else { continue };
            let line = |name, points| Line::distribution(format!("{kind} {name}"), points);
            lines.push(line("playlist's first byte", &hls.answers_distribution));
            lines.push(line("part's last byte", &hls.parts_distribution));
        }
        lines.retain(|line| !line.points.is_empty());
        lines
    }

    fn line(&self, name: &str, value: impl Fn(&Sample) -> Option<f64>) -> Line {
        let points = self.series.iter().filter_map(|s| Some((s.at_s, value(s)?))).collect();
        Line { name: name.to_owned(), points }
    }

    /// One line per kind of viewer.
    fn by_kind(&self, suffix: &str, value: fn(&ViewerSample) -> Option<f64>) -> Vec<Line> {
        let lines = self.viewers.iter().enumerate().map(|(index, viewers)| {
            let name = format!("{}{suffix}", viewers.kind);
            self.line(&name, |sample| sample.viewers.get(index).and_then(value))
        });
        lines.filter(|line| !line.points.is_empty()).collect()
    }
}

/// An HTML page with a text, followed by the markup in `figures`.
pub(crate) fn page(title: &str, text: &str, figures: &str) -> String {
    let title = escape(title);
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title>\
         <style>{STYLE}</style><h1>{title}</h1><pre>{}</pre>{figures}</html>",
        escape(text)
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::histogram::Percentiles;
    use crate::report::{Server, Viewers};
    use crate::view::hls::findings::Findings;

    #[test]
    fn the_page_is_self_contained_with_text_and_plots() {
        let viewers = Viewers {
            kind: "whep".to_owned(),
            distribution: vec![(0.5, 0.2), (3.0, 0.9), (40.0, 1.0)],
            ..Viewers::default()
        };
        let latency = Percentiles { count: 9, p50_ms: 1.0, p99_ms: 2.0, ..Percentiles::default() };
        let sample = |at: u32| Sample {
            at_s: f64::from(at),
            server_cores: 0.1,
            viewers: vec![ViewerSample { active: 3, latency, ..ViewerSample::default() }],
            ..Sample::default()
        };
        let report = Report {
            viewers: vec![viewers],
            server: Some(Server::default()),
            series: (1..5).map(sample).collect(),
            broken: vec!["latency > <limit>".to_owned()],
            ..Report::default()
        };
        let page = report.html().unwrap();
        assert!(page.contains("latency &gt; &lt;limit&gt;"));
        assert!(page.matches("<svg").count() >= 4, "{page}");
        let elsewhere = page.replace("http://www.w3.org/2000/svg", "");
        assert!(!elsewhere.contains("http"), "{page}");
    }

    #[test]
    fn findings_of_hls_viewers_are_plotted() {
        let mut found = Findings::default();
        let limit = Duration::from_millis(20);
        (1..9).for_each(|ms| found.answer(Duration::from_millis(ms), limit));
        let viewers = Viewers {
            kind: "hls".to_owned(),
            hls: Some(found.summary(limit)),
            ..Viewers::default()
        };
        let page = Report { viewers: vec![viewers], ..Report::default() }.html().unwrap();
        assert!(page.contains("hls playlist&apos;s first byte"), "{page}");
        assert!(!page.contains("part&apos;s last byte"), "nothing is known of parts");
    }

    #[test]
    fn an_empty_report_renders_as_a_page() {
        assert!(Report::default().html().unwrap().contains("</html>"));
    }
}
