//! Converts the node's own Prometheus text to OTLP, so that both have the same metrics.

use super::otlp::{CUMULATIVE, Histogram, HistogramPoint, Metric, NumberPoint, Numbers, attribute};

/// `start` and `time` are in nanoseconds since 1970.
pub(super) fn metrics(text: &str, start: u64, time: u64) -> Vec<Metric> {
    let (mut metrics, mut description) = (Vec::<Metric>::new(), "");
    for line in text.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            description = help.split_once(' ').map_or("", |(_, text)| text);
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
        {
            metrics.push(Metric {
                name: name.to_owned(),
                description: std::mem::take(&mut description).to_owned(),
                gauge: (kind == "gauge").then(Numbers::default),
                sum: (kind == "counter").then(|| Numbers {
                    points: Vec::new(),
                    temporality: CUMULATIVE,
                    is_monotonic: true,
                }),
                histogram: (kind == "histogram")
                    .then(|| Histogram { points: Vec::new(), temporality: CUMULATIVE }),
            });
        } else if let Some(metric) = metrics.last_mut() {
            add_sample(metric, line, start, time);
        }
    }
    let has_points = |numbers: &Option<Numbers>| {
        numbers.as_ref().is_some_and(|numbers| !numbers.points.is_empty())
    };
    metrics.retain(|metric| {
        has_points(&metric.gauge) || has_points(&metric.sum) || metric.histogram.is_some()
    });
    metrics
}

fn add_sample(metric: &mut Metric, line: &str, start: u64, time: u64) -> Option<()> {
    let (series, value) = line.rsplit_once(' ')?;
    let (value, (name, labels)) =
        (value.parse::<f64>().ok()?, series.split_once('{').unwrap_or((series, "")));
    // The node's label values have no quotes.
    let labels =
        labels.trim_end_matches("\"}").split("\",").filter_map(|label| label.split_once("=\""));
    let (bound, labels): (Vec<_>, Vec<_>) = labels.partition(|(key, _)| *key == "le");
    let attributes = labels.into_iter().map(|(key, value)| attribute(key, value)).collect();
    if let Some(numbers) = metric.gauge.as_mut().or(metric.sum.as_mut()) {
        numbers.points.push(NumberPoint { start, time, value: Some(value), attributes });
        return Some(());
    }
    let points = &mut metric.histogram.as_mut()?.points;
    if points.last().is_none_or(|last| last.attributes != attributes) {
        points.push(HistogramPoint { start, time, attributes, ..HistogramPoint::default() });
    }
    let point = points.last_mut()?;
    if let Some((_, bound)) = bound.first() {
        // Prometheus counts each bucket with all below it.
        point.bucket_counts.push((value as u64).saturating_sub(point.count));
        point.count = value as u64;
        point.bounds.extend(bound.parse::<f64>().ok().filter(|bound| bound.is_finite()));
    } else if name.ends_with("_sum") {
        point.sum = Some(value);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_histograms_buckets_are_counted_singly_for_each_series() {
        let series = |kind| {
            format!(
                "h_bucket{{k=\"{kind}\",le=\"0.5\"}} 2\nh_bucket{{k=\"{kind}\",le=\"+Inf\"}} 5\nh_sum{{k=\"{kind}\"}} 9\nh_count{{k=\"{kind}\"}} 5\n"
            )
        };
        let metrics = metrics(
            &format!("# TYPE stale gauge\n# TYPE h histogram\n{}{}\n", series("a"), series("b")),
            1,
            2,
        );
        let [Metric { histogram: Some(Histogram { points, .. }), .. }] = &metrics[..] else {
            panic!("{metrics:?}")
        };
        assert_eq!((points.len(), &points[1].attributes), (2, &vec![attribute("k", "b")]));
        let HistogramPoint { count, sum, bucket_counts, bounds, .. } = &points[1];
        assert_eq!(
            (*count, *sum, &bucket_counts[..], &bounds[..]),
            (5, Some(9.0), &[2, 3][..], &[0.5][..])
        );
    }
}
