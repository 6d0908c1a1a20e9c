// Checks the configuration of an image before the store accepts it. Later readers, such as the builder and Docker's clients, rely
// on the types of its fields (config.md of the image-spec). As in Go, each field may be missing or null. Pure.
import { fieldError } from "#base/errors.ts";
import { asArray, asObject, parseJsonObject } from "./image-config.ts";

/** Returns what is wrong with the value at `path`. */
type Check = (value: unknown, path: string) => string | undefined;

const ofType =
  (type: string, isRight: (value: unknown) => boolean): Check =>
  (value, path) =>
    isRight(value) ? undefined : `${path} is not ${type}`;

const text = ofType("a text", (value) => typeof value === "string");
const flag = ofType("true or false", (value) => typeof value === "boolean");
const integer = ofType("an integer", (value) => Number.isInteger(value) && Math.abs(Number(value)) < 2 ** 63);
const object = ofType("an object", (value) => asObject(value) === value);
const list = ofType("a list", Array.isArray);

const optional =
  (check: Check): Check =>
  (value, path) =>
    value === undefined || value === null ? undefined : check(value, path);

const listOf =
  (check: Check): Check =>
  (value, path) =>
    list(value, path) ??
    asArray(value)
      .values()
      .map((item, i) => check(item, `${path}[${i}]`))
      .find(Boolean);

const mapOf =
  (check: Check): Check =>
  (value, path) =>
    object(value, path) ??
    Object.values(asObject(value))
      .values()
      .map((item) => optional(check)(item, `a value of ${path}`))
      .find(Boolean);

const fields =
  (checks: Readonly<Record<string, Check>>): Check =>
  (value, path) =>
    object(value, path) ??
    Object.entries(checks)
      .map(([name, check]) => optional(check)(asObject(value)[name], path === "" ? name : `${path}.${name}`))
      .find(Boolean);

const texts = listOf(text);
/** Docker accepts a single word too. */
const command: Check = (value, path) => (typeof value === "string" ? undefined : texts(value, path));

const CONFIGURATION = fields({
  architecture: text,
  variant: text,
  os: text,
  created: text,
  author: text,
  comment: text,
  parent: text,
  history: listOf(fields({ created: text, created_by: text, author: text, comment: text, empty_layer: flag })),
  config: fields({
    User: text,
    WorkingDir: text,
    StopSignal: text,
    Env: texts,
    OnBuild: texts,
    Entrypoint: command,
    Cmd: command,
    Shell: command,
    Labels: mapOf(text),
    Volumes: mapOf(object),
    ExposedPorts: mapOf(object),
    Healthcheck: fields({
      Test: texts,
      Interval: integer,
      Timeout: integer,
      StartPeriod: integer,
      StartInterval: integer,
      Retries: integer,
    }),
  }),
});

/** overlayfs can't mount more (OVL_MAX_STACK). */
export const MAX_LAYERS = 500;

/** Throws `invalid` for the field `where` if a value has the wrong type, or if there are too many layers. */
export const checkImageConfig = (bytes: Uint8Array, where: string): void => {
  const file = parseJsonObject(bytes, where);
  const layers = asArray(asObject(file.rootfs).diff_ids).length;
  if (layers > MAX_LAYERS)
    throw fieldError(
      "invalid",
      where,
      `the image has ${layers} layers, the limit is ${MAX_LAYERS}`,
      "Use fewer layers",
    );
  const problem = CONFIGURATION(file, "");
  if (problem !== undefined)
    throw fieldError("invalid", where, `in the image's configuration, ${problem}`, "Build the image again");
};
