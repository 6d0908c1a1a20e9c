// Converts flags to a new service spec, or applies them to an existing one. Reports all wrong flags at once.

import { issueOf, throwIfInvalid } from "#base/errors.ts";
import { EndpointMode, ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { MAX_ENTRIES } from "#specs/all-fields.ts";
import { type FlagReader, flagReader } from "#specs/flags/amounts.ts";
import { refuseFlagsBesideLabels, withoutPolicyParts } from "#specs/flags/policy.ts";
import { presetReplicas } from "#specs/policies.ts";
import { isSetByLabels, withoutLabelPolicy } from "#specs/policy/labels.ts";
import { flagsOf, type SettingCommand, type SettingFlag } from "#specs/settings/flags.ts";
import type { FlagContext, List } from "#specs/settings/setting.ts";
import { valueAt, withValue } from "#specs/settings/spec-path.ts";

/** The values of flags by the names that commander gives them, such as "envAdd" for `--env-add`. */
export type Flags = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

const written = (flags: Flags, { key, setting: { type } }: SettingFlag): readonly string[] => {
  const value = flags[key];
  if (value === undefined) return [];
  const values = typeof value === "object" ? value : [String(value)];
  return type.shape === "list" && type.accepts ? values.filter(type.accepts) : values;
};

type AnyList = List<unknown, unknown>;

/** Removes items from a list of the spec. Returns the same object if there were none. */
const without = (
  spec: ServiceSpec,
  field: string,
  type: AnyList,
  isRemoved: (item: unknown) => boolean,
): ServiceSpec => {
  const value = valueAt(spec, field);
  const items = value === undefined ? [] : type.items(value);
  const left = items.filter((item) => !isRemoved(item));
  return left.length === items.length ? spec : withValue(spec, field, type.of(left));
};

/** Removes the items of a `--…-rm` flag. For a flag that adds to a list with an opposite, removes the items there. */
const removeItems = (base: ServiceSpec, flag: SettingFlag, flags: Flags, context: FlagContext, read: FlagReader) => {
  const { setting, long, action } = flag;
  const type = setting.type as AnyList;
  let spec = base;
  for (const item of written(flags, flag)) {
    const isRemoved = type.removes(read, long, item, context);
    const after = without(spec, action === "remove" ? setting.field : setting.opposite!, type, isRemoved);
    if (action === "remove" && after === spec) context.missing?.add(`${long} ${item}`);
    spec = after;
  }
  return spec;
};

/** @param before the spec without the changes of other flags */
const setOrAdd = (
  spec: ServiceSpec,
  before: ServiceSpec,
  flag: SettingFlag,
  flags: Flags,
  context: FlagContext,
  read: FlagReader,
) => {
  const { setting, long } = flag;
  const { field, type, opposite } = setting;
  const hadOpposite = (item: string): boolean =>
    opposite !== undefined &&
    without(before, opposite, type as AnyList, (type as AnyList).removes(read, long, item, context)) !== before;
  const given = written(flags, flag).filter((item) => !hadOpposite(item));
  if (given.length === 0) return spec;
  if (type.shape === "scalar") {
    const value = type.fromFlag(read, long, given.at(-1)!);
    return value === undefined ? spec : withValue(spec, field, value);
  }
  const value = valueAt(spec, field);
  const existing = value === undefined ? [] : type.items(value);
  const added: unknown[] = [];
  for (const item of given) {
    added.push(...type.fromFlag(read, long, item, context, existing));
    // Only ranges yield more entries than there are flags. Other entries may still replace each other.
    if (added.length <= Math.max(MAX_ENTRIES, given.length)) continue;
    read.issues.push(issueOf(long, `it has more than ${MAX_ENTRIES} entries`, "Use fewer or smaller ranges"));
    return spec;
  }
  const items = type.add(existing, added, read, long, context);
  return withValue(spec, field, type.of(items));
};

const apply = (base: ServiceSpec, command: SettingCommand, flags: Flags, context: FlagContext): ServiceSpec => {
  const read = flagReader();
  const known = flagsOf(command);
  const removing = known.filter(({ action, setting }) => action === "remove" || setting.opposite !== undefined);
  let spec = removing.reduce((left, flag) => removeItems(left, flag, flags, context, read), base);
  for (const flag of known) if (flag.action !== "remove") spec = setOrAdd(spec, base, flag, flags, context, read);
  throwIfInvalid("The command", read.issues);
  return spec;
};

/** Creates the spec of a service or standalone container. Throws `invalid` naming every wrong flag. */
export const newServiceSpec = (
  image: string,
  args: readonly string[],
  flags: Flags,
  context: FlagContext,
  command: "service create" | "run" = "service create",
): ServiceSpec => {
  const base = ServiceSpec.fromPartial({
    annotations: { name: String(flags.name ?? "") },
    task: { container: { image, args: [...args] }, placement: {} },
    replicas: presetReplicas(flags.mode as string | undefined),
    endpointMode: EndpointMode.VIP,
  });
  return apply(base, command, flags, context);
};

/** Applies the flags of `service update` to a spec. Throws `invalid` naming every wrong flag. */
export const changedServiceSpec = (current: ServiceSpec, flags: Flags, context: FlagContext): ServiceSpec => {
  const changesLogging = flags.logDriver !== undefined || flags.logOpt !== undefined;
  const hasLogging = current.task?.container?.logging !== undefined;
  // Options only make sense with their driver, so a new driver or new options replace all options, as in Docker.
  const base = changesLogging && hasLogging ? withValue(current, "task.container.logging.options", {}) : current;
  // Without a schedule, its time zone and overlap policy have no meaning.
  const scheduled = flags.schedule === "" ? withValue(base, "schedule", undefined) : base;
  const parts = (flags.policyRm ?? []) as readonly string[];
  const opened = withoutPolicyParts(withoutLabelPolicy(scheduled), parts, context.missing);
  const stack = current.annotations?.labels[STACK_LABEL] ?? "";
  let spec = apply(opened, "service update", flags, { ...context, stack });
  if (isSetByLabels(current)) refuseFlagsBesideLabels(spec, flags);
  // Clear the digest, so that the managers pin the new image.
  if (flags.image !== undefined) spec = withValue(spec, "task.container.imageDigest", "");
  if (flags.force) spec = withValue(spec, "task.forceUpdate", (spec.task?.forceUpdate ?? 0) + 1);
  return spec;
};
