// Opens the dashboard in Debian's Chromium.
import type { ChildProcess } from "node:child_process";
import { type Browser, chromium, type Page } from "playwright-core";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startDashboard } from "#test-cluster/harness/namespaces/dashboard.ts";

export type Dashboard = {
  readonly url: string;
  readonly page: Page;
  /** The process of `tsctl dashboard`. */
  readonly server: ChildProcess;
  /** Requests to other hosts, errors of scripts, and what the page's security policy has blocked. */
  readonly problems: readonly string[];
  close(): Promise<void>;
};

export const launchChromium = (): Promise<Browser> =>
  chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    // Chromium's sandbox does not work as root.
    chromiumSandbox: process.getuid?.() !== 0,
  });

/** Runs `tsctl dashboard` on a node with these flags, and opens its link. */
export const openDashboard = async (cluster: TestCluster, node: string, ...flags: string[]): Promise<Dashboard> => {
  const { url, server } = await startDashboard(cluster, node, ...flags);
  const browser = await launchChromium();
  const page = await browser.newPage({
    viewport: { width: 1_440, height: 900 },
    // The server's certificate is self-signed.
    ignoreHTTPSErrors: true,
  });
  const problems: string[] = [];
  const { origin } = new URL(url);
  page.on("request", (request) => {
    if (!request.url().startsWith(origin) && !request.url().startsWith("data:")) problems.push(request.url());
  });
  page.on("pageerror", (error) => problems.push(String(error.stack)));
  page.on("console", (message) => {
    if (message.type() === "error" && !/Failed to load resource|ERR_/.test(message.text()))
      problems.push(message.text());
  });
  page.on("dialog", (dialog) => {
    problems.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  await page.goto(url);
  return {
    url,
    page,
    server,
    problems,
    async close() {
      await browser.close();
      server.kill();
    },
  };
};
