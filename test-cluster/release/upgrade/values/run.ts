// Runs script.txt against a new cluster of each of two builds, and checks that programs get the same values from both.
import { ok } from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { type Build, RELEASE_0_4 } from "#test-cluster/release/upgrade/builds.ts";
import type { Reporter } from "#test-cluster/release/upgrade/checks.ts";
import { lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { formatDifferences, parseAccepted, without } from "#test-cluster/release/upgrade/values/accepted.ts";
import { compare, mistakeOf, type Result } from "#test-cluster/release/upgrade/values/compare.ts";
import { normalize, parseNames } from "#test-cluster/release/upgrade/values/normalize.ts";
import { isCompared, parseScript, type Step } from "#test-cluster/release/upgrade/values/script.ts";

/** A manager and a worker. */
export const VALUES_NODES = ["node1", "node2"];
const IMAGE = "localhost/busybox:1";
const COMMAND_LIMIT_MS = 120_000;

export type Side = { readonly build: Build; readonly cluster: MixedCluster };
type Output = { readonly exitCode: number; readonly stdout: string; readonly stderr: string };

const readList = (name: string): string => readFileSync(join(import.meta.dirname, name), "utf8");

const formCluster = async ({ build, cluster }: Side, archive: string): Promise<void> => {
  await Promise.all(VALUES_NODES.map((node) => cluster.start(build, node)));
  // No node may count as down on a busy machine.
  await cluster.init(build, "node1", "--dispatcher-heartbeat=60s");
  await cluster.join(build, "node2", "worker", "node1");
  for (const node of VALUES_NODES) await cluster.client(build, node)("image load --input", archive);
};

const lanOf = ({ hosts }: MixedCluster): string => hosts.node("node1").ipv4.replace(/\.\d+$/, "");

/** A command that is killed, or can't be started, is an error and no result. */
const runCommand = ({ build, cluster }: Side, command: string): Promise<Output> => {
  const { layout, node } = cluster.hosts;
  const env = {
    PATH: `${join(build.root, "bin")}:${process.env.PATH}`,
    HOME: layout.dir,
    TZ: "UTC",
    TSWARM_CONFIG: join(layout.dir, "config.json"),
    TSWARM_HOST: `unix:${node("node1").socket}`,
    API: `curl --silent --fail --unix-socket ${join(node("node1").dir, "run/docker.sock")} http://docker/v1.43`,
    LAN: lanOf(cluster),
    IMAGE,
  };
  const options = { env, cwd: join(import.meta.dirname, "testdata"), timeout: COMMAND_LIMIT_MS };
  return new Promise((resolve, reject) => {
    // The addresses of the nodes exist only in the cluster's namespaces.
    const args = ["netns", "exec", layout.switchNetns, "bash", "--norc", "-o", "pipefail", "-c", command];
    const child = execFile("ip", args, options, (error, stdout, stderr) => {
      const exitCode = error === null ? 0 : error.code;
      if (typeof exitCode === "number" && !error?.killed) resolve({ exitCode, stdout, stderr });
      else reject(new Error(`${build.name} gave no result for: ${command}`, { cause: error }));
    });
    child.stdin!.end();
  });
};

/** Returns a result for each step that is compared. */
const runScript = async (side: Side, steps: readonly Step[]): Promise<(Result & Output)[]> => {
  const { build, cluster } = side;
  const { layout, node } = cluster.hosts;
  const nameLines = [
    `${layout.name} cluster name`,
    `${lanOf(cluster)} LAN`,
    `${node("node1").ipv6.replace(/:1$/, "")} LAN6`,
  ];
  const outputs: (Output & Step)[] = [];
  const succeed = async (command: string): Promise<string> => {
    const { exitCode, stdout, stderr } = await runCommand(side, command);
    ok(exitCode === 0, `${build.name}: exit code ${exitCode} of ${command}\n${stdout}${stderr}`);
    return stdout;
  };
  try {
    for (const step of steps) {
      if (step.mode === "until") await eventually(step.command, 15_000, () => succeed(step.command));
      else if (step.mode === "names") nameLines.push(...lines(await succeed(step.command)));
      else outputs.push({ ...step, ...(await runCommand(side, step.command)) });
    }
  } catch (cause) {
    const failed = outputs.filter(({ mode, exitCode }) => mode !== "fails" && exitCode !== 0);
    const hints = failed.map(({ command, stderr }) => `\nbefore that, this failed: ${command}\n${stderr.trim()}`);
    throw new Error(`${build.name} did not finish the script${hints.join("")}`, { cause });
  } finally {
    const logs = process.env.TSWARM_TEST_LOGS;
    if (logs) writeFileSync(join(logs, layout.name, "commands.json"), JSON.stringify({ outputs, nameLines }, null, 2));
  }
  const names = parseNames(nameLines);
  return outputs.map((output) => ({ ...output, documents: normalize(output.stdout, output.mode, names) }));
};

export const compareValues = async (earlier: Side, later: Side, { check, note }: Reporter): Promise<void> => {
  const from = earlier.build.name;
  const steps = parseScript(readList("script.txt"));
  const compared = steps.filter(isCompared);
  const accepted = parseAccepted(readList("accepted.txt"));

  note(`comparing the values of ${from} with those of ${later.build.name}`);
  const { archive } = (await ensureImages()).images.find(({ name }) => name === IMAGE)!;
  const runs = [earlier, later].map((side) => formCluster(side, archive).then(() => runScript(side, steps)));
  // Both must have ended before a failure removes their clusters.
  await Promise.allSettled(runs);
  const [before, after] = await Promise.all(runs);

  const differences = compared.flatMap((step, i) => compare(step, before![i]!, after![i]!));
  const mistakes = compared.flatMap((step, i) => {
    const mistake = mistakeOf(step, before![i]!) && mistakeOf(step, after![i]!);
    return mistake === undefined ? [] : [`${step.command}\n  ${mistake}. ${after![i]!.stderr.trim()}`];
  });
  await check(`${compared.length} commands are compared`, () =>
    ok(mistakes.length === 0, `script.txt is wrong for both builds:\n${mistakes.join("\n")}`),
  );
  const unlisted = without(differences, accepted);
  await check(`all differences have a reason (${differences.length - unlisted.length} are listed)`, () =>
    ok(unlisted.length === 0, `repair these, or add them to accepted.txt:\n${formatDifferences(unlisted)}`),
  );
  // Other commits have only some of the changes.
  if (from !== RELEASE_0_4) return;
  const unused = without(accepted, differences);
  await check(`all differences that are listed for ${from} occur`, () =>
    ok(unused.length === 0, `remove these from accepted.txt:\n${formatDifferences(unused)}`),
  );
};
