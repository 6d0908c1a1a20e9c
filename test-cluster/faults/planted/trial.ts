// Plants one fault, makes real requests, and asks `tsctl net why`.
import { expect } from "chai";
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import type { Undo } from "#test-cluster/faults/planted/changes.ts";
import { ROWS, TABLE } from "#test-cluster/faults/planted/faults.ts";
import { answerOf, type Row, WARNING, WORKS } from "#test-cluster/faults/planted/rows/row.ts";
import { ask, OUTSIDE, runIn, startSite } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

type Ended = { readonly status: number; readonly stdout: string; readonly stderr: string };

const ending = (start: () => string): Ended => {
  try {
    return { status: 0, stdout: start(), stderr: "" };
  } catch (error) {
    if (typeof (error as Ended).status !== "number") throw error;
    return error as Ended;
  }
};

/** Each needs a connection and a large packet. Many of them meet random faults, and a SYN that is lost takes too long. */
const curl = (target: string, isHealthy: boolean): string =>
  `curl -fs --fail-early -m ${isHealthy ? 10 : 0.9} -H "Connection: close" -H "Padding: ${"x".repeat(1_200)}" ` +
  `"http://${target}/?[1-${isHealthy ? 3 : 200}]"`;

const requestsWork = (site: TestCluster, { path, answer, request }: Row): boolean => {
  const [from = "", to = ""] = path.split(" ");
  const script =
    request ??
    curl(
      to.replace(/^node\d/, (node) => site.node(node).ipv4),
      answer === WORKS,
    );
  const report = ">/dev/null && echo works || echo fails";
  const send = (): string => {
    if (from.startsWith("outside"))
      return runIn(site, "router", `${script} --noproxy '*' --interface ${OUTSIDE.client} ${report}`);
    if (from.startsWith("node")) return runIn(site, from, `${script} --noproxy '*' ${report}`);
    return ask(site, "exec", from, "sh", "-c", `${script} ${report}`);
  };
  return send().trim() === "works";
};

/** Plants the row's changes, tries real requests, and calls `examine`. */
export const whilePlanted = async <T extends object>(
  site: TestCluster,
  row: Row,
  examine: () => T | Promise<T>,
): Promise<T & { readonly requestsWork: boolean }> => {
  const undos: Undo[] = [];
  try {
    for (const change of row.changes) undos.unshift(await change(site));
    return { requestsWork: row.request !== "" && requestsWork(site, row), ...(await examine()) };
  } finally {
    for (const undo of undos) await undo();
  }
};

export type Trial = Ended & { readonly requestsWork: boolean };

export const tryRow = (site: TestCluster, row: Row): Promise<Trial> =>
  whilePlanted(site, row, () => {
    const { status, stdout, stderr } = ending(() =>
      ask(site, "net", "why", "--format", "json", ...row.path.split(" ")),
    );
    return { status, stdout, stderr };
  });

export const judgeDiagnosis = ({ answer, names }: Row, requestsWork: boolean, diagnosis: Diagnosis): void => {
  const text = `${diagnosis.summary}. ${diagnosis.remedy}`;
  if (!answer.startsWith(WARNING)) expect(requestsWork, "real requests work").to.equal(answer === WORKS);
  expect(answerOf(diagnosis), text).to.equal(answer);
  for (const name of names) expect(name.test(text), `${name} in: ${text}`).to.equal(true);
};

export const judge = (row: Row, trial: Trial): void => {
  expect(trial.stdout, trial.stderr).not.to.equal("");
  judgeDiagnosis(row, trial.requestsWork, JSON.parse(trial.stdout));
  expect(trial.status, "the exit code").to.equal(row.answer === WORKS || row.answer.startsWith(WARNING) ? 0 : 1);
};

/** Declares a test for each chosen row, on a cluster with this name and number. */
export const describeRows = (name: string, number: number, isChosen: (row: Row) => boolean): void => {
  let site: TestCluster;
  before(async () => {
    site = await startSite(name, number);
  });
  after(() => site?.down());
  for (const [group, rows] of Object.entries(TABLE))
    describe(group, () => {
      for (const row of rows.filter(isChosen)) it(row.name, async () => judge(row, await tryRow(site, row)));
    });
};

/** Chooses every third of the rows that are not quick, so that three files can run side by side. */
export const inThird = (third: 1 | 2 | 3): ((row: Row) => boolean) => {
  const slow = ROWS.filter(({ isQuick }) => !isQuick);
  return (row) => slow.indexOf(row) % 3 === third - 1;
};
