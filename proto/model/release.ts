// The releases of stacks (docs/design/releases.md).
import { fieldError } from "#base/errors.ts";
import type { Release } from "#proto/gen/types.ts";

export const RELEASE_LIMITS = {
  defaultCount: 10,
  count: 100,
  /** Of the specs and configs that the history of one stack keeps. */
  bytes: 16 << 20,
  messageBytes: 4_096,
} as const;

/** The values of `Release.status`. */
export type ReleaseStatus = "deploying" | "succeeded" | "failed" | "rolled back" | "superseded" | "too large";

/** A deployment makes a release if one of its actions is a change. */
export const isChange = ({ action }: { readonly action: string }): boolean =>
  action !== "unchanged" && action !== "resume";

export const releaseChangesText = ({ rollbackTo, changes }: Release): string =>
  (rollbackTo === 0 ? changes : [`rollback to ${rollbackTo}`, ...changes]).join("; ");

/** Throws TswarmError `invalid`. */
export const checkReleaseMessage = (message = ""): void => {
  const { length } = new TextEncoder().encode(message);
  if (length <= RELEASE_LIMITS.messageBytes) return;
  const remedy = `Use at most ${RELEASE_LIMITS.messageBytes}, for example only the subject of the commit`;
  throw fieldError("invalid", "message", `it has ${length} bytes`, remedy);
};
