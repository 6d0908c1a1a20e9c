// Converts Compose files to the specs of a stack. Unsupported keys are errors, which are reported together with their
// paths and lines. Harmless keys without an effect cause a warning. Reference: Compose file version 3.

import { firstOf, type Issue, TswarmError, throwIfInvalid } from "#base/errors.ts";
import type { NetworkSpec, ServiceSpec, SharedFileSpec } from "#proto/gen/types.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { withBackups } from "#specs/stack/backup.ts";
import { bridgeWarnings, withSameNodeLabels } from "#specs/stack/bridges.ts";
import { withReadLimit } from "#specs/stack/budget.ts";
import { type EnvSources, envFileOf, projectVariables } from "#specs/stack/environment.ts";
import { checkExtensions } from "#specs/stack/extensions/check.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import type { Keys } from "#specs/stack/key-set.ts";
import { FILE } from "#specs/stack/keys.ts";
import { loadStack, type StackText } from "#specs/stack/load.ts";
import { locateInFile, type Places } from "#specs/stack/locate.ts";
import { type Naming, namingWith, stackName, withStackName } from "#specs/stack/name.ts";
import { stackNetwork } from "#specs/stack/network.ts";
import type { Node } from "#specs/stack/node.ts";
import { selectServices } from "#specs/stack/profiles.ts";
import {
  addIssue,
  entries,
  type Findings,
  fields,
  MAX_FOUND,
  noFindings,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";
import { sameNameWarnings } from "#specs/stack/same-names.ts";
import { writtenSource } from "#specs/stack/service/mounts.ts";
import { relationsOf } from "#specs/stack/service/relations.ts";
import { stackService } from "#specs/stack/service/service.ts";
import type { StackService } from "#specs/stack/service/stack-service.ts";
import { withVolumesFrom } from "#specs/stack/service/volumes-from.ts";
import { secretsOnlyOfBuilds, stackFile } from "#specs/stack/shared-files.ts";
import type { Deployed } from "#specs/stack/shipping/decide.ts";
import { configSpecOf, type Project, type Shipment, shipmentsOf, withShipments } from "#specs/stack/shipping/ship.ts";
import { bindSources, isLocal, type Source } from "#specs/stack/shipping/sources.ts";
import { shippingWarnings } from "#specs/stack/shipping/warnings.ts";
import { type StackVolume, stackVolume } from "#specs/stack/volume.ts";

export type Stack = {
  readonly name: string;
  readonly networks: NetworkSpec[];
  readonly services: ServiceSpec[];
  /** Secrets and configs. */
  readonly files: SharedFileSpec[];
  readonly shipments: readonly Shipment[];
  readonly warnings: readonly string[];
  /** For `locateInFile`, which translates errors of the managers. */
  readonly places: Places;
  /** All files as one, without variables and inactive services. */
  readonly merged: Node;
  /** The user's environment with the variables of `.env`. */
  readonly env: Variables;
  /** The folder to which relative paths refer. */
  readonly directory: string | undefined;
};

const knownKeys = ({ name, supported }: Keys<string>): string =>
  `Keys of ${name}: ${Object.keys(supported).join(", ")}.`;

/**
 * Validates the specs as the managers do, after the problems of the file. Only checks that need the cluster state are
 * left to them.
 */
const checkSpecs = (places: Places, networks: readonly NetworkSpec[]): void => {
  let count = 0;
  const issuesOf = (field: string, check: () => unknown): readonly Issue[] => {
    if (count >= MAX_FOUND) return [];
    try {
      check();
      return [];
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      count += error.issues.length;
      return error.issues.map((issue) => ({ ...issue, field: `${field}.${issue.field}` }));
    }
  };
  const issues = [
    ...places.services.flatMap(({ spec }, i) => issuesOf(`services[${i}]`, () => checkServiceSpec(spec))),
    ...networks.flatMap((spec, i) => issuesOf(`networks[${i}]`, () => checkNetworkSpec(spec))),
  ];
  if (issues.length === 0) return;
  throwIfInvalid("The stack file", locateInFile(new TswarmError("invalid", "", { issues }), places).issues);
};

export type StackOptions = Naming &
  EnvSources & {
    /** Values for variables in the file and for `environment` keys without a value. */
    readonly env?: Variables;
    /** Reads a file that the stack file refers to. Throws if that is not possible. */
    readonly readFile?: (path: string) => Buffer;
    /** The active profiles. If there are none, those of the variable COMPOSE_PROFILES. */
    readonly profiles?: readonly string[];
  };

const noFiles = (): never => {
  throw new Error("other files can't be read here");
};

type KeyedNetwork = ReturnType<typeof stackNetwork> & { readonly key: string; readonly at: Value };

/** The networks in the file, and the network `default`, which exists without being mentioned. */
const networksOf = (root: Value, stack: string): KeyedNetwork[] => {
  const written = entries(valueAt(root, "networks"));
  const builtIn = { ...root, path: "networks.default" };
  return [
    ...written.map(([key, at]) => ({ key, at, ...stackNetwork(key, at, stack) })),
    ...(written.some(([key]) => key === "default")
      ? []
      : [{ key: "default", at: builtIn, ...stackNetwork("default", undefined, stack) }]),
  ];
};

/** One line, or none if there are no names. */
const listed = (what: string, names: ReadonlySet<string>): string[] =>
  names.size === 0 ? [] : [`${what}: ${firstOf([...names].sort(), "more", MAX_FOUND).join(", ")}`];

/** At the top, because later lines of the file may use them. */
const linesToAdd = ({ unset, envFile }: Findings): string[] => {
  const lines = [...unset.keys()].map((name) => `${name}=`);
  return lines.length === 0 ? [] : [`Add these lines at the top of ${envFile}, each with its value:`, ...lines];
};

/** @param others the sources of the bind mounts that are not shipped */
const describeHomePaths = (others: readonly Source[]): string[] => {
  const uses = others.flatMap((source) => source.uses).filter(({ mount }) => !mount.createSource);
  return listed(
    "Bind mounts use paths of this machine",
    new Set(uses.flatMap(({ at }) => writtenSource(at) ?? [])),
  ).map((line) => `${line}. Nodes without them reject the tasks`);
};

/** Throws if reading the files has found problems. */
export const throwIfFound = (found: Findings): void => {
  const issues = [...found.issues.values()]
    .sort((a, b) => Number(a.file > b.file) - Number(a.file < b.file) || a.line - b.line)
    .map(({ issue }) => issue);
  const hints = [...[...found.refusedIn].map(knownKeys), ...linesToAdd(found)];
  if (issues.length === MAX_FOUND) hints.unshift(`The check has stopped after ${MAX_FOUND} problems.`);
  throwIfInvalid("The stack file", [...found.unset.values(), ...issues], hints.join("\n"));
};

/** Merges stack files without replacing their variables. Only their structure is checked. */
export const mergeStackFiles = (files: readonly StackText[], options: StackOptions): Pick<Stack, "name" | "merged"> => {
  const { env: shell = {}, directory } = options;
  const readFile = withReadLimit(options.readFile ?? noFiles);
  const found = noFindings();
  const env = projectVariables({ ...options, env: shell, directory, readFile }, noFindings());
  const root = loadStack(files, { env, directory, readFile, found, keepsVariables: true });
  throwIfFound(found);
  return { name: stackName(root, namingWith(options, env)), merged: root.node };
};

/** A stack whose relative bind mounts are still as in the file. What they become depends on the cluster. */
export type Draft = Pick<Stack, "name" | "env" | "directory"> & {
  readonly root: Value;
  readonly networks: readonly KeyedNetwork[];
  readonly services: readonly StackService[];
  readonly volumes: ReadonlyMap<string, StackVolume>;
  readonly files: readonly { readonly at: Value; readonly spec: SharedFileSpec | undefined }[];
  /** The sources of bind mounts that can be shipped, and the others. */
  readonly sources: Readonly<Record<"local" | "others", readonly Source[]>>;
};

/**
 * Merges stack files, and converts them to a draft for `finishStack`. Adds the overlay network `default` if a service specifies
 * no network.
 */
export const draftStack = (texts: readonly StackText[], options: StackOptions): Draft => {
  const { env: shell = {}, directory, profiles = [] } = options;
  const readFile = withReadLimit(options.readFile ?? noFiles);
  const found = noFindings(envFileOf(options));
  const variables = projectVariables({ ...options, env: shell, directory, readFile }, found);
  const naming = namingWith(options, variables);
  const env = withStackName(variables, texts, naming, found.budget);
  const scope = { env, directory, readFile };
  const loaded = loadStack(texts, { ...scope, found });
  const active = profiles.length > 0 ? profiles : (env.COMPOSE_PROFILES ?? "").split(",").map((word) => word.trim());
  const root = selectServices(loaded, active);
  const top = fields(root, FILE);
  checkExtensions(root);
  const stack = stackName(root, naming);
  const networks = networksOf(root, stack);
  const names = new Map(networks.map((network) => [network.key, network.name]));
  const volumes = new Map(entries(top.volumes).map(([key, at]) => [key, stackVolume(key, at, stack)]));
  const filesOf = (value: Value | undefined, secret: boolean) =>
    new Map(entries(value).map(([key, at]) => [key, { at, ...stackFile(key, at, secret, stack, scope) }]));
  const [secrets, configs] = [filesOf(top.secrets, true), filesOf(top.configs, false)];
  const namesOf = (files: typeof secrets) => new Map([...files].map(([key, file]) => [key, file.name]));
  const wanted = entries(top.services);
  found.budget.spend("services", wanted.length, "services");
  const ofBuilds = secretsOnlyOfBuilds(wanted.map(([, service]) => service));
  const stored = [...secrets].flatMap(([key, secret]) => (ofBuilds.has(key) ? [] : secret));
  if (wanted.length === 0)
    addIssue(top.services ?? { ...root, path: "services" }, "there is none", "Add at least one service with an image");
  const relations = relationsOf(wanted, stack);
  const named = { networks: names, volumes, secrets: namesOf(secrets), configs: namesOf(configs) };
  const keys = new Set(entries(valueAt(loaded, "services")).map(([key]) => key));
  const separate = wanted.map(([key, at]): [string, StackService] => [
    key,
    stackService(at, { env, readFile, stack, service: key, services: keys, ...named }, relations.get(key)!),
  ]);
  // The next step follows the services from one to another, so they must not form a circle.
  throwIfFound(found);
  const services = withVolumesFrom(new Map(separate));
  const { local = [], others = [] } = Object.groupBy(bindSources(services, directory ?? "/"), (source) =>
    isLocal(source) ? "local" : "others",
  );
  return {
    name: stack,
    env,
    directory,
    root,
    networks,
    services,
    volumes,
    files: [...stored, ...configs.values()],
    sources: { local, others },
  };
};

const NOTHING: Deployed = { services: new Map(), volumes: new Set() };

/** Converts a draft to specs, and ships the files of its project. Throws `invalid` with an issue for each problem. */
export const finishStack = (draft: Draft, project: Project, deployed = NOTHING): Stack => {
  const { name: stack, env, directory, root, networks, volumes, sources } = draft;
  const { found } = root;
  const shipments = shipmentsOf(sources.local, draft.services, { stack, project, deployed, volumes });
  const services = withBackups(withShipments(draft.services, shipments), volumes.values(), found);
  throwIfFound(found);
  const shipped = shipments.map((shipment) => ({ at: shipment.source.at, spec: configSpecOf(shipment) }));
  const shared = [...draft.files, ...shipped].filter(({ spec }) => spec !== undefined);

  const used = new Set(services.flatMap(({ spec }) => spec.task?.networks.map((n) => n.target) ?? []));
  // Networks in the file are created even if no service uses them. The implicit default network is created only if
  // needed.
  const made = networks.filter(
    ({ at, name: network, spec }) => spec !== undefined && (at.node !== root.node || used.has(network)),
  );
  const places = { services, networks: made.map(({ at }) => at), files: shared.map(({ at }) => at) };
  const serviceSpecs = services.map(({ spec }) => spec);
  const networkSpecs = withSameNodeLabels(
    made.map(({ spec }) => spec!),
    serviceSpecs,
  );
  checkSpecs(places, networkSpecs);
  const fileSpecs = shared.map(({ spec }) => spec!);
  const byKind = Object.groupBy(fileSpecs, ({ secret }) => (secret ? "secrets" : "configs"));
  const ofNames = sameNameWarnings({ services: serviceSpecs, networks: networkSpecs, ...byKind });
  return {
    name: stack,
    networks: networkSpecs,
    services: serviceSpecs,
    files: fileSpecs,
    shipments,
    warnings: [
      ...listed("Ignoring unsupported options", found.ignored),
      ...firstOf([...ofNames, ...found.warnings], "more warnings"),
      ...describeHomePaths(sources.others),
      ...firstOf(shippingWarnings(shipments, sources.others, directory ?? "/"), "more warnings"),
      ...made.flatMap(({ key }, i) => bridgeWarnings(key, networkSpecs[i]!, serviceSpecs)),
    ],
    places,
    env,
    directory,
    merged: root.node,
  };
};
