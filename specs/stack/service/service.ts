// Converts an entry of `services:` to a service spec. Keys have the same meaning as in the compose loader of
// docker/cli.

import { EndpointMode, PullPolicy, RestartCondition, ServiceSpec, type TaskSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { presetReplicas, restartPolicy } from "#specs/policies.ts";
import type { Placed, StackScope } from "#specs/settings/setting.ts";
import { GROUPS, valueAt, withValue } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";
import { quotaCpus, withComposeKeys } from "#specs/stack/compose-keys.ts";
import { addIssue, flag, isNothing, missing, text, type Value } from "#specs/stack/reader.ts";
import { envFiles } from "#specs/stack/service/env-files.ts";
import type { Relations } from "#specs/stack/service/relations.ts";
import { type LookUp, lookUp } from "#specs/stack/service/service-keys.ts";
import type { StackService } from "#specs/stack/service/stack-service.ts";
import { extensionPorts } from "#specs/stack/service/x-ports.ts";
import { unlessSwitchedOff } from "#specs/stack/switched-off.ts";

const SHORT_RESTART = /^(?:(always|unless-stopped)|(no)|on-failure(?::(\d{1,9}))?)$/;

/** Reads `restart`. "on-failure:3" means at most three attempts. */
const shortRestart = (value: Value | undefined): TaskSpec["restart"] => {
  const written = text(value);
  if (value === undefined || written === "") return undefined;
  const match = SHORT_RESTART.exec(written);
  if (match === null) {
    addIssue(value, `is "${written}"`, "Use always, unless-stopped, no or on-failure, or deploy.restart_policy");
    return undefined;
  }
  const [, always, never, attempts = "0"] = match;
  if (always !== undefined) return restartPolicy({});
  if (never !== undefined) return restartPolicy({ condition: RestartCondition.RESTART_NONE });
  return restartPolicy({ condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: Number(attempts) });
};

/**
 * Reads all settings that are lists. Several keys may fill the same list: `volumes` and `tmpfs` both contain mounts.
 */
const readLists = (at: LookUp, scope: StackScope): StackService["lists"] => {
  const lists = new Map<string, readonly Placed<unknown>[]>();
  for (const { field, type, stack } of SETTINGS)
    if (stack !== undefined && type.shape === "list")
      lists.set(field, [...(lists.get(field) ?? []), ...type.fromStack(at(stack), scope)]);
  lists.set("ports", [...lists.get("ports")!, ...extensionPorts(at("x-ports"))]);
  return lists;
};

const withLists = (base: ServiceSpec, lists: StackService["lists"]): ServiceSpec => {
  let spec = base;
  for (const { field, type } of SETTINGS) {
    const placed = lists.get(field) ?? [];
    if (type.shape === "list" && placed.length > 0)
      spec = withValue(spec, field, type.of(placed.map(({ item }) => item)));
  }
  return spec;
};

const withScalars = (base: ServiceSpec, at: LookUp): ServiceSpec => {
  let spec = base;
  for (const { field, type, stack } of SETTINGS) {
    const written = stack === undefined || type.shape === "list" ? undefined : unlessSwitchedOff(at(stack));
    if (type.shape === "list" || isNothing(written)) continue;
    const value = type.fromStack(written);
    if (value !== undefined) spec = withValue(spec, field, value);
  }
  return spec;
};

/** Creates the nested messages of the spec whose mapping exists in the file, even if it is empty. */
const withGroups = (base: ServiceSpec, at: LookUp): ServiceSpec => {
  let spec = base;
  for (const [field, { stack, blank }] of Object.entries(GROUPS))
    if (stack !== undefined && !isNothing(at(stack))) spec = withValue(spec, field, blank());
  return spec;
};

const restart = (at: LookUp, isAwaited: boolean): TaskSpec["restart"] => {
  const short = at("restart");
  const preset = isAwaited ? restartPolicy({ condition: RestartCondition.RESTART_ON_FAILURE }) : undefined;
  if (isNothing(at("deploy.restart_policy"))) return shortRestart(short) ?? preset;
  if (!isNothing(short)) short.found.ignored.add("restart (deploy.restart_policy is used instead)");
  return undefined;
};

/** Reads a service. Its name is `stack_service`. On its networks, it can also be reached by its key in the file. */
export const stackService = (value: Value, scope: StackScope, relations: Relations): StackService => {
  const { dependsOn, isAwaited, aliases } = relations;
  const at = lookUp(value);
  const lists = withComposeKeys(readLists(at, scope), at, aliases);
  const isBuilt = !isNothing(at("build"));
  // If the service still has `extends`, there is an issue for it.
  if (text(at("image")) === "" && !isBuilt && isNothing(at("extends")))
    addIssue(at("image") ?? missing(value, "image"), "is missing", "Specify the image, or how to build it");
  const base = ServiceSpec.fromPartial({
    annotations: { name: `${scope.stack}_${scope.service}` },
    task: { container: { openStdin: flag(at("stdin_open")) }, restart: restart(at, isAwaited) },
    replicas: presetReplicas(text(at("deploy.mode"))),
    endpointMode: EndpointMode.VIP,
    dependsOn: [...dependsOn],
  });
  let spec = withScalars(withLists(withGroups(base, at), lists), at);
  const domain = text(at("domainname"));
  if (domain !== "")
    spec = withValue(spec, "task.container.sysctls", { [DOMAIN_SYSCTL]: domain, ...spec.task!.container!.sysctls });
  const quota = quotaCpus(at);
  if (quota > 0 && !spec.task!.limits?.nanoCpus) spec = withValue(spec, "task.limits.nanoCpus", quota);
  // The name that Compose gives the image. No registry has it.
  if (isBuilt && spec.task!.container!.image === "") {
    spec = withValue(spec, "task.container.image", `${scope.stack}-${scope.service}`.toLowerCase());
    spec = withValue(spec, "task.container.pullPolicy", PullPolicy.PULL_NEVER);
  }
  const labels = { ...envFiles(at("label_file"), scope), ...spec.task!.container!.labels };
  spec = withValue(spec, "task.container.labels", labels);
  for (const field of ["annotations.labels", "task.container.labels"])
    spec = withValue(spec, field, { ...valueAt(spec, field), [STACK_LABEL]: scope.stack });
  const env = { ...envFiles(at("env_file"), scope), ...spec.task!.container!.env };
  return { spec: withValue(spec, "task.container.env", env), at: value, lists, isBuilt };
};
