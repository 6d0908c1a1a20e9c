// Makes a release of each deployment that changes something.

import { sameData } from "#base/same-data.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { someOf } from "#base/text/some-of.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { StackAction } from "#proto/gen/control.ts";
import { Change } from "#proto/gen/store.ts";
import { Release } from "#proto/gen/types.ts";
import { isChange } from "#proto/model/release.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isRollback } from "#proto/model/service.ts";
import { type Content, contentOf } from "./content.ts";
import { trimHistory } from "./history.ts";
import { changedSince, resultOf } from "./result.ts";

type Deployment = Pick<Release, "stack" | "user" | "message" | "rollbackTo" | "openings"> & {
  readonly actions: readonly StackAction[];
  /** The state without the deployment. */
  readonly before: ReadTx;
  /** How many bytes the transaction may write in all. */
  readonly mostBytes: number;
};

const MOST_CHANGES = 20;
const REPEATED_MS = 86_400_000;

/** What an entry of the log needs for an object besides its content, also to delete one. */
const BYTES_PER_CHANGE = 160;

const VERBS: Readonly<Record<string, string>> = { create: "added", remove: "removed", recreate: "recreated" };

/** Such as "web: image, environment". It has no values, because viewers read it. */
const changeText = (stack: string, { kind, name, action, changes }: StackAction): string => {
  const short = name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
  const fields = someOf([...new Set(changes.map(({ field }) => field))]);
  return `${kind === "service" ? short : `${kind} ${short}`}: ${VERBS[action] ?? (fields || "changed")}`;
};

const changesOf = ({ stack, actions }: Deployment): string[] => {
  const changed = actions.filter(isChange);
  changed.sort((a, b) => Number(b.kind === "service") - Number(a.kind === "service"));
  const texts = changed.slice(0, MOST_CHANGES).map((action) => changeText(stack, action));
  return changed.length > MOST_CHANGES ? [...texts, `${changed.length - MOST_CHANGES} more`] : texts;
};

type Draft = { readonly release: Release; readonly revisions: Content["revisions"] };

const draftOf = (fields: Partial<Release>, { revisions, ...content }: Content): Draft => ({
  release: { ...Release.fromPartial({ status: "deploying", ...fields }), ...content },
  revisions,
});

/** A stack that is older than its history gets a first release, so that this deployment can be rolled back too. */
const draftOfFormer = function* (ctx: WriteContext, { stack, before }: Deployment): Steps<Draft | undefined> {
  const services = before.servicesOfStack(stack).filter(({ pendingDelete }) => !pendingDelete);
  if (services.length === 0) return undefined;
  const deployedAt = services.reduce((last, { meta }) => Math.max(last, meta?.updatedAt ?? 0), 0);
  const stable = new Set(services.flatMap((service) => (hasCandidate(service) ? [] : service.id)));
  const fields = { id: ctx.newId(), stack, number: 1, deployedAt, changes: ["as it was before its history"] };
  return draftOf(fields, yield* contentOf(before, stack, stable));
};

/** The release with its final status, when another one follows. */
const closed = ({ before, rollbackTo }: Deployment, release: Release, now: number): Release => {
  const { status } = resultOf(before, release, now);
  const wasRolledBack = changedSince(before, release).some((service) => isRollback(updateStateOf(service)));
  const isAbandoned = rollbackTo === 0 ? wasRolledBack : rollbackTo !== release.number;
  return { ...release, isAbandoned, status: status === "deploying" ? "superseded" : status };
};

const bytesOf = (tx: ReadTx, { release, revisions }: Draft): number =>
  revisions.reduce(
    (sum, { id, bytes }) => sum + (tx.get("revision", id) ? 0 : bytes + BYTES_PER_CHANGE),
    Release.encode(release).finish().length + BYTES_PER_CHANGE,
  );

const write = (tx: Tx, { release, revisions }: Draft): void => {
  for (const revision of revisions) if (tx.get("revision", revision.id) === undefined) tx.put("revision", revision);
  tx.put("release", release);
};

/** A deployment without changes may repeat one whose answer was lost. One that runs on a schedule should not warn forever. */
const repeatedOpenings = (latest: Release | undefined, now: number): string[] => {
  if (latest === undefined || now > latest.deployedAt + REPEATED_MS) return [];
  return latest.openings.map((text) => `release ${latest.number}, which is deployed already, ${text}`);
};

/** `release` is undefined if the deployment has made none. It is never refused because of its release. */
export const recordRelease = function* (
  tx: Tx,
  ctx: WriteContext,
  deployment: Deployment,
): Steps<{ readonly release?: Release; readonly warnings: string[] }> {
  const { stack, user, message, rollbackTo, openings, actions, before, mostBytes } = deployment;
  const changes = changesOf(deployment);
  const [latest] = before.releasesOf(stack);
  if (changes.length === 0) return { warnings: repeatedOpenings(latest, ctx.now) };
  const final = latest && closed(deployment, latest, ctx.now);
  if (final !== undefined && !sameData(final, latest)) tx.put("release", final);

  let room = mostBytes;
  yield* forEachInSteps(tx.changes(), (change) => {
    room -= Change.encode(change).finish().length;
  });
  const deployed = new Set(actions.map(({ id }) => id));
  const fields = { id: ctx.newId(), stack, user, message, rollbackTo, changes, openings, deployedAt: ctx.now };
  const draft = draftOf(fields, yield* contentOf(tx, stack, deployed));
  room -= bytesOf(tx, draft);
  const former = latest === undefined ? yield* draftOfFormer(ctx, deployment) : undefined;
  if (former !== undefined && bytesOf(tx, former) <= room)
    write(tx, { ...former, release: closed(deployment, former.release, ctx.now) });

  const fits = room >= 0;
  const number = (tx.releasesOf(stack)[0]?.number ?? 0) + 1;
  const release = { ...(fits ? draft.release : Release.fromPartial({ ...fields, status: "too large" })), number };
  write(tx, { release, revisions: fits ? draft.revisions : [] });
  if (fits) trimHistory(tx, stack);
  const tooLarge = `release ${number} is too large for the history, so no rollback can return to it. Divide the stack into several ones`;
  return { release, warnings: fits ? [] : [tooLarge] };
};
