// Asks every node to compare its kernel networking with the desired state. The exit code is 1 if differences remain.

import type { Control } from "#client/connection.ts";
import { acrossLeaders } from "#client/retry.ts";
import { examineNodes } from "#client/streams.ts";
import { count } from "#diagnosis/records/text.ts";
import { pingFilter, pingWarning } from "#diagnosis/sources/ignored-pings.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";
import type { Drift } from "#proto/model/drift.ts";
import { driftSentence } from "#proto/model/drift-sentence.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { escapeLine, warn, writeLine } from "#tsctl/output/control-characters.ts";
import { layoutTable } from "#tsctl/output/table.ts";

type Options = { node?: string; repair?: boolean; watch?: boolean; format?: string };

const isRepaired = (drift: Drift): boolean => drift.outcome === "repaired";
const timeOf = (ms: number): string => {
  if (ms === 0) return "";
  const iso = new Date(ms).toISOString();
  return iso.replace("T", " ").replace(/\.\d+Z$/, "Z");
};

const table = (findings: readonly Drift[]): string =>
  layoutTable([
    ["SINCE", "KIND", "OBJECT", "PROBLEM", "EXPECTED", "FOUND", "ACTION"],
    ...findings.map((f) => [timeOf(f.since), f.kind, f.object, f.problem, f.expected || "-", f.found || "-", f.action]),
  ])
    .split("\n")
    .map((line) => (line === "" ? line : `  ${line}`))
    .join("\n");

const noticeLine = (notice: Drift): string => {
  const { object, expected, found, action } = notice;
  return `  notice: ${escapeLine(driftSentence(notice) ?? `${object}: ${found} (expected: ${expected}); ${action}`)}\n`;
};

const faultLine = (fault: Drift): string =>
  `  ${fault.since === 0 ? "" : `since ${timeOf(fault.since)}: `}${escapeLine(driftSentence(fault)!)}\n`;

const block = ({ nodeId, hostname, findings, notices, checked, error }: DoctorResponse): string => {
  const name = hostname || nodeId;
  if (error !== "") return `${name}: not examined: ${escapeLine(error)}\n`;
  const { open = [], faults = [] } = Object.groupBy(
    findings.filter((f) => !isRepaired(f)),
    (f) => (driftSentence(f) === undefined ? "open" : "faults"),
  );
  const repaired = findings.filter(isRepaired);
  const counts = [
    ...(faults.length > 0 ? [count(faults.length, "problem")] : []),
    ...(open.length > 0 ? [`${open.length} of ${Math.max(checked, open.length)} objects differ`] : []),
  ];
  const total = open.length === 0 ? ` (${checked} objects checked)` : "";
  return [
    `${name}: ${counts.join(", and ") || "no differences"}${total}\n`,
    ...faults.map(faultLine),
    ...(open.length > 0 ? [table(open)] : []),
    ...(repaired.length > 0 ? ["  recently repaired:\n", table(repaired)] : []),
    ...notices.map(noticeLine),
  ].join("");
};

const line = ({ nodeId, hostname, error }: DoctorResponse, drift: Drift | undefined): string => {
  if (drift === undefined) return `${hostname || nodeId}: not examined: ${error}`;
  const values = drift.problem === "differs" ? ` (${drift.found || "nothing"} instead of ${drift.expected})` : "";
  const start = `${timeOf(drift.at || drift.since)} ${hostname || nodeId}`;
  return `${start}: ${driftSentence(drift) ?? `${drift.kind} ${drift.object} ${drift.problem}${values}: ${drift.action}`}`;
};

/** Agents know other nodes only by their VTEPs. One in the tunnel tells a user nothing, so the node's name replaces it. */
export const withNodeNames = async (
  control: Pick<Control, "listNodes">,
  answer: DoctorResponse,
): Promise<DoctorResponse> => {
  if (!answer.findings.some(({ path }) => path?.node)) return answer;
  // Without managers, the finding is still worth printing.
  const { nodes } = await control.listNodes({ filters: [] }).catch(() => ({ nodes: [] }));
  const names = new Map(nodes.map(({ node }) => [node?.tunnel?.address, nodeName(node!)]));
  const named = (drift: Drift): Drift => {
    const name = drift.path && names.get(drift.path.node);
    return name ? { ...drift, object: drift.object.replace(`node ${drift.path!.node}`, name) } : drift;
  };
  return { ...answer, findings: answer.findings.map(named) };
};

const warnOfPings =
  (cli: Cli) =>
  (error: unknown): void =>
    warn(cli, pingWarning(error));

const examine = async (cli: Cli, { node = "", repair = false, format }: Options): Promise<void> => {
  const control = await cli.control();
  let isClean = true;
  const withoutIgnoredPings = pingFilter(control, warnOfPings(cli));
  const print = (answer: DoctorResponse): void => {
    cli.out.write(format === "json" ? `${JSON.stringify(answer)}\n` : block(answer));
    if (answer.error !== "" || answer.findings.some((f) => !isRepaired(f))) isClean = false;
  };
  const printed: Promise<void>[] = [];
  // Print each answer immediately, so that slow nodes don't delay the others.
  for await (const answer of examineNodes(control, { node, repair, watch: false, notices: true })) {
    printed.push(withNodeNames(control, answer).then(withoutIgnoredPings).then(print));
    await cli.out.drained();
  }
  await Promise.all(printed);
  if (!isClean) cli.exit(1);
};

/** Prints findings until Ctrl-C, and reconnects when the leader changes. */
const watch = async (cli: Cli, { node = "", repair = false, format }: Options): Promise<void> => {
  const signal = cli.interrupt();
  const ask = (control: Control) => control.doctor({ node, repair, watch: true }, { signal });
  for await (const reported of acrossLeaders(cli, signal, ask)) {
    const control = await cli.control();
    const answer = await pingFilter(control, warnOfPings(cli))(await withNodeNames(control, reported));
    if (format === "json") cli.out.write(`${JSON.stringify(answer)}\n`);
    else
      for (const drift of answer.error === "" ? answer.findings : [undefined]) writeLine(cli.out, line(answer, drift));
    await cli.out.drained();
  }
};

export const netDoctor: Verb = (noun, cli) =>
  noun
    .command("doctor")
    .description("Compare the kernel networking of the nodes with the desired state")
    .option("--node <node>", "check only this node: id, name or hostname")
    .option("--repair", "repair differences immediately and report them")
    .option("--watch", "report differences and repairs as they happen, until Ctrl-C")
    .option("--format <format>", '"json" prints one JSON object for each answer of a node')
    .addHelpText(
      "after",
      "\nThe exit code is 1 if differences remain or a node can't be examined.\n\n" +
        "Examples:\n  tsctl net doctor\n  tsctl net doctor --node node2 --repair",
    )
    .action((options: Options) => (options.watch ? watch : examine)(cli, options));
