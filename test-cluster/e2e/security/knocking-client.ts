// A client in any network namespace that keeps trying TCP and UDP on some addresses, and reports where it got through.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

const SCRIPT = `
const reached = new Set();
let attempts = 0;
for (const [host, port] of JSON.parse(process.argv[1])) {
  const knock = () => {
    attempts++;
    const udp = require("node:dgram").createSocket(host.includes(":") ? "udp6" : "udp4").on("error", () => {});
    udp.on("message", () => reached.add("udp " + host)).send("x", port, host);
    const tcp = require("node:net").connect({ host, port }, () => reached.add("tcp " + host)).on("error", () => {});
    setTimeout(() => { tcp.destroy(); udp.close(); }, 500);
  };
  setInterval(knock, 100);
}
process.stdin.on("data", () => console.log(JSON.stringify({ attempts, reached: [...reached] }))).on("end", process.exit);
`;

export type Knocks = { readonly attempts: number; readonly reached: readonly string[] };
export type KnockingClient = { report(): Promise<Knocks>; stop(): void };

export const startKnocking = (
  netns: string,
  targets: readonly (readonly [host: string, port: number])[],
): KnockingClient => {
  const command = [`--net=${netns}`, process.execPath, "-e", SCRIPT, JSON.stringify(targets)];
  const child = spawn("nsenter", command, { stdio: ["pipe", "pipe", "inherit"], timeout: 1_200_000 });
  const lines = createInterface(child.stdout);
  return {
    async report() {
      child.stdin.write("\n");
      const [line] = await once(lines, "line", { signal: AbortSignal.timeout(30_000) });
      return JSON.parse(line);
    },
    stop: () => void child.kill(),
  };
};
