// The dashboard in Chromium with 50 nodes and 2,000 tasks, of which 1,000 change every second: the CPU time of the
// page, and whether its memory grows. SECONDS is the duration for each view (20),
// and CHANGES another number of changes.
import { resolve } from "node:path";
import { chromium } from "playwright-core";
import { readPage } from "#dashboard/server/answers.ts";
import { createBrowsers } from "#dashboard/server/browsers.ts";
import { startHttpServer } from "#dashboard/server/http-server.ts";
import { sampleCluster } from "#dashboard/testing/sample-cluster.ts";
import type { TableName } from "#diagnosis/records/records.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";

const changes = Number(process.env.CHANGES ?? 1_000);
const seconds = Number(process.env.SECONDS ?? 20);
const sleep = (ms: number): Promise<void> => new Promise((done) => setTimeout(done, ms));

const feed = createFeed("bench");
const sample = sampleCluster({ nodes: 50, services: 48, tasksPerService: 42 });
for (const [table, records] of Object.entries(sample))
  for (const [key, record] of Object.entries(records)) feed.put(table as TableName, key, record);
const tasks = Object.entries(sample.task!);

let changed = 0;
const change = (): void => {
  const now = Date.now();
  feed.put("source", "state", { at: now, error: "" });
  for (let i = 0; i < changes / 10; i++) {
    const [key, task] = tasks[changed++ % tasks.length]!;
    const state = changed % 3 === 0 ? "starting" : "running";
    feed.put("task", key, { ...task!, state, since: now });
  }
};
setInterval(change, 100);

const measureUsage = (): void => {
  const curve = (): number[] => Array.from({ length: 40 }, () => Number(Math.random().toFixed(2)));
  for (const key of [...Object.keys(sample.node!), ...Object.keys(sample.service!)]) {
    const history = { cpu: curve(), memory: curve(), traffic: curve() };
    feed.put("usage", key, { cpu: Math.random(), memory: Math.random(), traffic: 9, disk: 9, processes: 9, history });
  }
};
measureUsage();
setInterval(measureUsage, 5_000);

const cluster = { now: Date.now, sleep } as Cluster;
const server = await startHttpServer(await readPage(resolve(import.meta.dirname, "../dist/dashboard")), {
  browsers: createBrowsers(cluster, feed, () => []),
  logs: async () => ({ lines: [], found: 0, searched: 0, warnings: [] }),
  releases: async () => [],
  requests: async () => ({ routes: [], warnings: [] }),
  versions: async () => [],
  inventory: async () => ({ items: [], warnings: [] }),
  events: async () => ({ events: [], next: 0, missingBefore: 0 }),
});
const browser = await chromium.launch({
  executablePath: "/usr/bin/chromium",
  chromiumSandbox: process.getuid?.() !== 0,
});
const page = await browser.newPage({ viewport: { width: 1_440, height: 900 } });
await page.goto(server.url);
const session = await page.context().newCDPSession(page);
const processes = await browser.newBrowserCDPSession();
await session.send("Performance.enable");

/** `cpu` is the CPU time of the page's process in seconds. */
const measure = async (): Promise<{ readonly cpu: number; readonly heapMb: number }> => {
  await session.send("HeapProfiler.collectGarbage");
  const { metrics } = await session.send("Performance.getMetrics");
  const { processInfo } = await processes.send("SystemInfo.getProcessInfo");
  const renderers = processInfo.filter(({ type }) => type === "renderer");
  const heap = metrics.find(({ name }) => name === "JSHeapUsedSize")!.value;
  return { cpu: renderers.reduce((sum, { cpuTime }) => sum + cpuTime, 0), heapMb: heap / 1e6 };
};

for (const view of ["map", "map?by=node", "services", "services/service-1", "networks", "nodes"]) {
  await page.goto(`${server.url}#/${view}`);
  await sleep(2_000);
  const before = await measure();
  await sleep(seconds * 1_000);
  const after = await measure();
  const cpu = (((after.cpu - before.cpu) / seconds) * 100).toFixed(1);
  const heap = `${before.heapMb.toFixed(1)} to ${after.heapMb.toFixed(1)} MB`;
  console.log(`${view.padEnd(20)} ${cpu.padStart(5)} % of a core, heap ${heap}`);
}
await browser.close();
server.close();
process.exit();
