// Decides whether a deployer may have an object, and whether it may make the writes of a transaction. All of its changes pass
// `admitWrites`, whatever command has made them. So no operation needs to know about users.

import { type Issue, issueOf, type Problem, validationError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import { TABLE_NAMES } from "#control-plane/state/tables.ts";
import type { ReadTx, TableName, Tables, Tx } from "#control-plane/state/types.ts";
import {
  type Network,
  type NetworkSpec,
  type Service,
  ServiceSpec,
  type SharedFile,
  type SharedFileSpec,
  type Task,
  type User,
} from "#proto/gen/types.ts";
import { objectName, STACK_LABEL, specName, stackOf } from "#proto/model/object-names.ts";
import { ANY_INGRESS } from "#proto/model/service.ts";
import { isStandalone } from "#proto/model/task.ts";
import type { GrantKind } from "#specs/grants.ts";
import { needsGrant, needsRole, needsStack, needsVolume } from "./refusal.ts";
import { Scope } from "./scope.ts";
import { shortNameOf } from "./setting-rules.ts";
import { type Spec, settingIssues } from "./settings.ts";

type Owned = Service | Network | SharedFile;
type Kind = "service" | Extract<GrantKind, "network" | "secret" | "config">;

const asIssues = (field: string, problem: Problem | undefined): Issue[] =>
  problem ? [issueOf(field, problem.reason, problem.remedy)] : [];

/** @param existing the object that has the name now */
const nameProblem = (scope: Scope, kind: Kind, name: string, stack: string, existing?: Owned): Problem | undefined => {
  const own = scope.user.spec!.stacks[0];
  if (stack === "")
    return {
      reason: `user ${scope.name} may only create a ${kind} in its stacks`,
      remedy: `Use a stack file, or add --label ${STACK_LABEL}=${own}`,
    };
  if (!scope.hasStack(stack)) return needsStack(scope, `stack ${stack}`, stack);
  if (existing !== undefined && scope.hasStack(stackOf(existing))) return undefined;
  if (existing !== undefined) return { ...needsStack(scope, `${kind} ${name}`, ""), remedy: "Choose another name" };
  if (scope.ownsName(name) || (kind !== "service" && scope.isGranted(kind, name))) return undefined;
  const what = `create the ${kind} ${name}, because that name does not belong to stack ${stack}`;
  if (kind !== "service") return needsGrant(scope, what, kind, name);
  return { reason: `user ${scope.name} may not ${what}`, remedy: `Begin it with ${stack}_ and no other stack's name` };
};

const labelOf = (spec: Spec): string => spec.annotations?.labels[STACK_LABEL] ?? "";

/** @param stack that of a deployment, which labels its objects itself */
export const serviceIssues = (scope: Scope, spec: ServiceSpec, stack = labelOf(spec)): Issue[] => {
  const name = specName(spec);
  const existing = scope.committed.serviceByName(name);
  return [
    ...asIssues("annotations.name", nameProblem(scope, "service", name, stack, existing)),
    ...settingIssues("ServiceSpec", spec, { scope, name, stack, before: existing?.spec, ports: spec.ports }),
  ];
};

export const networkIssues = (scope: Scope, spec: NetworkSpec, stack = labelOf(spec)): Issue[] => {
  const name = specName(spec);
  return [
    ...asIssues("annotations.name", nameProblem(scope, "network", name, stack, scope.committed.networkByName(name))),
    ...settingIssues("NetworkSpec", spec, { scope, name, stack }),
  ];
};

export const fileIssues = (scope: Scope, spec: SharedFileSpec, stack = labelOf(spec)): Issue[] => {
  const [kind, name] = [kindOfFile(spec), specName(spec)];
  return [
    ...asIssues("annotations.name", nameProblem(scope, kind, name, stack, scope.committed.fileByName(kind, name))),
    ...settingIssues("SharedFileSpec", spec, { scope, name, stack }),
  ];
};

/** Why the user may not run its own programs in this task. An admin may have given it more rights than the user has. */
export const taskIssues = (scope: Scope, { spec: task, serviceName, stack, runsAs, userNamespace }: Task): Issue[] => {
  const spec = ServiceSpec.fromPartial({});
  const name = serviceName || specName(scope.state.get("service", runsAs ?? "")?.spec);
  if (!userNamespace && getsUserNamespace(scope.state, task) && !scope.isGranted("setting", "host-namespaces")) {
    const reason = `user ${scope.name} may not enter a task that was started before user namespaces became the default`;
    return [issueOf("userNamespace", reason, `Replace it: tsctl service update --force ${name}`)];
  }
  return settingIssues("ServiceSpec", { ...spec, task }, { scope, name, stack, before: { ...spec, task } });
};

export const refuseIssues = (what: string, issues: readonly Issue[]): void => {
  if (issues.length > 0) throw validationError("forbidden", what, issues);
};

export const within = (prefix: string, issues: readonly Issue[]): Issue[] =>
  issues.map((issue) => ({ ...issue, field: `${prefix}${issue.field}` }));

type Write<T extends TableName> = { readonly before: Tables[T] | undefined; readonly after: Tables[T] | undefined };

const ofOwned = <T extends Owned>(
  scope: Scope,
  kind: string,
  { before, after }: { readonly before: T | undefined; readonly after: T | undefined },
  check: (scope: Scope, spec: NonNullable<T["spec"]>) => Issue[],
): Issue[] => {
  const what = `${kind} ${objectName(before ?? after!)}`;
  const foreign = [before, after].find((object) => object !== undefined && !scope.hasStack(stackOf(object)));
  if (foreign !== undefined) return asIssues(kind, needsStack(scope, what, stackOf(foreign)));
  // Whatever a user may not have, it may remove.
  if (after === undefined || specName(after.spec) === "" || ("pendingDelete" in after && after.pendingDelete))
    return [];
  return within(`${what}: `, check(scope, after.spec!));
};

const ofVolume = (scope: Scope, { before, after }: Write<"backup" | "restore" | "loss">): Issue[] => {
  const { volume } = (after ?? before)!;
  return scope.ownsVolume(volume) ? [] : asIssues("volume", needsVolume(scope, volume));
};

const ofHistory = (scope: Scope, { before, after }: Write<"release" | "revision">): Issue[] => {
  const { stack } = (after ?? before)!;
  return scope.hasStack(stack) ? [] : asIssues("stack", needsStack(scope, `stack ${stack}`, stack));
};

/** Deployers write no other tables. */
const WRITES: { readonly [T in TableName]?: (scope: Scope, write: Write<T>) => Issue[] } = {
  service: (scope, write) => ofOwned(scope, "service", write, serviceIssues),
  network: (scope, write) => ofOwned(scope, "network", write, networkIssues),
  file: (scope, write) => ofOwned(scope, kindOfFile((write.before ?? write.after)?.spec), write, fileIssues),
  task: (scope, { before, after }) => {
    const task = (before ?? after)!;
    if (!scope.hasStack(task.stack)) return asIssues("task", needsStack(scope, task.name, task.stack));
    const isNewRun = after !== undefined && isStandalone(after) && after.run !== before?.run;
    return isNewRun ? taskIssues(scope, after) : [];
  },
  release: ofHistory,
  revision: ofHistory,
  // Its calls only change what these say about the stack that they deploy or remove. Agents record the names of builds.
  tag: () => [],
  declaration: () => [],
  // A change of its own service may record one, even for a granted volume. Only the volume's owner ends it.
  loss: (scope, write) => (write.after ? [] : ofVolume(scope, write)),
  // Released addresses.
  lease: () => [],
  backup: ofVolume,
  restore: ofVolume,
};

const sharedNetworks = (scope: Scope, spec: ServiceSpec | undefined): string[] => [
  ...(spec?.task?.networks ?? [])
    .map(({ target }) => target)
    .filter((id) => !scope.hasStack(stackOf(scope.state.get("network", id) ?? ({ spec: undefined } as Network)))),
  ...(spec?.ports.length || spec?.routes.length ? [ANY_INGRESS] : []),
];

/**
 * The short name of a service would hide names that other stacks use on a shared network, also those of the internet. Where an
 * admin has attached the service, others may rely on the name.
 */
const privateNameNetworks = (scope: Scope, before: Service | undefined, after: Service): string[] => {
  if (scope.isGranted("alias", shortNameOf({ name: objectName(after), stack: stackOf(after) }))) return [];
  const former = sharedNetworks(scope, before?.spec);
  const added = sharedNetworks(scope, after.spec).filter((id) => !former.includes(id));
  const exists = (id: string): boolean => id === ANY_INGRESS || scope.state.get("network", id) !== undefined;
  return [...new Set([...after.privateNameNetworks, ...added])].filter(exists);
};

const confine = (tx: Tx, scope: Scope, { before, after }: Write<"service">): void => {
  if (after === undefined || after.pendingDelete) return;
  // Otherwise an update that fails on purpose would bring back what the user may not have.
  const mayReturn = after.previousSpec === undefined || serviceIssues(scope, after.previousSpec).length === 0;
  const names = privateNameNetworks(scope, before, after);
  if (!mayReturn || !sameData(names, after.privateNameNetworks))
    tx.put("service", { ...after, privateNameNetworks: names, ...(!mayReturn && { previousSpec: undefined }) });
};

/**
 * Throws `forbidden` unless a deployer may make the writes of this transaction.
 * @param committed the state without them
 */
export const admitWrites = (tx: Tx, committed: ReadTx, user: User): void => {
  const scope = new Scope(committed, user, tx);
  const issues = TABLE_NAMES.flatMap((table) => {
    const check = WRITES[table] as ((scope: Scope, write: Write<TableName>) => Issue[]) | undefined;
    const refuse = (): Issue[] => asIssues(table, needsRole(scope, `change a ${table}`));
    return [...tx.written(table)].flatMap((write) =>
      (write.before ?? write.after) ? (check ?? refuse)(scope, write) : [],
    );
  });
  refuseIssues("The change", issues);
  for (const write of [...tx.written("service")]) confine(tx, scope, write);
};
