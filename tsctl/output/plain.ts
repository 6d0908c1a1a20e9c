// Converts objects of the API to readable JSON: names instead of enum numbers, and ISO times. The fields are listed
// here, because a schema would also name the enums that programs read as numbers, such as `serviceMode`.

import { PolicyMode } from "#proto/gen/policy.ts";
import {
  EndpointMode,
  FailureAction,
  HealthState,
  NodeAvailability,
  NodeRole,
  NodeState,
  PortMode,
  PortProtocol,
  RestartCondition,
  ScheduleOverlap,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";

const PREFIX = /^(NODE|TASK|RESTART|FAILURE|UPDATE|HEALTH|OVERLAP|POLICY)_(?!STATE_|ROLE_|AVAILABILITY_)/;

/** The readable name of an enum value: "running" for TASK_RUNNING. Empty for unspecified values. */
export const enumName = (values: Readonly<Record<string, number>>, value: number): string => {
  const name = Object.keys(values).find((key) => values[key] === value) ?? String(value);
  if (/UNSPECIFIED$/.test(name)) return "";
  return name
    .replace(/^NODE_STATE_/, "")
    .replace(PREFIX, "")
    .toLowerCase()
    .replaceAll("_", "-");
};

const ENUMS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  role: NodeRole,
  availability: NodeAvailability,
  condition: RestartCondition,
  order: UpdateOrder,
  overlap: ScheduleOverlap,
  failureAction: FailureAction,
  endpointMode: EndpointMode,
  protocol: PortProtocol,
  mode: PortMode,
  desiredState: TaskState,
};

const TIMES = new Set(
  "createdAt updatedAt startedAt completedAt endedAt decidedAt nextAt startAfter at since notBefore notAfter drainDeadline downSince until".split(
    " ",
  ),
);

const isoTime = (ms: number): string => (ms === 0 ? "" : new Date(ms).toISOString());

/** Four messages have a field `state`. The other fields show which message it is. */
const stateEnumOf = (owner: object) => {
  if ("containerId" in owner) return TaskState;
  if ("results" in owner) return HealthState;
  return "startedAt" in owner ? UpdateState : NodeState;
};

/** Converts any message to plain data. `key` and `owner` say which field of which message the value is. */
export const plain = (value: unknown, key = "", owner: object = {}): unknown => {
  if (typeof value === "number") {
    // The mode of a file is no enum. Programs expect it as a text.
    if (key === "mode" && "uid" in owner) return String(value);
    const values = key === "state" ? stateEnumOf(owner) : ENUMS[key];
    if (values) return enumName(values, value);
    return TIMES.has(key) ? isoTime(value) : value;
  }
  if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
  if (Array.isArray(value)) return value.map((item) => plain(item));
  if (typeof value !== "object" || value === null) return value;
  const out: Record<string, unknown> = {};
  // Keep keys of undefined values, so that templates know these fields. JSON leaves them out.
  // Only newer versions of tsctl know the meaning of unknown fields.
  for (const [name, field] of Object.entries(value))
    if (name !== "_unknownFields") out[name] = plain(field, name, value);
  if (key === "policy" && "mode" in value) out.mode = enumName(PolicyMode, Number(value.mode));
  return out;
};
