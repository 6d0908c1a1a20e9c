// The leader's real runner for volumes on a fake cluster, with a manual clock and agents that copy no data.

import { TswarmError } from "#base/errors.ts";
import { passwordOf, type Repository } from "#base/restic-repository.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { interrupted, type Request } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { createNodeAccess } from "#control-plane/volumes/node-access.ts";
import { followVolumes } from "#control-plane/volumes/runner.ts";
import { VolumeStep } from "#proto/gen/dispatcher.ts";
import { BackupSnapshot } from "#proto/gen/types.ts";
import type { savedCluster } from "./saved-cluster.ts";

type Options = Parameters<typeof followVolumes>[0];

const framed = (kind: string, $case: string, value: unknown = true): unknown => ({
  frame: { $case: kind, value: { frame: { $case, value } } },
});

export const workingLeader = (c: ReturnType<typeof savedCluster>) => {
  const clock = createManualClock(c.ctx.now);
  const agents = {
    /** The kinds of all requests so far. */
    requests: [] as string[],
    /** The passwords in them. */
    passwords: [] as string[],
    /** What the leader does with restic for the workers' key. */
    ensureKey: async ({ url }: Repository): Promise<Repository> => ({
      url,
      variables: { RESTIC_PASSWORD: "of workers" },
    }),
    /** The first copy of a backup, or the download of a restore. */
    prepare: async (_volume: string): Promise<void> => {},
    /** The last step of a restore, while its tasks are stopped. */
    exchange: async (): Promise<void> => {},
    /** An earlier attempt of the restore has taken that step. */
    hasSwitched: false,
    /** The command `before`. */
    command: async (): Promise<void> => {},
    upload: async (_volume: string, _nodeId: string): Promise<void> => {},
    fullNodes: [] as string[],
    /** They fail when they are saved with another volume. */
    brokenVolumes: [] as string[],
    openStreams: 0,
  };
  async function* answer(nodeId: string, { $case, value }: Request, closed: Promise<never>): AsyncGenerator<unknown> {
    agents.requests.push($case);
    if (($case === "backup" || $case === "restore") && value.repository)
      agents.passwords.push(passwordOf(value.repository));
    if ($case === "move") {
      if (value.step?.$case === "adopt") c.report(nodeId, { [value.volume]: "db.1" });
      if (value.step?.$case === "send") yield framed("move", "offer", {});
      if (value.step?.$case === "receive" && agents.fullNodes.includes(nodeId))
        throw new TswarmError("exhausted", "no room");
      yield framed("move", "ended", "");
      return;
    }
    if ($case === "volumes") c.report(nodeId, {});
    if ($case === "backup" && value.taskId !== "") {
      yield { frame: { $case: "volumeStep", value: VolumeStep.VOLUME_COMMAND } };
      await Promise.race([agents.command(), closed]);
      yield { frame: { $case: "volumeStep", value: VolumeStep.VOLUME_TURN } };
    }
    if ($case === "restore" && !agents.hasSwitched)
      yield { frame: { $case: "volumeStep", value: VolumeStep.VOLUME_COPY } };
    if ($case === "restore" || ($case === "backup" && value.consistent === "stop")) {
      await Promise.race([agents.prepare($case === "restore" ? value.volume : value.snapshot!.volume), closed]);
      yield { frame: { $case: "backup", value: { frame: { $case: "ready" } } } };
    }
    if ($case === "restore") await Promise.race([agents.exchange(), closed]);
    if ($case === "backup") {
      yield framed("backup", "released");
      await Promise.race([agents.upload(value.snapshot!.volume, nodeId), closed]);
      for (const { volume } of value.companions.map(({ snapshot }) => snapshot!)) {
        const saved = { volume, snapshot: BackupSnapshot.fromPartial({ id: "4567abcd" }) };
        yield framed(
          "backup",
          "companion",
          agents.brokenVolumes.includes(volume) ? { volume, error: "broken" } : saved,
        );
      }
      yield framed("backup", "saved", BackupSnapshot.fromPartial({ id: "0123abcd" }));
    }
    yield { frame: { $case: "done", value: true } };
  }
  const ignore = (): void => {};
  const broker = {
    open(nodeId: string, request: Request) {
      const closed = Promise.withResolvers<never>();
      closed.promise.catch(() => agents.openStreams--);
      agents.openStreams++;
      return {
        frames: answer(nodeId, request, closed.promise),
        send: ignore,
        close: () => closed.reject(interrupted()),
      };
    },
  };
  const write = async (operation: (tx: Tx, ctx: WriteContext) => unknown) => {
    c.cluster.now = clock.now();
    return { value: c.run((tx) => operation(tx, c.ctx)) };
  };
  const logger = { warn: ignore, debug: ignore };
  const options = {
    replicated: { state: c.state, write },
    access: createNodeAccess(c.state, (own) => agents.ensureKey(own)),
    broker,
    clock,
    logger,
  } as unknown as Options;
  const runner = followVolumes(options);
  runner.start();
  return {
    agents,
    elect(): void {
      runner.stop();
      runner.start();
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
