// Measures how long the dashboard's map takes to show a blocked flow, a crash loop and an update, and to show their end. The
// goal is 2 s for each. It uses a real cluster and Chromium. All times are those of this machine's clock.
//
// Usage, as root: node bench/map.ts [rounds = 5] [part of the name of a case]
import type { Page } from "playwright-core";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { openDashboard } from "#test-cluster/e2e/browser.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type Control, withCluster } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";

const ROUNDS = Number(process.argv[2] ?? 5);
const ONLY = process.argv[3] ?? "";
const IMAGE = "localhost/tools:1";
const IDLE = ["--stop-signal", "SIGKILL", IMAGE];

type Bench = { readonly cluster: TestCluster; readonly control: Control; readonly page: Page };
/** In seconds. */
type Delays = { readonly shown: number; readonly gone: number };

const at = ({ cluster }: Bench, ...args: string[]): string => tsctl(cluster.node("node1"), ...args).trim();

/** Begins to watch the page. The function returns the time at which it first had such an element, or none. */
const watch = async ({ page }: Bench, selector: string, isThere: boolean): Promise<() => Promise<number>> => {
  await page.evaluate(`void (window.seen = new Promise((resolve) => {
    const check = () => Boolean(document.querySelector("${selector}")) === ${isThere} && resolve(Date.now());
    new MutationObserver(check).observe(document.body, { subtree: true, childList: true, attributes: true });
    check();
  }))`);
  return () => page.evaluate<number>("window.seen");
};

/** Nodes and page work by full seconds, so each step begins at another part of one. */
const pause = (): Promise<void> => sleep(3_000 + Math.random() * 1_000);

/** `begin` and `end` cause the change. They return a function that knows its time after the page has shown it. */
const measure = async (
  bench: Bench,
  selector: string,
  ...steps: [begin: () => () => Promise<number>, end: () => () => Promise<number>]
): Promise<Delays> => {
  const delays: number[] = [];
  for (const [i, step] of steps.entries()) {
    const seen = await watch(bench, selector, i === 0);
    await pause();
    const happened = step();
    delays.push(((await seen()) - (await happened())) / 1_000);
  }
  return { shown: delays[0]!, gone: delays[1]! };
};

const now = (): (() => Promise<number>) => {
  const time = Date.now();
  return async () => time;
};

/** A firewall in the server's container. */
const blockedFlow = (bench: Bench, verdict: string): Promise<Delays> => {
  const pid = run("pgrep", ["-of", "httpd -f -p 8019"]).trim();
  const nft = (script: string) => {
    run("nsenter", ["-t", pid, "-n", "nft", script]);
    return now();
  };
  const chain = `chain input { type filter hook input priority 0; tcp dport 8019 ${verdict}; }`;
  return measure(
    bench,
    ".score .flow.bad",
    () => nft(`table inet bench { ${chain}; }`),
    () => nft("delete table inet bench"),
  );
};

const tasksOf = async ({ control }: Bench, serviceId: string, state: TaskState): Promise<Task[]> =>
  (await control.listTasks({ filters: [] })).tasks.filter(
    (task) => task.serviceId === serviceId && task.status?.state === state,
  );

/** From the first failure, and from the start of the repaired task. */
const crashLoop = async (bench: Bench): Promise<Delays> => {
  let id = "";
  const timeOf = (state: TaskState) => async () => {
    for (; ; await sleep(100)) {
      const tasks = await tasksOf(bench, id, state);
      if (tasks.length > 0) return Math.min(...tasks.map(({ status }) => status!.at));
    }
  };
  const delays = await measure(
    bench,
    ".score .t.failed",
    () => {
      id = at(bench, "service", "create", "-d", "--name", "loop", ...IDLE, "sh", "-c", "sleep 1; exit 3");
      return timeOf(TaskState.TASK_FAILED);
    },
    () => {
      at(bench, "service", "update", "-d", "--args", "sleep infinity", "loop");
      return timeOf(TaskState.TASK_RUNNING);
    },
  );
  at(bench, "service", "rm", "loop");
  // Its update is still on the page.
  await bench.page.locator(".score .row", { hasText: "loop" }).waitFor({ state: "detached" });
  return delays;
};

const update = async (bench: Bench): Promise<Delays> => {
  const selector = ".score .t.old, .score .t.new";
  const shown = await watch(bench, selector, true);
  await pause();
  at(bench, "service", "update", "-d", "--force", "idle");
  const shownAt = await shown();
  const goneAt = await (await watch(bench, selector, false))();
  const { startedAt, completedAt } = (await bench.control.getService({ ref: "idle" })).service!.updateStatus!;
  return { shown: (shownAt - startedAt) / 1_000, gone: (goneAt - completedAt) / 1_000 };
};

const CASES: Readonly<Record<string, (bench: Bench) => Promise<Delays>>> = {
  "refused connections": (bench) => blockedFlow(bench, "reject with tcp reset"),
  "dropped connections": (bench) => blockedFlow(bench, "drop"),
  "crash loop": crashLoop,
  update,
};

await withCluster(3, async (cluster, control) => {
  const dashboard = await openDashboard(cluster, "node1");
  const bench = { cluster, control, page: dashboard.page };
  try {
    const ask = "while :; do curl -s -m 3 http://db:8019/ >/dev/null & sleep 0.2; done";
    const create = (name: string, ...rest: string[]) =>
      at(bench, "service", "create", "--name", name, "--network", "back", ...rest);
    at(bench, "network", "create", "back");
    create("db", ...IDLE, "busybox", "httpd", "-f", "-p", "8019");
    create("api", ...IDLE, "sh", "-c", ask);
    create("idle", "--replicas", "2", ...IDLE, "sleep", "infinity");
    for (const [name, round] of Object.entries(CASES)) {
      if (!name.includes(ONLY)) continue;
      const all: Delays[] = [];
      while (all.length < ROUNDS) all.push(await round(bench));
      for (const when of ["shown", "gone"] as const)
        printFigures(
          `${name}: ${when} after`,
          all.map((delays) => delays[when]),
          "s",
        );
    }
  } finally {
    await dashboard.close();
  }
});
