// Turns alerts into the HTTP request that each type of receiver expects. Their texts come from users and from programs in
// containers, so no service may read them as markup or mentions.

import { printable } from "#base/text/printable.ts";
import { someOf } from "#base/text/some-of.ts";
import { count, duration } from "#diagnosis/records/text.ts";
import type { Alert } from "#proto/gen/alert.ts";
import type { ReceiverType } from "#specs/alerts.ts";
import { contentOf, idOf, isFiring } from "./alert.ts";
import { dampingMs } from "./tracker.ts";

/** Several alerts make a summary. `dropped` earlier ones were never delivered. */
export type Batch = { readonly alerts: readonly Alert[]; readonly dropped: number; readonly now: number };
type Message = Batch & { readonly cluster: string };

/** Without a body, it is a GET request. */
export type HttpRequest = { readonly url: URL; readonly body?: string; readonly contentType?: string };

/** In bytes. Slack splits texts above 4,000 characters, Discord refuses more than 2,000, and ntfy makes a file of 4,096 bytes. */
const LONGEST = { slack: 3_900, discord: 1_950, ntfy: 3_000 } as const;
const LONGEST_LINE = 1_600;
const MAX_AFFECTED = 5;
const MAX_SUMMARY_LINES = 15;
/** Alertmanager ends an alert that is not repeated in time. A dead cluster must not look repaired. */
const VALID_MS = 86_400_000;
/** Longer than Alertmanager's default `group_interval`, within which it sends nothing. */
const EVENT_VALID_MS = 900_000;

const isoTime = (ms: number): string => new Date(ms).toISOString();

const ENDINGS = { repaired: "Resolved", removed: "Service removed", unseen: "No longer seen" } as const;

const headline = (alert: Alert): string => {
  const { title, ending = "repaired" } = contentOf(alert);
  return isFiring(alert) ? title : `${ENDINGS[ending]}: ${title}`;
};

const detailsOf = (alert: Alert, now: number): string[] => {
  const { startedAt, endedAt, flaps } = alert;
  const { text, remedy, affected, command, code, kind, ending } = contentOf(alert);
  const doubt = ending === "unseen" ? ["The route works again, or has too few visitors to tell", `$ ${command}`] : [];
  if (!isFiring(alert)) return [`It has lasted for ${duration(endedAt - startedAt)}`, ...doubt];
  return [
    text,
    remedy,
    affected && `Affects ${someOf(affected, MAX_AFFECTED)}`,
    flaps > 0 && `It has come back, so its end is reported only after ${duration(dampingMs(flaps))} without it`,
    `$ ${command}`,
    `(${code}, ${kind === "event" ? "happened" : "first seen"} ${duration(now - startedAt)} ago)`,
  ].flatMap((line) => line || []);
};

/** A queue can have the beginning and the end of an alert. */
const latestOf = (alerts: readonly Alert[]): Alert[] => [...new Map(alerts.map((alert) => [alert.id, alert])).values()];

const summaryOf = (alerts: readonly Alert[]): string[] => {
  const latest = latestOf(alerts);
  const [firing, ended] = [latest.filter(isFiring), latest.filter((alert) => !isFiring(alert))];
  const shown = [...firing, ...ended].slice(0, MAX_SUMMARY_LINES);
  const lineOf = (alert: Alert): string => `- ${headline(alert)}${isFiring(alert) ? `: ${contentOf(alert).text}` : ""}`;
  return [
    `${count(firing.length, "alert")} firing, ${ended.length} resolved`,
    ...shown.map((alert) => printable(lineOf(alert))),
    ...(latest.length > shown.length ? [`- and ${latest.length - shown.length} more`] : []),
    "$ tsctl status",
  ];
};

/** The title, and then the details. */
const linesOf = ({ alerts, dropped, now, cluster }: Message): string[] => {
  const [title, ...details] =
    alerts.length > 1 ? summaryOf(alerts) : [headline(alerts[0]!), ...detailsOf(alerts[0]!, now)];
  const lost = dropped > 0 ? [`${count(dropped, "earlier message")} could not be delivered`] : [];
  return [printable(`[${cluster}] ${title}`, 200), ...details, ...lost];
};

/** Shortens the longest lines until all fit, so that the command at the end stays. */
const shortened = (lines: readonly string[], bytes: number, quote: (line: string) => string = String): string => {
  for (let longest = LONGEST_LINE; ; longest = Math.floor(longest * 0.8)) {
    const text = lines.map((line) => quote(printable(line, longest).toWellFormed())).join("\n");
    if (Buffer.byteLength(text) <= bytes) return text;
  }
};

/** Mattermost and Rocket.Chat take this format too, and find mentions in plain text. A space without width prevents that. */
const forSlack = (line: string): string =>
  line
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replace(/(?<![a-z\d])@/gi, "@\u200b");

/** In a code block, only its end has a meaning. */
const forDiscord = (line: string): string => line.replace(/`{2,}/g, (run) => "'".repeat(run.length));

const json = (url: URL, body: unknown): HttpRequest => ({
  url,
  body: JSON.stringify(body),
  contentType: "application/json",
});

const withPath = (url: URL, pathname: string): URL => Object.assign(new URL(url), { pathname });

/** Parameters that the user has written stay. */
const withDefaults = (url: URL, parameters: Readonly<Record<string, string>>): URL => {
  const added = new URLSearchParams(Object.entries(parameters).filter(([name]) => !url.searchParams.has(name)));
  return Object.assign(new URL(url), { search: [url.search, added.toString()].filter(Boolean).join("&") });
};

const webhookAlert = (alert: Alert, cluster: string): object => ({
  id: alert.id,
  status: isFiring(alert) ? "firing" : "resolved",
  cluster,
  ...contentOf(alert),
  startsAt: isoTime(alert.startedAt),
  ...(!isFiring(alert) && { endsAt: isoTime(alert.endedAt) }),
});

const webhookSummary = ({ alerts, cluster }: Message): object => {
  const [title, ...lines] = summaryOf(alerts);
  return {
    id: idOf(...alerts.flatMap(({ id, startedAt, endedAt }) => [id, startedAt, endedAt])),
    status: latestOf(alerts).some(isFiring) ? "firing" : "resolved",
    cluster,
    kind: "event",
    code: "summary",
    title,
    text: lines.slice(0, -1).join("\n"),
    command: "tsctl status",
    alerts: alerts.map((alert) => webhookAlert(alert, cluster)),
  };
};

const alertmanagerAlert = (alert: Alert, { cluster, now }: Message): object => {
  const { title, text, remedy, command, kind } = contentOf(alert);
  return {
    labels: { ...alert.labels, cluster, id: alert.id },
    annotations: { summary: title, description: [text, remedy].filter(Boolean).join(". "), command },
    startsAt: isoTime(alert.startedAt),
    endsAt: isoTime(alert.endedAt || now + (kind === "event" ? EVENT_VALID_MS : VALID_MS)),
  };
};

export const FORMATS: Readonly<Record<ReceiverType, (url: URL, message: Message) => HttpRequest>> = {
  webhook(url, message) {
    const { alerts, cluster, dropped } = message;
    const body = alerts.length > 1 ? webhookSummary(message) : webhookAlert(alerts[0]!, cluster);
    return json(url, dropped > 0 ? { ...body, dropped } : body);
  },
  slack(url, message) {
    const text = shortened(linesOf(message), LONGEST.slack, forSlack);
    return json(url, { text, mrkdwn: false, unfurl_links: false, unfurl_media: false });
  },
  discord(url, message) {
    const content = ["```", shortened(linesOf(message), LONGEST.discord, forDiscord), "```"].join("\n");
    // A URL without a version gets an API whose Retry-After is in milliseconds.
    const versioned = withPath(url, url.pathname.replace(/^\/api\/(v\d\/)?webhooks\//, "/api/v10/webhooks/"));
    // Without `wait`, Discord reports success also for a message that it does not save.
    return json(withDefaults(versioned, { wait: "true" }), { content, allowed_mentions: { parse: [] } });
  },
  ntfy(url, message) {
    const [title, ...lines] = linesOf(message);
    const priority = latestOf(message.alerts).some(isFiring) ? "high" : "default";
    const body = shortened(lines, LONGEST.ntfy);
    return { url: withDefaults(url, { title: title!, priority }), body, contentType: "text/plain; charset=utf-8" };
  },
  alertmanager(url, message) {
    const pathname = url.pathname.replace(/(\/api\/v[12](\/alerts)?)?\/*$/, "/api/v2/alerts");
    const alerts = latestOf(message.alerts).map((alert) => alertmanagerAlert(alert, message));
    return json(withPath(url, pathname), alerts);
  },
  heartbeat: (url) => ({ url }),
};
