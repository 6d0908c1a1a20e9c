import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import type { Setting } from "#specs/settings/setting.ts";
import { GROUPS, valueAt } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";
import type { Verb } from "#tsctl/cli.ts";
import { findEach } from "#tsctl/output/each.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";
import { modeText } from "#tsctl/output/services.ts";
import { portLines } from "#tsctl/service/ports.ts";
import { lastRunText, nextRunText } from "#tsctl/service/runs.ts";
import { describeUpdate } from "#tsctl/service/update-status.ts";

/** Settings that `pretty` shows itself, in more detail. */
const ELSEWHERE = new Set(["annotations.labels", "serviceMode", "replicas", "maxConcurrent", "ports"]);

const groupOf = (field: string): string => field.slice(0, Math.max(field.lastIndexOf("."), 0));

/** Formats the value as flags accept it. Undefined if it is not set. */
const rendered = (spec: ServiceSpec, { field, type }: Setting): string | readonly string[] | undefined => {
  const value = valueAt(spec, field);
  if (value === undefined) return undefined;
  if (type.shape === "list") return type.items(value).map((item) => type.render(item));
  const { title, blank } = GROUPS[groupOf(field)] ?? {};
  const unset = title === undefined ? (blank?.() as Record<string, unknown>)?.[field.split(".").at(-1)!] : undefined;
  return value === unset ? undefined : type.render(value);
};

/** Formats settings that belong together as one line: "parallelism=1, delay=0s, …". */
const groupLine = (spec: ServiceSpec, group: string, title: string): string =>
  SETTINGS.filter(({ field }) => groupOf(field) === group)
    .map((setting) => `${setting.service!.slice(`--${title}-`.length)}=${rendered(spec, setting) ?? ""}`)
    .join(", ");

/** A line for each setting that has a value, in the order of the table of settings. */
const settingLines = (spec: ServiceSpec): [string, unknown][] => {
  const lines = new Map<string, unknown>();
  for (const setting of SETTINGS) {
    const group = groupOf(setting.field);
    const title = GROUPS[group]?.title;
    if (ELSEWHERE.has(setting.field) || lines.has(title ?? setting.title)) continue;
    if (title === undefined) lines.set(setting.title, rendered(spec, setting));
    else if (valueAt(spec, group) !== undefined) lines.set(title, groupLine(spec, group, title));
  }
  return [...lines];
};

/** Replaces ids of networks with their names, and adds the digest to the image. */
const readable = (spec: ServiceSpec, nameOf: (id: string) => string): ServiceSpec => {
  const { task } = spec;
  if (task?.container === undefined) return spec;
  const { image, imageDigest } = task.container;
  return {
    ...spec,
    task: {
      ...task,
      networks: task.networks.map((attached) => ({ ...attached, target: nameOf(attached.target) })),
      container: { ...task.container, image: imageDigest === "" ? image : `${image}@${imageDigest}` },
    },
  };
};

/** "global" or "replicated job, 5 replicas, 2 at the same time". */
const modeLine = (spec: ServiceSpec | undefined): string => {
  const mode = modeText(spec?.serviceMode);
  const concurrent = spec?.maxConcurrent ? `, ${spec.maxConcurrent} at the same time` : "";
  return isGlobal(spec) ? mode : `${mode}, ${spec?.replicas} replicas${concurrent}`;
};

/** "2027-01-11T02:00:00.000Z, in 14 hours". */
const nextRunLine = (service: Service, now: number): string => {
  const text = nextRunText(service, now);
  return text === "" ? "" : `${new Date(service.runs!.nextAt).toISOString()}, ${text}`;
};

const pretty = (service: Service, networks: ReadonlyMap<string, string>, now: number): string => {
  const { spec } = service;
  const name = (id: string) => networks.get(id) ?? id;
  return renderFields([
    ["ID", service.id],
    ["Name", specName(spec)],
    ["Labels", spec?.annotations?.labels],
    ["Service mode", modeLine(spec)],
    ["Update status", describeUpdate(service, now)],
    ["Waits for", service.waitsFor],
    ["Last run", lastRunText(service, now)],
    ["Next run", nextRunLine(service, now)],
    ...(spec === undefined ? [] : settingLines(readable(withEffectivePolicies(service), name))),
    ["Ports", portLines(service.ports)],
    ["Virtual IPs", service.vips.map((v) => `${name(v.networkId)} ${[v.ipv4, v.ipv6].filter(Boolean).join(" ")}`)],
  ]);
};

export const serviceInspect: Verb = (noun, cli) =>
  inspectOptions("{{.Spec.Replicas}}", noun.command("inspect").description("Show details of services"))
    .argument("<service...>", "name, id or unique prefix of an id")
    .option("--pretty", "show as text")
    .action(async (refs: string[], options: InspectOptions & { pretty?: true }) => {
      const control = await cli.control();
      const services = await findEach(cli, refs, async (ref) => (await control.getService({ ref })).service!);
      if (!options.pretty)
        return printWithDockerPaths(
          cli,
          services.map((service) => plain({ ...service, spec: withEffectivePolicies(service) })),
          options,
          (docker) => docker.serviceViews(cli, services),
        );
      const { networks } = await control.listNetworks({ filters: [] });
      const names = new Map(networks.map((n) => [n.id, objectName(n)]));
      for (const service of services) cli.out.write(pretty(service, names, cli.now()));
    });
