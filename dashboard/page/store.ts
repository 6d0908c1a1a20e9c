// The state of the cluster as this page knows it, from the server's stream of events.
import { computed, signal } from "@preact/signals";
import { findingsOf } from "#diagnosis/findings/findings.ts";
import { applyMessage, emptyRecords, type Message } from "#diagnosis/records/changes.ts";
import { type Cluster, clusterOf, oldData } from "#diagnosis/records/cluster.ts";
import { follow, isSignInNeeded } from "./connection.ts";

const records = emptyRecords();
/** What the server's clock is ahead of the browser's, in ms. */
let ahead = 0;
const serverTime = (): number => Date.now() + ahead;

/** Undefined until the first message has arrived. */
export const cluster = signal<Cluster | undefined>(undefined);
export const findings = computed(() => (cluster.value === undefined ? [] : findingsOf(cluster.value)));
/** ms, clock of the server. Changes every second. */
export const now = signal(Date.now());
/**
 * The names of the sources whose data is old, for the style sheet. Unlike `now`, this changes rarely, so what depends on it is
 * seldom drawn again.
 */
export const oldSources = computed(() =>
  cluster.value === undefined
    ? ""
    : oldData(cluster.value, now.value)
        .map(({ name }) => name)
        .join(" "),
);

/** What views show of the sources. Their ages are read from the records. */
const describeSources = (): string =>
  [...records.source].map(([name, { at, error }]) => `${name} ${at > 0} ${error}`).join("\n");

const receive = (data: string): void => {
  const message: Message = JSON.parse(data);
  ahead = message.now - Date.now();
  const sources = describeSources();
  applyMessage(records, message);
  now.value = message.now;
  const hasNews =
    message.isComplete ||
    describeSources() !== sources ||
    Object.keys(message.changes).some((table) => table !== "source");
  if (hasNews || cluster.value === undefined) cluster.value = clusterOf(records, message.now);
};

export const connect = (): void => {
  void follow(receive);
  // Whoever may not read the cluster any more should not see old data either.
  isSignInNeeded.subscribe((isNeeded) => {
    if (isNeeded) cluster.value = undefined;
  });
  setInterval(() => {
    if (!document.hidden) now.value = serverTime();
  }, 1_000);
};
