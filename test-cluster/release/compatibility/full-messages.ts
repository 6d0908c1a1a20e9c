// Messages in which every field is set. They are derived from the .proto files, so new fields need no code here.
import {
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  type Registry,
  ScalarType,
} from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { descriptorsOf, PROTO_FOLDER } from "./buf.ts";

/** The value of all strings. So every id and name refers to the only object of its kind. */
export const TEXT = "x";

/** Values for fields with which commands would fail or leave out objects, by the name of the field or "Message.field". */
const SPECIAL: Readonly<Record<string, unknown>> = {
  "InspectImageResponse.config": JSON.stringify({
    architecture: TEXT,
    os: TEXT,
    rootfs: { diff_ids: [TEXT] },
    history: [{}],
  }),
  subnet: "10.0.0.0/24",
  routes: "10.0.0.0/24",
  error: "",
};

export const loadRegistry = async (): Promise<Registry> =>
  createFileRegistry(fromBinary(FileDescriptorSetSchema, await descriptorsOf(PROTO_FOLDER)));

const scalarValue = (type: ScalarType): unknown => {
  if (type === ScalarType.STRING) return TEXT;
  if (type === ScalarType.BYTES) return Buffer.from(TEXT);
  return type === ScalarType.BOOL ? true : 1;
};

const singleValue = (field: DescField, outer: readonly DescMessage[]): unknown => {
  const special = SPECIAL[`${field.parent.name}.${field.jsonName}`] ?? SPECIAL[field.jsonName];
  if (field.message !== undefined) return fullMessage(field.message, outer);
  if (field.enum !== undefined) return field.enum.values[1]!.number;
  return special ?? scalarValue(field.scalar);
};

/**
 * Returns a message as proto/gen decodes it. Lists and maps have one item, and a oneof has its first field.
 * @param outer the messages that contain this one. They are not repeated inside of it
 */
export const fullMessage = (type: DescMessage, outer: readonly DescMessage[] = []): Record<string, unknown> => {
  const path = [...outer, type];
  const message: Record<string, unknown> = {};
  for (const field of type.fields) {
    if (field.message !== undefined && path.includes(field.message)) continue;
    const value = singleValue(field, path);
    if (field.oneof !== undefined) message[field.oneof.localName] ??= { $case: field.jsonName, value };
    else if (field.fieldKind === "list") message[field.jsonName] = [value];
    else if (field.fieldKind === "map") message[field.jsonName] = { [TEXT]: value };
    else message[field.jsonName] = value;
  }
  return message;
};

/** A client of a service, such as "tswarm.v1.Control", whose methods answer with one full message. */
export const fullClient = <Client>(registry: Registry, service: string): Client => {
  const methods = registry.getService(service)!.methods.map(({ localName, methodKind, output }) => {
    const answer = async (): Promise<unknown> => fullMessage(output);
    async function* stream(): AsyncGenerator<unknown> {
      yield fullMessage(output);
    }
    return [localName, methodKind === "unary" || methodKind === "client_streaming" ? answer : stream];
  });
  return Object.fromEntries(methods) as Client;
};
