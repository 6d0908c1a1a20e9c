// protobuf ignores fields that it does not know. So a setting that a newer tsctl sends to an older manager would be lost
// without a word. Services for users therefore refuse such requests. The server only knows the numbers of these fields,
// and the client adds their names.
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import { renameFields, TswarmError, validationError } from "#base/errors.ts";
import { VERSION } from "#base/version.ts";
import type { MethodDefinition } from "#proto/rpc/definition.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";
import { CountingReader } from "#proto/rpc/read-limit.ts";

/** Finding the numbers of a field takes a pass over the request. */
const MOST_NAMED = 10;

/** The numbers of the fields that lead to the value at `position`, such as "#1.3.27". */
const numbersOf = (bytes: Uint8Array, position: number): string => {
  const reader = new BinaryReader(bytes);
  const numbers: number[] = [];
  for (;;) {
    const [number, wireType] = reader.tag();
    const start = reader.pos;
    reader.skip(wireType, number);
    if (reader.pos <= position) continue;
    numbers.push(number);
    if (start === position) return `#${numbers.join(".")}`;
    // The field is inside of this message, which begins after its length.
    reader.pos = start;
    reader.uint32();
  }
};

const refusal = (method: MethodDefinition, fields: readonly string[]): TswarmError => {
  const reason = `version ${VERSION} of the server does not know this field`;
  const remedy = "Upgrade all hosts of the cluster first, or use the tsctl of that version";
  return validationError(
    "unsupported",
    `the request ${method.name}`,
    fields.map((field) => ({ field, reason, remedy })),
  );
};

/** Decodes a request. Throws `unsupported` if it has fields that this version does not know. */
export const decodeCompletely = (
  method: MethodDefinition,
  bytes: Uint8Array,
  reader = new CountingReader(bytes),
): unknown => {
  const message = method.requestType.decode(reader);
  if (reader.skipped.length === 0) return message;
  const fields = reader.skipped.slice(0, MOST_NAMED).map((position) => numbersOf(bytes, position));
  throw refusal(method, [...new Set(fields)]);
};

/** Returns an encoded message without all fields that don't lead to the one with these numbers. */
const only = (bytes: Uint8Array, [wanted, ...inner]: readonly number[]): Uint8Array => {
  const reader = new BinaryReader(bytes);
  const writer = new BinaryWriter();
  while (reader.pos < reader.len) {
    const [number, wireType] = reader.tag();
    const start = reader.pos;
    const value = reader.skip(wireType, number);
    if (number !== wanted) continue;
    writer.tag(number, wireType);
    if (inner.length === 0) writer.raw(value);
    else {
      reader.pos = start;
      writer.bytes(only(reader.bytes(), inner));
    }
  }
  return writer.finish();
};

const isSet = (value: unknown): boolean =>
  typeof value === "object" && value !== null ? Object.keys(value).length > 0 : Boolean(value);

/** The names that lead to the only value in a decoded message. */
const namesIn = (value: unknown): string[] => {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return [];
  if (Array.isArray(value)) return value.map(namesIn).find((names) => names.length > 0) ?? [];
  if ("$case" in value && "value" in value) return [String(value.$case), ...namesIn(value.value)];
  const [name, inner] = Object.entries(value).find(([, found]) => isSet(found)) ?? [];
  return name === undefined ? [] : [name, ...namesIn(inner)];
};

/** Replaces the numbers of fields by their names in an error of `decodeCompletely`. Returns other errors unchanged. */
export const withFieldNames = (error: unknown, method: MethodDefinition, request: unknown): unknown => {
  if (!(error instanceof TswarmError) || error.code !== "unsupported") return error;
  return renameFields(error, (field) => {
    if (!/^#[\d.]+$/.test(field)) return field;
    const bytes = only(encodeMessage(method.requestType, request), field.slice(1).split(".").map(Number));
    return namesIn(method.requestType.decode(bytes)).join(".") || field;
  });
};
