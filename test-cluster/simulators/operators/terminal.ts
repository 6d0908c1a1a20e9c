// Runs the real code of tsctl against the simulated managers, on simulated time.

import { setFlagsFromString } from "node:v8";
import { sleepWith } from "#base/sleep.ts";
import { repeatChanges } from "#client/repeat-changes.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { createClient } from "#proto/rpc/client.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import type { SimNet } from "#test-cluster/simulators/control-plane/grpc.ts";
import { agentAddress, localAddress, managerAddress } from "#test-cluster/simulators/control-plane/manager.ts";
import { clockOf, newActor, type World } from "#test-cluster/simulators/control-plane/world.ts";
import type { Cli } from "#tsctl/cli.ts";
import { run } from "#tsctl/run.ts";
import { BEFORE_FLAGS_CHANGE } from "#tsctl/start/code-cache.ts";
// The commands load these on demand. Reading a file takes real time, which would make runs differ.
import "#diagnosis/sources/read-cluster.ts";
import "#specs/stack/locate.ts";
import "#specs/stack/network-tests.ts";
import "#specs/stack/parse.ts";
import "#tsctl/build/context-files.ts";
import "#tsctl/stack/build.ts";
import "#tsctl/flags/field-names.ts";
import "#tsctl/program.ts";

// Builds and `service run` switch V8's optimisers off for their process, which here is the whole simulator.
(process as NodeJS.EventEmitter).on(BEFORE_FLAGS_CHANGE, () =>
  queueMicrotask(() => setFlagsFromString("--opt --maglev")),
);

/** The host of a manager. Without a token, the operator is root there. */
export type Login = { readonly host: string; readonly token?: string | undefined };

export type Typed = {
  /** The arguments of tsctl. One that contains spaces is in single quotes. */
  readonly line: string;
  readonly stdin?: string;
  /** How long the operator takes to type it. */
  readonly typingMs?: number;
  readonly signal?: { readonly name: "SIGINT" | "SIGKILL"; readonly afterMs: number };
};

const EXIT_CODES = { SIGINT: 130, SIGKILL: 137 };

const argumentsOf = (line: string): string[] =>
  [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);

export type Outcome = { code: number; out: string; err: string };

/** Runs a command on a manager's host, and calls `onEnd` when it has ended. */
export const typeCommand = (
  world: World,
  net: SimNet,
  { host, token }: Login,
  { line, stdin = "", typingMs = 0, signal }: Typed,
  onEnd: (outcome: Outcome) => void,
): void => {
  const actor = newActor(`${host}/tsctl`);
  const clock = clockOf(world, actor, () => 0);
  const outcome: Outcome = { code: 0, out: "", err: "" };
  const output = (key: "out" | "err"): Cli["out"] => ({
    write: (text) => {
      outcome[key] += String(text);
    },
    drained: async () => {},
    isTTY: false,
    hasColours: false,
    columns: Number.MAX_SAFE_INTEGER,
  });
  const caller = { host, actor, peer: undefined, version: CLUSTER_VERSION, token };
  const dial = (socket: string) => net.dial(caller, token === undefined ? socket : managerAddress(host));
  const channel = dial(localAddress(host));
  const input = async function* (): AsyncGenerator<Uint8Array> {
    yield Buffer.from(stdin);
  };
  const archives: Partial<Cli["archives"]> = { kindOf: () => "folder" };
  const timers = { monotonic: clock.monotonic, sleep: sleepWith(clock) };
  const control = repeatChanges(createClient(ControlDefinition, channel), () => true, timers);
  let interruption: AbortController | undefined;
  const cli: Partial<Cli> = {
    out: output("out"),
    err: output("err"),
    in: { isTTY: false, bytes: input, raw: () => () => {} },
    archives: archives as Cli["archives"],
    env: {},
    now: clock.now,
    ...timers,
    control: async () => control,
    local: async () => createClient(NodeLocalDefinition, dial(agentAddress(host))),
    quorum: async () => createClient(QuorumDefinition, channel),
    interrupt: () => {
      interruption ??= new AbortController();
      return interruption.signal;
    },
    read: async () => Buffer.from(stdin),
    exit: (code) => {
      outcome.code = code;
    },
  };
  const { time } = world;
  const end = (): void => {
    if (actor.dead) return;
    actor.dead = true;
    net.died(actor);
    onEnd(outcome);
  };
  if (signal !== undefined)
    time.after(signal.afterMs, actor, () => {
      if (signal.name === "SIGINT" && interruption !== undefined) return interruption.abort(signal.name);
      outcome.code = EXIT_CODES[signal.name];
      end();
    });
  time.after(typingMs, actor, () => {
    run(argumentsOf(line), () => cli as Cli).then(
      () => time.after(0, time.world, end),
      (error: Error) => world.violate("tsctl does not crash", `${line}: ${error.stack}`),
    );
  });
};
