// The leader's real components for volumes on a fake cluster, with a manual clock and agents that copy no data.
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { Request } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { followVolumeMoves } from "#control-plane/volumes/move/jobs.ts";
import { followBackups } from "#control-plane/volumes/runner.ts";
import { BackupSnapshot } from "#proto/gen/types.ts";
import type { savedCluster } from "./saved-cluster.ts";

type Options = Parameters<typeof followBackups>[0] & Parameters<typeof followVolumeMoves>[0];

const framed = (kind: string, $case: string, value: unknown = true): unknown => ({
  frame: { $case: kind, value: { frame: { $case, value } } },
});

export const workingLeader = (c: ReturnType<typeof savedCluster>) => {
  const clock = createManualClock(c.ctx.now);
  const agents = {
    /** The kinds of all requests so far. */
    requests: [] as string[],
    /** The first copy of a backup, or the download of a restore. */
    prepare: async (): Promise<void> => {},
  };
  async function* answer(nodeId: string, { $case, value }: Request): AsyncGenerator<unknown> {
    agents.requests.push($case);
    if ($case === "move") {
      if (value.step?.$case === "adopt") c.report(nodeId, { [value.volume]: "db.1" });
      if (value.step?.$case === "send") yield framed("move", "offer", {});
      yield framed("move", "ended", "");
      return;
    }
    if ($case === "volumes") c.report(nodeId, {});
    if ($case === "restore" || ($case === "backup" && value.consistent === "stop")) {
      await agents.prepare();
      yield framed("backup", "ready");
    }
    if ($case === "backup") {
      yield framed("backup", "released");
      yield framed("backup", "saved", BackupSnapshot.fromPartial({ id: "0123abcd" }));
    }
    yield { frame: { $case: "done", value: true } };
  }
  const ignore = (): void => {};
  const broker = {
    open: (nodeId: string, request: Request) => ({ frames: answer(nodeId, request), send: ignore, close: ignore }),
  };
  const write = async (operation: (tx: Tx, ctx: WriteContext) => unknown) => {
    c.cluster.now = clock.now();
    return { value: c.run((tx) => operation(tx, c.ctx)) };
  };
  const logger = { warn: ignore, debug: ignore };
  const options = {
    replicated: { state: c.state, write },
    broker,
    dispatcher: { broker },
    clock,
    logger,
  } as unknown as Options;
  const components = [followBackups(options), followVolumeMoves(options)];
  for (const component of components) component.start();
  return {
    agents,
    elect(): void {
      for (const component of components) {
        component.stop();
        component.start();
      }
    },
    async pass(seconds: number): Promise<void> {
      for (let i = 0; i < seconds; i++) {
        c.settle(0);
        await clock.pass(1_000);
        c.cluster.now = clock.now();
      }
    },
  };
};
