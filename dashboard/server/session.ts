// What one user of the page gets: the stream of data and logs, read with the rights of `cluster`.

import { randomBytes } from "node:crypto";
import type { Inventory, Logs, ReleaseRow, Requests, Version } from "#dashboard/model/answers.ts";
import type { EventSelection, PastEvents } from "#dashboard/model/events.ts";
import { type Browsers, createBrowsers } from "#dashboard/server/browsers.ts";
import { eventsSource } from "#dashboard/server/events-source.ts";
import { readInventory } from "#dashboard/server/inventory.ts";
import { type LogSelection, readLogs } from "#dashboard/server/logs.ts";
import { readPastEvents } from "#dashboard/server/past-events.ts";
import { createUsageSource } from "#dashboard/server/usage-source.ts";
import { readVersions } from "#dashboard/server/versions.ts";
import { driftSource } from "#diagnosis/sources/drift-source.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import { flowsSource } from "#diagnosis/sources/flows-source.ts";
import { probesSource } from "#diagnosis/sources/probes-source.ts";
import type { Cluster, Source } from "#diagnosis/sources/sources.ts";
import { stateSource } from "#diagnosis/sources/state-source.ts";
import { releaseChangesText } from "#proto/model/release.ts";

export type Session = {
  readonly browsers: Browsers;
  readonly logs: (selection: LogSelection, signal: AbortSignal) => Promise<Logs>;
  /** @param withValues also those that may contain passwords. Viewers never get them. */
  readonly versions: (service: string, withValues: boolean, signal: AbortSignal) => Promise<readonly Version[]>;
  readonly releases: (stack: string, signal: AbortSignal) => Promise<readonly ReleaseRow[]>;
  readonly requests: (signal: AbortSignal) => Promise<Requests>;
  readonly inventory: (kind: string, signal: AbortSignal) => Promise<Inventory>;
  /** The events up to a time in ms. */
  readonly events: (until: number, selection: EventSelection, signal: AbortSignal) => Promise<PastEvents>;
};

const makeSources = (): readonly Source[] => [
  stateSource,
  eventsSource,
  flowsSource,
  createUsageSource(),
  driftSource,
  probesSource,
];

export const createSession = (cluster: Cluster, user: "operator" | "viewer"): Session => {
  const feed = createFeed(randomBytes(6).toString("hex"));
  return {
    browsers: createBrowsers(cluster, feed, makeSources),
    events: (until, selection, signal) => readPastEvents(cluster, until, selection, signal),
    logs: (selection, signal) =>
      readLogs(cluster, selection, feed.get("service", selection.service)?.desired ?? 1, signal),
    requests: async (signal) => (await cluster.control()).getRouteStats({ host: "", stacks: [] }, { signal }),
    inventory: async (kind, signal) => readInventory(await cluster.control(), kind, signal),
    async releases(name, signal) {
      const { releases } = await (await cluster.control()).listReleases({ name }, { signal });
      return releases.map((release) => {
        const { number, status, deployedAt: at, user, message } = release;
        return { id: String(number), status, at, user, message, changes: releaseChangesText(release) };
      });
    },
    async versions(service, withValues, signal) {
      const hidesValues = user === "viewer" || !withValues;
      const networkName = (id: string): string => feed.get("network", id)?.name ?? id;
      return readVersions(await cluster.control(), service, { networkName, hidesValues, signal });
    },
  };
};
