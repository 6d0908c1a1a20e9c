// Reads the key `build` of services (Compose Build Specification). Only `stack deploy --build` needs it, so its problems don't stop
// the deployment of images that were built in another way.
import { ownValue } from "#base/own-value.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { withLatest } from "#specs/image-filters.ts";
import { ulimits } from "#specs/settings/lists.ts";
import type { StackScope } from "#specs/settings/setting.ts";
import { keys } from "#specs/stack/key-set.ts";
import { USED_FILE } from "#specs/stack/keys.ts";
import { extraHosts } from "#specs/stack/lists.ts";
import { type Stack, throwIfFound } from "#specs/stack/parse.ts";
import { placeText } from "#specs/stack/place.ts";
import {
  addIssue,
  fields,
  flag,
  isNothing,
  items,
  noFindings,
  pairs,
  sizeBytes,
  text,
  textOrList,
  texts,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";
import type { StackService } from "#specs/stack/service/stack-service.ts";
import { stackFile } from "#specs/stack/shared-files.ts";
import { isFalse } from "#specs/stack/switched-off.ts";

const ELSEWHERE = "Remove it, or build the image with another builder";

const BUILD = keys(
  "build",
  [
    "context",
    "additional_contexts",
    "dockerfile",
    "dockerfile_inline",
    "args",
    "target",
    "labels",
    "tags",
    "secrets",
    "ssh",
    "network",
    "extra_hosts",
    "shm_size",
    "ulimits",
    "no_cache",
    "pull",
    "platforms",
    "privileged",
    "provenance",
    "sbom",
  ],
  {
    ignored: ["cache_from", "cache_to", "isolation"],
    refused: {
      entitlements: ELSEWHERE,
      no_cache_filter: "Write no_cache: true",
    },
  },
);

export type ServiceBuild = {
  readonly service: string;
  /** The key and its line, for errors. */
  readonly place: string;
  readonly context: string;
  /** As for the flag `--build-context`. */
  readonly contexts: Readonly<Record<string, string>>;
  /** Absolute, or relative to the context. Empty for the default. */
  readonly dockerfile: string;
  /** As for the flag `--ssh`. */
  readonly ssh: readonly string[];
  readonly start: Partial<BuildStart> & Pick<BuildStart, "names" | "dockerfileText">;
};

type Scope = Pick<StackScope, "env" | "readFile">;

const secretOf = (at: Value, root: Value, scope: Scope): [string, Buffer] => {
  const { source, target } = at.node.kind === "text" ? { source: at, target: undefined } : fields(at, USED_FILE);
  const key = text(source);
  const defined = valueAt(valueAt(root, "secrets"), key);
  const data = defined && stackFile(key, defined, true, "", scope).spec?.data;
  if (data === undefined)
    addIssue(
      at,
      `secret "${key}" is external or not defined`,
      "Define it under `secrets`, with `file` or `environment`",
    );
  return [text(target) || key, data ?? Buffer.alloc(0)];
};

/** Of several platforms, that of the node is built, unless the service names one. */
const platformOf = (service: Value, platforms: Value | undefined): string => {
  const listed = texts(platforms);
  if (listed.length > 1) service.found.warnings.add(`${platforms!.path}: only one platform is built`);
  return text(valueAt(service, "platform")) || (listed.length === 1 ? listed[0]! : "");
};

const sshOf = (value: Value | undefined): string[] =>
  value?.node.kind === "mapping" ? Object.entries(pairs(value)).map((pair) => pair.join("=")) : textOrList(value);

/** The value `service:NAME` of a further context stands for the image of that service. */
const SERVICE = /^service:(.*)$/s;

const contextsOf = (at: Value | undefined, services: readonly StackService[]): Record<string, string> => {
  const sourceOf = (value: string): string => {
    const name = SERVICE.exec(value)?.[1];
    const service = services.find(({ at }) => keyOf(at) === name);
    if (name !== undefined && service === undefined) addIssue(at!, `there is no service ${name}`, "Check the name");
    return service === undefined ? value : `docker-image://${service.spec.task!.container!.image}`;
  };
  return Object.fromEntries(Object.entries(pairs(at)).map(([name, value]) => [name, sourceOf(value)]));
};

const keyOf = (service: Value): string => service.path.replace(/^services\./, "");

const serviceBuild = (
  { spec, at: written }: StackService,
  all: readonly StackService[],
  root: Value,
  scope: Scope,
): ServiceBuild => {
  const service = { ...written, found: root.found };
  const at = valueAt(service, "build")!;
  const given = fields(at.node.kind === "text" ? undefined : at, BUILD);
  const context = text(at.node.kind === "text" ? at : given.context) || ".";
  if (/^(?:[a-z]+:\/\/|git@)/.test(context))
    addIssue(given.context ?? at, "a URL as the context is not supported", "Download it, and name its folder");
  if (!isNothing(given.dockerfile) && !isNothing(given.dockerfile_inline))
    addIssue(given.dockerfile_inline, "conflicts with dockerfile", "Remove one of them");
  for (const option of [given.privileged, given.provenance, given.sbom])
    if (!isNothing(option) && !isFalse(option)) addIssue(option, "is not supported", ELSEWHERE);
  const { image } = spec.task!.container!;
  if (image.includes("@")) addIssue(at, `the image ${image} has a digest`, "Remove the digest, or `build`");
  const network = text(given.network);
  return {
    service: spec.annotations!.name,
    place: `${at.path}, ${placeText(at)}`,
    context,
    contexts: contextsOf(given.additional_contexts, all),
    dockerfile: text(given.dockerfile),
    ssh: sshOf(given.ssh),
    start: {
      names: [...new Set([image, ...texts(given.tags)].map(withLatest))],
      dockerfileText: text(given.dockerfile_inline),
      args: pairs(given.args, (name) => ownValue(scope.env, name)),
      labels: pairs(given.labels),
      target: text(given.target),
      secrets: Object.fromEntries(items(given.secrets).map((secret) => secretOf(secret, root, scope))),
      network: network === "default" ? "" : network,
      hosts: extraHosts(given.extra_hosts).map(({ item }) => item),
      shmSizeBytes: sizeBytes(given.shm_size) ?? 0,
      ulimits: ulimits.fromStack(given.ulimits, scope as StackScope).map(({ item }) => item),
      noCache: flag(given.no_cache),
      pull: flag(given.pull),
      platform: platformOf(service, given.platforms),
    },
  };
};

/** In the order of the file, but after their dependencies, whose images may be their bases. */
const inBuildOrder = (services: readonly StackService[]): StackService[] => {
  const waiting = new Map(services.map((service) => [service.spec.annotations!.name, service]));
  const visit = (name: string): StackService[] => {
    const service = waiting.get(name);
    waiting.delete(name);
    if (service === undefined) return [];
    const contexts = valueAt(valueAt(service.at, "build"), "additional_contexts");
    const keys = Object.values(pairs(contexts)).map((value) => SERVICE.exec(value)?.[1]);
    const bases = services.filter(({ at }) => keys.includes(keyOf(at))).map(({ spec }) => spec.annotations!.name);
    return [...[...service.spec.dependsOn.map((other) => other.service), ...bases].flatMap(visit), service];
  };
  return [...waiting.keys()].flatMap(visit);
};

/** Throws `invalid` with an issue for each problem. */
export const stackBuilds = (
  { places, merged }: Pick<Stack, "places" | "merged">,
  scope: Scope,
): { readonly builds: readonly ServiceBuild[]; readonly warnings: readonly string[] } => {
  const found = noFindings(places.services[0]?.at.found.envFile);
  const root: Value = { node: merged, file: "", line: 1, column: 1, path: "", found };
  const built = inBuildOrder(places.services).filter(({ isBuilt }) => isBuilt);
  const builds = built.map((service) => serviceBuild(service, places.services, root, scope));
  throwIfFound(found);
  const warnings = [...found.warnings];
  if (found.ignored.size > 0) warnings.push(`Ignoring unsupported options of builds: ${[...found.ignored].join(", ")}`);
  return { builds, warnings };
};
