// Lists what programs can use. Every item is read from the table or the code that implements it.
import type { Registry } from "@bufbuild/protobuf";
import { ERROR_CODES } from "#base/errors.ts";
import type { MetricDefinitions } from "#base/metrics.ts";
import { MANAGER_METRICS } from "#control-plane/monitoring/metrics/definitions.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { unsupportedRoutes } from "#engine-api/routes/unsupported.ts";
import { AGENT_FLAGS } from "#node-agent/config.ts";
import { AGENT_METRICS } from "#node-agent/reports/metrics/definitions.ts";
import { EVENT_REASONS } from "#proto/model/event-info.ts";
import { REASONS } from "#proto/model/reasons.ts";
import { TASK_ERRORS } from "#proto/model/task-error.ts";
import * as stackKeys from "#specs/stack/keys.ts";
import { SERVICE_KEYS } from "#specs/stack/service/service-keys.ts";
import { outputItems } from "./command-output.ts";
import { allCommands, commandItems } from "./commands.ts";
import { eventItems } from "./events.ts";
import { loadRegistry } from "./full-messages.ts";

const agentFlagItems = (): string[] =>
  Object.entries(AGENT_FLAGS).flatMap(([name, flag]) => [
    `flag tswarm-agent --${name}${flag.type === "string" ? " VALUE" : ""}`,
    ...("short" in flag ? [`flag tswarm-agent -${flag.short} for --${name}`] : []),
  ]);

/** An ignored key may become a supported one. Both are accepted. */
const stackKeyItems = (): string[] =>
  [...Object.values(stackKeys), ...Object.values(SERVICE_KEYS)].flatMap(({ name, supported, ignored = [] }) => [
    ...Object.keys(supported).map((key) => `stack-key ${name}: ${key} supported`),
    ...[...Object.keys(supported), ...ignored].map((key) => `stack-key ${name}: ${key} accepted`),
  ]);

const metricItems = (definitions: MetricDefinitions): string[] =>
  Object.entries(definitions).map(([name, { type, label }]) => `metric ${name}${label ? `{${label}}` : ""} ${type}`);

/** Each code, and each of its arguments. */
const codeItems = (kind: string, texts: Readonly<Record<string, string>>): string[] =>
  Object.entries(texts).flatMap(([code, text]) => [
    `${kind} ${code}`,
    ...(text.match(/\{\w+\}/g) ?? []).map((argument) => `${kind} ${code} ${argument}`),
  ]);

const grpcItems = (registry: Registry): string[] =>
  [...registry].flatMap((type) =>
    type.kind === "service" ? type.methods.map(({ name }) => `grpc /${type.typeName}/${name}`) : [],
  );

/** The names of parameters are not part of the API. */
const dockerRouteItems = (): string[] =>
  ROUTES.filter((route) => !unsupportedRoutes.includes(route)).map(
    ({ method, path }) => `docker-route ${method} ${path.replace(/\{\w+\}/g, "*")}`,
  );

/** One line of text for each item, such as "flag tsctl stack deploy --prune". */
export const offeredItems = async (): Promise<string[]> => {
  const registry = await loadRegistry();
  const commands = allCommands();
  const items = [
    ...commandItems(commands),
    ...(await outputItems(commands, registry)),
    ...agentFlagItems(),
    ...stackKeyItems(),
    ...metricItems({ ...AGENT_METRICS, ...MANAGER_METRICS }),
    ...(await eventItems(registry)),
    ...grpcItems(registry),
    ...codeItems("error-code", ERROR_CODES),
    ...codeItems("error-reason", REASONS),
    ...codeItems("task-error", TASK_ERRORS),
    ...codeItems("event-reason", EVENT_REASONS),
    ...dockerRouteItems(),
  ];
  return [...new Set(items)];
};
