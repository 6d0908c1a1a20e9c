// Adds and removes receivers of alerts, and silences. These operations must run alone.

import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { isSameName } from "#base/text/same-name.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ReceiverSpec, SilenceSpec } from "#proto/gen/alert.ts";
import type { AlertReceiver, AlertSilence, SharedFile } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isNot, noSuch } from "#proto/model/reasons.ts";
import { ALERT_LIMITS, parseReceiverUrl, parseUrlSecret, RECEIVER_TYPES, type UrlProblem } from "#specs/alerts.ts";
import { Issues } from "#specs/issues.ts";
import { STACK_PATTERN, USER_NAME } from "./users.ts";

const receiverNamed = (tx: ReadTx, name: string): AlertReceiver | undefined =>
  [...tx.all("receiver")].find(({ spec }) => isSameName(spec!.name, name));

/** Throws `not_found`. */
export const resolveReceiver = (tx: ReadTx, name: string): AlertReceiver => {
  const receiver = receiverNamed(tx, name);
  if (receiver !== undefined) return receiver;
  throw fieldError("not_found", "receiver", noSuch("receiver", name), "See `tsctl alert ls`");
};

export const urlOf = (tx: ReadTx, { url, urlSecret, type }: ReceiverSpec): URL | UrlProblem => {
  if (urlSecret === "") return parseReceiverUrl(url, type);
  const secret = tx.fileByName("secret", urlSecret);
  const remedy = "Create one with `tsctl secret create NAME FILE`";
  // The user may have given the URL in place of the name.
  if (secret === undefined)
    return { reason: "there is no secret with this name", remedy: `${remedy}, or give a URL with --url` };
  if (stackOf(secret) !== "") return { reason: "it belongs to a stack, whose deployment could change it", remedy };
  return parseUrlSecret(secret.spec!.data, type);
};

const checkStacks = (issues: Issues, stacks: readonly string[]): void => {
  const remedy = "Use up to 40 letters, digits, - and _, and * for any text";
  issues.checkEach(stacks, (stack) => STACK_PATTERN.test(stack), "--stack", "the name of a stack", remedy);
  const most = ALERT_LIMITS.stacks;
  issues.check(stacks.length <= most, "--stack", `there are ${stacks.length}`, `Use at most ${most}`);
};

const stackWarnings = (tx: ReadTx, patterns: readonly string[]): string[] => {
  const stacks = [...new Set([...tx.all("service")].map(stackOf))];
  return patterns
    .filter((pattern) => !stacks.some((stack) => stack !== "" && matchesWildcard(pattern, stack)))
    .map((pattern) => `there is no stack ${pattern} at the moment`);
};

const checkReceiver = (tx: ReadTx, spec: ReceiverSpec): void => {
  const { name, type, stacks, forMs } = spec;
  const issues = new Issues();
  const nameRemedy = "Use up to 63 letters, digits and the characters . _ @ -";
  issues.check(USER_NAME.test(name), "name", isNot(name, "the name of a receiver"), nameRemedy);
  const isKnownType = RECEIVER_TYPES.some((known) => known === type);
  issues.check(isKnownType, "--type", noSuch("type", type), `Use ${RECEIVER_TYPES.join(", ")}`);
  const url = urlOf(tx, spec);
  if ((spec.url === "") === (spec.urlSecret === ""))
    issues.add("--url", "a receiver needs exactly one URL", "Use either --url or --url-secret");
  else if ("reason" in url) issues.add(spec.url ? "--url" : "--url-secret", url.reason, url.remedy);
  checkStacks(issues, stacks);
  issues.check((forMs ?? 0) <= ALERT_LIMITS.forMs, "--for", "it is more than a day", "Use at most 24h");
  if (type === "heartbeat" && (stacks.length > 0 || forMs !== undefined))
    issues.add("--type", "a heartbeat gets no findings", "Leave out --stack and --for");
  throwIfInvalid("The receiver", issues.list);
};

/** Returns warnings. Throws TswarmError: invalid, name_conflict, exhausted. */
export const addReceiver = (tx: Tx, ctx: WriteContext, spec: ReceiverSpec): string[] => {
  checkReceiver(tx, spec);
  if (receiverNamed(tx, spec.name) !== undefined) {
    const remedy = `Choose another name, or first run \`tsctl alert rm ${spec.name}\``;
    throw fieldError("name_conflict", "name", `there is a receiver ${spec.name} already`, remedy);
  }
  if (tx.count("receiver") >= ALERT_LIMITS.receivers)
    throw fieldError("exhausted", "receiver", `there are ${ALERT_LIMITS.receivers} already`, "Remove one first");
  tx.put("receiver", { id: ctx.newId(), meta: undefined, spec });
  return stackWarnings(tx, spec.stacks);
};

/** Returns warnings. Throws `not_found`. */
export const removeReceiver = (tx: Tx, name: string): string[] => {
  const { id, status } = resolveReceiver(tx, name);
  tx.delete("receiver", id);
  const hasOpen = status?.alerts.some(({ alert }) => alert!.endedAt === 0);
  return hasOpen ? [`${name} is not told when its open alerts end`] : [];
};

/**
 * Returns warnings. Throws TswarmError: invalid, not_found, exhausted.
 * @param codes all that alerts can have
 */
export const silenceAlerts = (
  tx: Tx,
  ctx: WriteContext,
  given: SilenceSpec,
  forMs: number,
  codes: readonly string[],
): string[] => {
  const issues = new Issues();
  const stacks = given.stack === "" ? [] : [given.stack];
  checkStacks(issues, stacks);
  const codeRemedy = "Use the code in a message, or in `tsctl status --format json`";
  issues.check(["", ...codes].includes(given.code), "--code", isNot(given.code, "the code of an alert"), codeRemedy);
  issues.check(forMs <= ALERT_LIMITS.silenceMs, "--for", "it is more than a year", "Use at most 365d");
  throwIfInvalid("The silence", issues.list);
  const spec = { ...given, node: given.node && resolveNode(tx, given.node).id };
  const active = activeSilences(tx, ctx.now);
  const others = active.filter((silence) => !sameData(silence.spec, spec));
  if (forMs === 0 && others.length === active.length)
    throw fieldError("not_found", "silence", "there is none with exactly these flags", "See `tsctl alert ls`");
  for (const { id } of [...tx.all("silence")]) if (!others.some((other) => other.id === id)) tx.delete("silence", id);
  if (forMs === 0) return [];
  if (others.length >= ALERT_LIMITS.silences)
    throw fieldError("exhausted", "silence", `there are ${others.length} already`, "End one with --for 0s");
  tx.put("silence", { id: ctx.newId(), meta: undefined, spec, endsAt: ctx.now + forMs });
  return stackWarnings(tx, stacks);
};

export const activeSilences = (tx: ReadTx, now: number): AlertSilence[] =>
  [...tx.all("silence")].filter(
    ({ endsAt, spec }) => endsAt > now && (spec!.node === "" || tx.get("node", spec!.node)),
  );

const receiversWith = (tx: ReadTx, { id }: SharedFile): ReceiverSpec[] =>
  [...tx.all("receiver")]
    .map(({ spec }) => spec!)
    .filter(({ urlSecret }) => urlSecret !== "" && tx.fileByName("secret", urlSecret)?.id === id);

/** Throws `conflict` if the secret has the URL of a receiver. */
export const refuseReceiverSecret = (tx: ReadTx, secret: SharedFile): void => {
  const [receiver] = receiversWith(tx, secret);
  if (receiver === undefined) return;
  const reason = `${objectName(secret)} has the URL of receiver ${receiver.name}`;
  throw fieldError("conflict", "secret", reason, `First run \`tsctl alert rm ${receiver.name}\``);
};

/** Throws `invalid` if a receiver could not use the new data of this secret. */
export const checkReceiverRotation = (tx: ReadTx, secret: SharedFile, data: Uint8Array): void => {
  for (const { name, type } of receiversWith(tx, secret)) {
    const url = parseUrlSecret(data, type);
    if ("reason" in url)
      throw fieldError("invalid", "data", `receiver ${name} needs a URL, but ${url.reason}`, url.remedy);
  }
};
