// Checks requests and answers against Docker's specification. `schema.json` is made by scripts/engine-api-schema.ts.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";

type Schema = {
  readonly $ref?: string;
  readonly type?: string;
  readonly allOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly enum?: readonly unknown[];
  readonly pattern?: string;
  readonly "x-nullable"?: boolean;
};
type Parameter = { readonly name: string; readonly in: string; readonly schema?: Schema };
type Operation = {
  readonly parameters?: readonly Parameter[];
  readonly responses: Readonly<Record<string, { readonly schema?: Schema }>>;
};
type Specification = {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly definitions: Readonly<Record<string, Schema>>;
};

const specification: Specification = JSON.parse(readFileSync(join(import.meta.dirname, "schema.json"), "utf8"));

/** Fields of API 1.44 that later versions have removed from the specification. */
const FORMER = new Set([
  ..."Bridge HairpinMode LinkLocalIPv6Address LinkLocalIPv6PrefixLen SecondaryIPAddresses SecondaryIPv6Addresses".split(
    " ",
  ),
  ..."EndpointID Gateway GlobalIPv6Address GlobalIPv6PrefixLen IPAddress IPPrefixLen IPv6Gateway MacAddress".split(" "),
  ..."BridgeNfIptables BridgeNfIp6tables AllowNondistributableArtifactsCIDRs".split(" "),
  ..."AllowNondistributableArtifactsHostnames Expected Container ContainerConfig VirtualSize".split(" "),
]);

/** Follows references, and merges the parts of `allOf`. */
const resolve = (schema: Schema): Schema => {
  if (schema.$ref !== undefined) {
    const name = schema.$ref.slice("#/definitions/".length);
    return { ...resolve(specification.definitions[name]!), ...(schema["x-nullable"] && { "x-nullable": true }) };
  }
  if (schema.allOf === undefined) return schema;
  const parts = schema.allOf.map(resolve);
  return {
    ...Object.assign({}, ...parts),
    ...schema,
    properties: Object.assign({}, ...parts.map((part) => part.properties), schema.properties),
    required: parts.flatMap((part) => part.required ?? []),
  };
};

const typeOf = (value: unknown): string => {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  return Number.isInteger(value) ? "integer" : typeof value;
};

const problems = (given: Schema, value: unknown, path: string): string[] => {
  const schema = resolve(given);
  const type = schema.type ?? (schema.properties ? "object" : undefined);
  const actual = typeOf(value);
  // Docker is written in Go, where an empty list or map can be null.
  if (actual === "null")
    return schema["x-nullable"] || ["array", "object", undefined].includes(type)
      ? []
      : [`${path} is null, not ${type}`];
  if (type !== undefined && actual !== type && !(type === "number" && actual === "integer"))
    return [`${path} is ${actual}, not ${type}`];
  if (schema.enum && !schema.enum.some((allowed) => isDeepStrictEqual(allowed, value)))
    return [`${path} is ${JSON.stringify(value)}, not in the enum`];
  if (schema.pattern !== undefined && !new RegExp(schema.pattern).test(String(value)))
    return [`${path} does not match ${schema.pattern}`];
  if (actual === "array")
    return (value as unknown[]).flatMap((item, i) =>
      schema.items ? problems(schema.items, item, `${path}[${i}]`) : [],
    );
  if (actual !== "object") return [];
  const { properties, additionalProperties, required = [] } = schema;
  const missing = required
    .filter((key) => !Object.hasOwn(value as object, key))
    .map((key) => `${path}.${key} is missing`);
  const wrong = Object.entries(value as object).flatMap(([key, item]) => {
    const known = properties?.[key] ?? (typeof additionalProperties === "object" ? additionalProperties : undefined);
    if (known !== undefined) return problems(known, item, `${path}.${key}`);
    return properties && !additionalProperties && !FORMER.has(key) ? [`${path}.${key} is unknown`] : [];
  });
  return [...missing, ...wrong];
};

const operationOf = (method: string, path: string): Operation => {
  const operation = specification.paths[path]?.[method.toLowerCase()];
  if (operation === undefined) throw new Error(`the specification has no ${method} ${path}`);
  return operation;
};

/** Returns what is wrong with the JSON body of a request. `path` is that of the specification: "/containers/{id}/json". */
export const requestProblems = (method: string, path: string, body: unknown): string[] => {
  const schema = operationOf(method, path).parameters?.find((parameter) => parameter.in === "body")?.schema;
  return schema === undefined ? ["there should be no body"] : problems(schema, body, "body");
};

/** The names of the parameters that an operation has in its query. */
export const queryParameters = (method: string, path: string): string[] =>
  (operationOf(method, path).parameters ?? []).filter((parameter) => parameter.in === "query").map(({ name }) => name);

/** Such as "GET /containers/{id}/json". */
export const OPERATIONS: readonly string[] = Object.entries(specification.paths).flatMap(([path, operations]) =>
  Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
);

/** Returns what is wrong with the status and the JSON body of an answer. `body` is undefined if it has none. */
export const answerProblems = (method: string, path: string, status: number, body: unknown): string[] => {
  const response = operationOf(method, path).responses[status];
  if (response === undefined) return [`status ${status} is unknown`];
  return response.schema === undefined || body === undefined ? [] : problems(response.schema, body, "body");
};

/** A field of a request that has no fields itself. In `path`, 0 is the item of a list, and "*" the entry of a map. */
export type RequestField = { readonly path: readonly (string | 0)[]; readonly samples: readonly unknown[] };

const SAMPLES: Readonly<Record<string, readonly unknown[]>> = {
  string: ["1234", "/a", "a=b"],
  integer: [500, 64_000_000],
  number: [0.5],
  boolean: [true, false],
  object: [{}],
};

const fieldsIn = (given: Schema, path: RequestField["path"]): RequestField[] => {
  const { type = "object", properties = {}, items, additionalProperties, enum: words } = resolve(given);
  if (Object.keys(properties).length > 0)
    return Object.entries(properties).flatMap(([name, schema]) => fieldsIn(schema, [...path, name]));
  if (items !== undefined) return fieldsIn(items, [...path, 0]);
  if (typeof additionalProperties === "object") return fieldsIn(additionalProperties, [...path, "*"]);
  return [{ path, samples: words ?? SAMPLES[type]! }];
};

/** All fields in the body of a POST request, with values of their types. */
export const requestFields = (path: string): RequestField[] =>
  fieldsIn(operationOf("POST", path).parameters!.find((parameter) => parameter.in === "body")!.schema!, []);
