// Runs `settleTunnels` when one of its inputs has changed.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { settleTunnels } from "#control-plane/operations/networks/tunnels.ts";
import type { StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Node } from "#proto/gen/types.ts";

/** Many nodes report a lost one at about the same time. */
const COLLECT_MS = 100;
/** A pass reads all nodes. In a large cluster the next one waits longer, so that they take a small share of the time. */
const COLLECT_MS_PER_NODE = 0.5;
const RETRY_MS = 1_000;

const inputsOf = (node: Node | undefined): unknown => [node?.spec, node?.status, node?.description?.tunnel];

const isRelevant = (event: StateEvent): boolean =>
  event.table === "node" && (event.action !== "update" || !sameData(inputsOf(event.object), inputsOf(event.previous)));

type Options = { readonly replicated: ReplicatedState; readonly clock: Clock; readonly logger: Logger };

export const followTunnels = ({ replicated, clock, logger }: Options): LeaderComponent => {
  let unwatch: (() => void) | undefined;
  let cancel: (() => void) | undefined;
  const schedule = (ms: number): void => {
    if (unwatch && replicated.state.cluster()?.tunnels) cancel ??= clock.after(ms, settle);
  };
  const settle = (): void => {
    cancel = undefined;
    replicated.write(settleTunnels).catch((error) => {
      logger.warn("failed to update the tunnels, retrying", { error });
      schedule(RETRY_MS);
    });
  };
  return {
    start() {
      unwatch = replicated.state.watch(({ events }) => {
        if (replicated.state.cluster()?.tunnels && events.some(isRelevant))
          schedule(Math.max(COLLECT_MS, COLLECT_MS_PER_NODE * replicated.state.count("node")));
      });
      schedule(0);
    },
    stop() {
      unwatch?.();
      cancel?.();
      [unwatch, cancel] = [undefined, undefined];
    },
  };
};
