import { expect } from "chai";
import { createHistogram } from "./histogram.ts";
import { formatMetrics, type MetricDefinitions, toOpenMetrics } from "./metrics.ts";

describe("metrics", () => {
  const definitions = {
    app_requests_total: { type: "counter", label: "outcome", help: "Requests." },
    app_open: { type: "gauge", help: "Open connections." },
    app_absent: { type: "gauge", help: "Not known now." },
    app_duration_seconds: { type: "histogram", help: "Durations." },
  } as const satisfies MetricDefinitions;

  it("can be histograms with a label", () => {
    const durations = createHistogram([1]);
    durations.add(2);
    const text = formatMetrics(
      { d: { type: "histogram", label: "of", help: "D." } },
      { d: { web: durations.counts() } },
    );
    expect(text.trim().split("\n").slice(2)).to.deep.equal([
      'd_bucket{of="web",le="1"} 0',
      'd_bucket{of="web",le="+Inf"} 1',
      'd_sum{of="web"} 2',
      'd_count{of="web"} 1',
    ]);
  });

  it("have the text format of Prometheus", () => {
    const durations = createHistogram([0.1, 1]);
    for (const seconds of [0.1, 0.25, 5, 0]) durations.add(seconds);
    const text = formatMetrics(definitions, {
      app_requests_total: { ok: 3, 'a "b"\\\n': 0 },
      app_open: 2.5,
      app_absent: undefined,
      app_duration_seconds: durations.counts(),
    });
    expect(toOpenMetrics(text).split("\n")).to.include.members([
      "# TYPE app_requests counter",
      'app_requests_total{outcome="ok"} 3',
      "# EOF",
    ]);
    expect(text.split("\n")).to.deep.equal([
      "# HELP app_requests_total Requests.",
      "# TYPE app_requests_total counter",
      'app_requests_total{outcome="ok"} 3',
      'app_requests_total{outcome="a \\"b\\"\\\\\\n"} 0',
      "# HELP app_open Open connections.",
      "# TYPE app_open gauge",
      "app_open 2.5",
      "# HELP app_duration_seconds Durations.",
      "# TYPE app_duration_seconds histogram",
      'app_duration_seconds_bucket{le="0.1"} 2',
      'app_duration_seconds_bucket{le="1"} 3',
      'app_duration_seconds_bucket{le="+Inf"} 4',
      "app_duration_seconds_sum 5.35",
      "app_duration_seconds_count 4",
      "",
    ]);
  });
});
