// Docker's templates in the hostname, environment and mounts of a service, such as "{{.Node.Hostname}}-{{.Task.Slot}}".
// Reference: docker service create, "Create services using templates"; swarmkit template/context.go.

import { TemplateError } from "#base/template/error.ts";
import { type Budget, executeTemplate } from "#base/template/execute.ts";
import { format, GO_FUNCTIONS, type TemplateFunction, type TemplateFunctions } from "#base/template/functions.ts";
import { parseTemplate } from "#base/template/parse.ts";
import {
  type ContainerSpec,
  type ExpandedTemplates,
  Node,
  Service,
  type ServiceSpec,
  Task,
  type TemplateObjects,
} from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { machineArchitecture } from "#proto/model/platforms.ts";
import { checkAllFields } from "./all-fields.ts";
import type { Issues } from "./issues.ts";

/** The objects that templates can refer to. */
export type TemplateScope = { readonly service: Service; readonly node: Node; readonly task: Task };

/** The service and node with only the fields that `dataOf` uses. */
export const templateObjects = ({ id, spec }: Service, node: Node): TemplateObjects => {
  const annotations = { name: specName(spec), labels: spec?.annotations?.labels ?? {} };
  const { hostname = "", os = "", arch = "" } = node.description ?? {};
  return {
    service: Service.fromPartial({ id, spec: { annotations } }),
    node: Node.fromPartial({ id: node.id, description: { hostname, os, arch } }),
  };
};

/** The fields of templates. */
const dataOf = ({ service, node, task }: TemplateScope) => ({
  Service: { ID: service.id, Name: specName(service.spec), Labels: service.spec?.annotations?.labels ?? {} },
  Node: {
    ID: node.id,
    Hostname: node.description?.hostname ?? "",
    Platform: {
      OS: node.description?.os ?? "",
      Architecture: machineArchitecture(node.description?.arch ?? ""),
    },
  },
  Task: { ID: task.id, Name: task.name, Slot: task.fixedNodeId || String(task.slot) },
});

const fieldOf = (value: unknown, name: string): unknown => {
  if (typeof value === "object" && value !== null && Object.hasOwn(value, name))
    return (value as Readonly<Record<string, unknown>>)[name];
  throw new Error(`there is no field .${name}`);
};

export const MAX_LENGTH = 1 << 20;

/** In services, `join` begins with the separator. In `--format` it ends with it. */
const join: TemplateFunction = (given, ...texts) => {
  const separator = format(given);
  if (separator.length * (texts.length - 1) > MAX_LENGTH) throw new Error("it creates too much text");
  return texts.map(format).join(separator);
};

const FUNCTIONS: TemplateFunctions = { ...GO_FUNCTIONS, join };

const TEMPLATE_REMEDY =
  "In templates, use .Service.ID, .Service.Name, .Service.Labels, .Node.ID, .Node.Hostname, .Node.Platform.OS, " +
  '.Node.Platform.Architecture, .Task.ID, .Task.Name, .Task.Slot, index .Service.Labels "KEY" or join "-" A B';

/** It comes first, because most errors in variables are about braces that were meant for the program. */
const LITERAL_BRACES = 'two braces begin a template. If they are meant for the program, write {{"{{"}} instead';

/** For all templates of a container together, because the managers expand them and must not be busy for long. */
export const newBudget = (): Budget => ({ steps: 50_000, length: MAX_LENGTH });

/** @param position where the template is wrong. The reason begins with it, and may quote the template. */
type Fail = (reason: string, position?: string) => void;

/**
 * Expands the templates in a text. If one of them is invalid, calls `fail` with the reason and returns the text
 * unchanged.
 */
export const expandText = (
  text: string,
  scope: TemplateScope,
  fail?: Fail,
  budget = newBudget(),
  functions = FUNCTIONS,
): string => {
  if (!text.includes("{{")) return text;
  try {
    const template = parseTemplate(text, Object.keys(functions));
    return executeTemplate(template, dataOf(scope), { functions, fieldOf, budget });
  } catch (error) {
    // The stack is too small. How deep a template may be nested differs between calls, so a template that was accepted
    // can fail here when its service is scheduled.
    if (error instanceof RangeError) fail?.("it is nested too deeply");
    else if (error instanceof TemplateError) fail?.(error.message, error.position);
    else throw error;
    return text;
  }
};

/**
 * Expands the templates in the fields of a container. Returns undefined if there are none.
 * @param fail is called with the field, such as "env.NODE", and the reason if a template is invalid
 */
export const expandTemplates = (
  { hostname, env, mounts }: ContainerSpec,
  scope: TemplateScope,
  fail?: (field: string, reason: string, position?: string) => void,
): ExpandedTemplates | undefined => {
  const ofMounts = mounts.flatMap(({ source, target, driverOpts }) => [source, target, ...Object.values(driverOpts)]);
  const texts = [hostname, ...Object.values(env), ...ofMounts];
  if (!texts.some((text) => text.includes("{{"))) return undefined;
  const budget = newBudget();
  const expand = (field: string, text: string): string =>
    expandText(text, scope, (reason, position) => fail?.(field, reason, position), budget);
  const expandAll = (field: string, values: Record<string, string>): Record<string, string> =>
    Object.fromEntries(Object.entries(values).map(([name, value]) => [name, expand(`${field}.${name}`, value)]));
  return {
    hostname: expand("hostname", hostname),
    env: expandAll("env", env),
    mounts: mounts.map((mount, i) => ({
      ...mount,
      source: expand(`mounts[${i}].source`, mount.source),
      target: expand(`mounts[${i}].target`, mount.target),
      driverOpts: expandAll(`mounts[${i}].driverOpts`, mount.driverOpts),
    })),
  };
};

/** What templates in secrets and configs can use besides `TemplateScope`. All are found by their names. */
export type FileScope = {
  env(name: string): string | undefined;
  /** The content of another secret or config of the container. The name is its `target`. */
  secret(target: string): string | undefined;
  config(target: string): string | undefined;
};

const found =
  (kind: string, find: (name: string) => string | undefined): TemplateFunction =>
  (name) => {
    const value = find(format(name));
    // Without the name: it may be the content of a secret or variable, and errors of tasks are in events.
    if (value === undefined) throw new Error(`the container has no ${kind} with this target`);
    return value;
  };

/** Expands the template in a secret or config. Calls `fail` if it is invalid. */
export const expandFile = (text: string, scope: TemplateScope, files: FileScope, fail: Fail): string =>
  expandText(text, scope, fail, newBudget(), {
    ...FUNCTIONS,
    env: (name) => files.env(format(name)) ?? "",
    secret: found("secret", files.secret),
    config: found("config", files.config),
  });

/**
 * A scope for tests of templates before a task exists. All values that the spec does not determine have `length`
 * characters.
 */
const scopeOf = (spec: ServiceSpec, length: number): TemplateScope => {
  const text = "x".repeat(length);
  return {
    service: Service.fromPartial({ id: text, spec }),
    node: Node.fromPartial({ id: text, description: { hostname: text, os: text, arch: text } }),
    task: Task.fromPartial({ id: text, name: text, slot: 1 }),
  };
};

/** The maximum length of a hostname. */
const LONGEST = 253;

/**
 * Validates the templates of a service before it has tasks.
 * @return its container, expanded with the shortest possible values. A problem with these would affect every task.
 */
export const checkTemplates = (issues: Issues, spec: ServiceSpec): ContainerSpec => {
  const container = spec.task!.container!;
  let failed = false;
  const fail = (field: string, reason: string, position?: string): void => {
    failed = true;
    // The reason may quote a password.
    const ofVariable = `${LITERAL_BRACES}. The template is invalid${position ? ` at ${position}` : `: ${reason}`}`;
    issues.add(`task.container.${field}`, field.startsWith("env.") ? ofVariable : reason, TEMPLATE_REMEDY);
  };
  const shortest = expandTemplates(container, scopeOf(spec, 1), fail);
  if (shortest === undefined) return container;
  const longest = failed ? undefined : expandTemplates(container, scopeOf(spec, LONGEST), fail);
  if (longest !== undefined) checkAllFields("The service with expanded templates", longest);
  return { ...container, ...shortest };
};
