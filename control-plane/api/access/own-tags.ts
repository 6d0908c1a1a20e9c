// A user's call does not pass the agent of this manager, so it could overtake a tag that the agent has had to postpone.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import { WITH_IMAGES } from "#proto/model/image-calls.ts";
import type { Handlers } from "#proto/rpc/server.ts";

/** Longer than the agent waits for a leader's answer. */
const AGENT_MS = 8_000;

export type OwnAgent = {
  readonly node: Handlers<NodeLocalDefinition>;
  /** Looks at the agent's disk, for when the agent is down. */
  readonly hasPostponedTags?: () => boolean;
};

/** Throws `unavailable` while the leader would find a former image for this method. */
export const awaitOwnTags = async (
  method: string,
  { node, hasPostponedTags, clock, logger }: OwnAgent & { readonly clock: Clock; readonly logger: Logger },
): Promise<void> => {
  if (!WITH_IMAGES.has(method)) return;
  const late = new AbortController();
  const cancel = clock.after(AGENT_MS, () => late.abort());
  let tagsError: string | undefined;
  try {
    const call = { peer: undefined, address: "", signal: late.signal, reset: (): void => {} };
    ({ tagsError } = await node.reportImages({ onlyTags: true }, call));
  } catch (error) {
    if (hasPostponedTags?.())
      tagsError =
        "the agent of this manager does not answer, and has names of images that the cluster has not recorded. Start the agent, and try again";
    else if (late.signal.aborted)
      tagsError = "the agent of this manager does not answer. Try again, or use another manager";
    logger.warn("failed to ask the agent for the latest names of its images", { error });
  } finally {
    cancel();
  }
  if (tagsError !== undefined) throw new TswarmError("unavailable", tagsError);
};
