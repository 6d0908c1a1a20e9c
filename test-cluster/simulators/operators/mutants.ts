// Deliberate bugs that each break a guarantee. The rules of the simulated operators must detect them.

import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";
import type { Rule } from "#test-cluster/simulators/operators/rules.ts";

export type OperatorMutant = Edit & {
  /** Begins with the guarantee that it breaks. */
  readonly name: string;
  /** A seed that detects it. `main.ts --mutant NAME` finds others. */
  readonly seed: number;
  /** The rule that must detect it. Default: any rule of its guarantee. */
  readonly rule?: Rule;
};

/** @param terms the text in which the file of the reason says what the change waits for */
const skipsBudget = (change: string, reason: string, terms: string, seed: number): OperatorMutant => ({
  name: `G1: ${change} skips the budget`,
  file: `control-plane/orchestrator/reasons/${reason}.ts`,
  from: terms,
  to: terms.replace(/waitsFor[^}]*/, 'waitsFor: "none"'),
  seed,
  rule: "budget",
});

export const MUTANTS: readonly OperatorMutant[] = [
  {
    name: "G1: an update stops a task without a node for its replacement",
    file: "control-plane/orchestrator/rollout/batch.ts",
    from: "if (found === undefined ||",
    to: "if (true ||",
    seed: 23,
  },
  skipsBudget("an update", "update", '{ waitsFor: "unbroken"', 87),
  skipsBudget("a drain", "drain", '{ waitsFor: "unbroken"', 63),
  skipsBudget("rebalancing", "rebalance", '{ waitsFor: "unbroken"', 63),
  {
    name: "G1: respreading stops a task first",
    file: "control-plane/orchestrator/reasons/rebalance.ts",
    from: "insistsOnStartFirst(service) || isRespread(task)",
    to: "insistsOnStartFirst(service)",
    seed: 66,
    rule: "working",
  },
  skipsBudget("a shutdown", "rebalance", '{ waitsFor: "replaced"', 27),
  skipsBudget("a changed label", "reasons", '{ waitsFor: "planned"', 27),
  skipsBudget("a volume move", "volume", '{ waitsFor: "all" }', 69),
  skipsBudget("a backup", "volume", '{ waitsFor: "all", limit: 1', 66),
  skipsBudget("a restore", "volume", '{ waitsFor: "planned"', 135),
  {
    name: "G2: a task starts before its new volume is reported",
    file: "node-agent/reports/description/reported-volumes.ts",
    from: "{ ...volumes, prepare, stopping }",
    to: "{ ...volumes, isUnreported: () => false, stopping }",
    seed: 137,
  },
  {
    name: "G2: a task runs on a node that has only one of its volumes",
    file: "control-plane/scheduler/volumes.ts",
    from: "needed.every((name) => byVolume",
    to: "needed.length === 0 || needed.some((name) => byVolume",
    seed: 26,
  },
  {
    name: "G3: a command does not notice that it was overtaken",
    file: "tsctl/service/overtaken.ts",
    from: "return [...new Set(fields)];",
    to: "return [];",
    seed: 5,
  },
  {
    name: "G3: a stack is rolled back to its oldest release",
    file: "control-plane/operations/releases/restore.ts",
    from: "= chooseRelease(history, request);",
    to: "= history.at(-1);",
    seed: 49,
    rule: "done",
  },
  {
    name: "G4: new tasks keep the former version of a secret",
    file: "control-plane/scheduler/present-secrets.ts",
    from: "(isFormer(tx, secret) && tx.fileByName(",
    to: "(false && tx.fileByName(",
    seed: 45,
  },
  {
    name: "G5: a rollback lifts a policy without --allow-opening",
    file: "control-plane/api/control/handlers/openings.ts",
    from: "if (allowOpening || lifted.length === 0) return;",
    to: 'if (allowOpening || change === "rollback" || lifted.length === 0) return;',
    seed: 9,
  },
  {
    name: "G6: a deployment does not repeat a failed migration",
    file: "control-plane/orchestrator/jobs/retry-failed.ts",
    from: "if (service.runs !== undefined || isSkipped(service)) return false;",
    to: "return false;",
    seed: 4,
  },
  {
    name: "G6: a rollback runs the earlier migration",
    file: "control-plane/orchestrator/rollout/migrations.ts",
    from: "if (isOtherVersion &&",
    to: "if (false &&",
    seed: 13,
    rule: "rerun",
  },
  {
    name: "G7: a task without a node has no finding",
    file: "diagnosis/findings/kinds/services.ts",
    from: "failedTasks(cluster, isWithoutNode,",
    to: "failedTasks(cluster, () => false,",
    seed: 13,
  },
  {
    name: "G8: a tag keeps its first build",
    file: "control-plane/operations/tags/record.ts",
    from: "[latest, ...others].slice(0, MOST_IMAGES_OF_TAG)",
    to: "images.length > 0 ? images : [latest]",
    seed: 7,
    rule: "built",
  },
  {
    name: "G8: new replicas get the version of a paused update",
    file: "control-plane/orchestrator/rollout/stable-revision.ts",
    from: " || service.updateStatus!.state === UpdateState.UPDATE_PAUSED",
    to: "",
    seed: 4,
    rule: "approved",
  },
  {
    name: "G8: new replicas get the version of a canary",
    file: "control-plane/orchestrator/rollout/stable-revision.ts",
    from: " || hasCanary(service)",
    to: "",
    seed: 22,
    rule: "approved",
  },
  {
    name: "G8: service run gets the candidate",
    file: "control-plane/operations/container/run-in-service.ts",
    from: "if (candidate || !hasCandidate(service))",
    to: "if (true)",
    seed: 7,
    rule: "approved",
  },
  {
    name: "G8: the stable revision gets the secret of the candidate",
    file: "control-plane/scheduler/present-secrets.ts",
    from: " && !isKept(tx, secret)",
    to: "",
    seed: 1,
    rule: "approved",
  },
];
