// Formats metrics for Prometheus. The definitions are tables, from which the reference page is generated. Components count
// for themselves, and their values are read when somebody asks for the metrics. So nothing is registered globally.
// Format: https://prometheus.io/docs/instrumenting/exposition_formats/
import type { HistogramCounts } from "./histogram.ts";

export type MetricDefinition = {
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  /** The name of the metric's label. Its values must come from a small, fixed set. */
  readonly label?: string;
};
export type MetricDefinitions = Readonly<Record<string, MetricDefinition>>;

type Single<D extends MetricDefinition> = D extends { readonly type: "histogram" } ? HistogramCounts : number;
type ValueOf<D extends MetricDefinition> = D extends { readonly label: string }
  ? Readonly<Record<string, Single<D>>>
  : Single<D>;

/** The value of each metric. Undefined: the metric does not apply at present, and is left out. */
export type MetricValues<D extends MetricDefinitions> = { readonly [Name in keyof D]: ValueOf<D[Name]> | undefined };

export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";
export const OPEN_METRICS_CONTENT_TYPE = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/** Converts formatted metrics to OpenMetrics 1.0, where the name of a counter has no suffix, but its values have it. */
export const toOpenMetrics = (text: string): string =>
  `${text
    .replaceAll(/^# HELP (\S+) (.*)$/gm, (_, name, help: string) => `# HELP ${name} ${help.replaceAll('"', '\\"')}`)
    .replaceAll(/^# (HELP|TYPE) (\S+)_total /gm, "# $1 $2 ")}# EOF\n`;

const escapeLabel = (text: string): string =>
  text.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");

/** @param labels each as name="value" */
const seriesLines = (name: string, labels: readonly string[], value: number | HistogramCounts): string[] => {
  const own = labels.length === 0 ? "" : `{${labels}}`;
  if (typeof value === "number") return [`${name}${own} ${value}`];
  const { limits, counts, sum } = value;
  let total = 0;
  const buckets = counts.map(
    (count, i) => `${name}_bucket{${[...labels, `le="${limits[i] ?? "+Inf"}"`]}} ${(total += count)}`,
  );
  return [...buckets, `${name}_sum${own} ${sum}`, `${name}_count${own} ${total}`];
};

const linesOf = (name: string, { label }: MetricDefinition, value: ValueOf<MetricDefinition>): string[] =>
  label === undefined
    ? seriesLines(name, [], value)
    : Object.entries(value).flatMap(([key, each]) => seriesLines(name, [`${label}="${escapeLabel(key)}"`], each));

export const formatMetrics = <D extends MetricDefinitions>(definitions: D, values: MetricValues<D>): string =>
  Object.entries(definitions)
    .flatMap(([name, definition]) => {
      const value = values[name] as ValueOf<MetricDefinition> | undefined;
      if (value === undefined) return [];
      const header = [`# HELP ${name} ${definition.help}`, `# TYPE ${name} ${definition.type}`];
      return [...header, ...linesOf(name, definition, value)];
    })
    .map((line) => `${line}\n`)
    .join("");
