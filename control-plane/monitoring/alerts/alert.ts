// An alert: a finding of bounded size, with an id and its times.
import { sha256 } from "#base/node/sha256.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { fitted } from "#diagnosis/records/text.ts";
import { Alert } from "#proto/gen/alert.ts";

/** Why an alert has ended, if that may be no repair: its service is gone, or only traffic could show the fault. */
export type Ending = "removed" | "unseen";

/** One of the kind `event` has happened once, so it has no end. */
export type Content = Omit<Finding, "kind"> & {
  readonly kind: Finding["kind"] | "event";
  readonly ending?: Ending | undefined;
};

/** A receiver's open and queued alerts must fit into one object of the state. */
const MAX_JSON_BYTES = 3_500;
const LONGEST_TEXT = 1_600;
const LONGEST_LIST = 50;

/** Halves the limits of all texts and lists until the whole fits. */
export const toJson = (content: Content, share: number = 1): string => {
  const json = JSON.stringify(content, (_, value) => {
    if (typeof value === "string") return fitted(value, LONGEST_TEXT * share, 1).toWellFormed();
    return Array.isArray(value) ? value.slice(0, Math.max(2, LONGEST_LIST * share)) : value;
  });
  return Buffer.byteLength(json) <= MAX_JSON_BYTES ? json : toJson(content, share / 2);
};

export const contentOf = ({ finding }: Alert): Content => JSON.parse(finding);

export const isFiring = ({ endedAt }: Alert): boolean => endedAt === 0;

export const idOf = (...parts: readonly (string | number)[]): string =>
  sha256(Buffer.from(parts.join(" "))).toString("hex", 0, 8);

export const newAlert = (id: string, content: Content, startedAt: number, stacks: readonly string[] = []): Alert => {
  const { code, kind, args } = content;
  const labels = {
    alertname: code,
    severity: kind === "wrong" ? "critical" : "warning",
    stack: stacks.length === 1 ? stacks[0]! : "",
    service: String(args.service ?? ""),
    node: String(args.node ?? ""),
  };
  const used = Object.entries(labels).filter(([, value]) => value !== "");
  return Alert.fromPartial({ id, finding: toJson(content), labels: Object.fromEntries(used), startedAt });
};

export const testAlert = (receiver: string, now: number): Alert => {
  const content: Content = {
    kind: "event",
    code: "test",
    args: { receiver },
    title: `This is a test of receiver ${receiver}`,
    text: "Alerts of this cluster arrive like this message",
    command: "tsctl alert ls",
    since: now,
    about: ["events"],
  };
  return newAlert(idOf("test", receiver, now), content, now);
};
