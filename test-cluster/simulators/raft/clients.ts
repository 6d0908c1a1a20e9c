// The users of the cluster. Each client makes one call after another through any member, and its history is checked at
// the end. In addition, bursts of filler commands make the log longer.
import { TswarmError } from "#base/errors.ts";
import type { Random } from "#base/random.ts";
import { chance, exponential, fork, pick } from "#test-cluster/simulators/kit/draw.ts";
import { type Recurring, recurring } from "#test-cluster/simulators/kit/recurring.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import { type Command, encodeCommand } from "#test-cluster/simulators/raft/commands.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import type { Histories, OutcomeRecorder } from "#test-cluster/simulators/raft/histories.ts";
import type { MemberInstance, SimMember } from "#test-cluster/simulators/raft/member.ts";
import type { StateChecks } from "#test-cluster/simulators/raft/state-checks.ts";

export type ClientsOptions = {
  readonly time: VirtualTime;
  readonly random: Random;
  readonly mix: FaultMix;
  readonly members: ReadonlyMap<number, SimMember>;
  readonly checks: StateChecks;
  readonly histories: Histories;
};

/**
 * `seen` holds the last known value of each register. `pending` holds the members that have not yet answered a change
 * of this client; it sends them no further changes.
 */
type Client = {
  readonly number: number;
  readonly random: Random;
  readonly seen: number[];
  readonly pending: Set<MemberInstance>;
};

const REGISTERS = 3;
const LISTS = 2;

export class Clients {
  #options: ClientsOptions;
  #operations = 0;
  #over = false;
  #recurring: Recurring;

  constructor(options: ClientsOptions) {
    this.#options = options;
    const { mix, time, random } = options;
    this.#recurring = recurring(time, random);
    this.#recurring.every(mix.fillerEvery, (draw) => {
      const instance = this.#pickMember(draw, 0.9);
      for (let i = 1 + draw.int(mix.burst); i > 0 && instance !== undefined; i--) void this.propose(instance, draw);
    });
    for (let number = 1; number <= mix.clients; number++)
      this.#scheduleNextCall({ number, random: fork(random), seen: [], pending: new Set() });
  }

  end(): void {
    this.#over = true;
    this.#recurring.end();
  }

  #pickMember(random: Random, wantsLeader: number, except?: ReadonlySet<MemberInstance>): MemberInstance | undefined {
    const open: MemberInstance[] = [];
    let leaders = 0;
    for (const { instance } of this.#options.members.values()) {
      if (instance === null || instance.dead || instance.log === null || except?.has(instance)) continue;
      // Keep leaders at the front, so that a leader can be picked without a second list.
      if (instance.core?.role === "leader") open.splice(leaders++, 0, instance);
      else open.push(instance);
    }
    if (open.length === 0) return undefined;
    return open[random.int(leaders > 0 && chance(random, wantsLeader) ? leaders : open.length)];
  }

  #scheduleNextCall(client: Client): void {
    const { time, mix } = this.#options;
    time.after(exponential(client.random, mix.thinkMs), time.world, () => {
      if (!this.#over) this.#callOnce(client);
    });
  }

  #callOnce(client: Client): void {
    const { random } = client;
    const { histories } = this.#options;
    const kind = pick(random, ["read", "read", "write", "cas", "cas", "append", "list"] as const);
    const reads = kind === "read" || kind === "list";
    const instance = this.#pickMember(random, reads ? 0.3 : 0.8, reads ? undefined : client.pending);
    if (instance === undefined) {
      this.#scheduleNextCall(client);
      return;
    }
    const key = random.int(kind === "append" || kind === "list" ? LISTS : REGISTERS);
    const id = reads ? 0 : ++this.#operations;
    switch (kind) {
      case "read":
        this.#recordOutcome(
          client,
          this.read(instance),
          histories.register(client.number, key, id, { op: "read" }),
          () => {
            const value = instance.state.register(key);
            client.seen[key] = value;
            return value === 0 ? null : value;
          },
        );
        return;
      case "list":
        this.#recordOutcome(client, this.read(instance), histories.list(client.number, key, id, { op: "read" }), () => [
          ...instance.state.list(key),
        ]);
        return;
      case "append": {
        const ending = histories.list(client.number, key, id, { op: "append", value: id });
        this.#recordOutcome(client, this.#change(client, instance, id, { kind, key, value: id }), ending, () => null);
        return;
      }
      case "write": {
        const ending = histories.register(client.number, key, id, { op: "write", value: id });
        this.#recordOutcome(client, this.#change(client, instance, id, { kind, key, value: id }), ending, () => null);
        client.seen[key] = id;
        return;
      }
      case "cas": {
        const from = client.seen[key] ?? 0;
        const input = { op: "cas", from: from === 0 ? null : from, to: id } as const;
        const ending = histories.register(client.number, key, id, input);
        this.#recordOutcome(client, this.#change(client, instance, id, { kind, key, from, to: id }), ending, () => {
          const done = instance.state.wasDone(id) === true;
          if (done) client.seen[key] = id;
          return done;
        });
      }
    }
  }

  async #change(
    client: Client,
    instance: MemberInstance,
    id: number,
    command: Command,
  ): Promise<"done" | "refused" | "unknown"> {
    client.pending.add(instance);
    const outcome = await this.#command(instance, client.random, id, command);
    client.pending.delete(instance);
    return outcome;
  }

  /**
   * Continues with the next call after the answer, or after the client's timeout. In that case the outcome stays
   * unknown.
   */
  #recordOutcome<O>(
    client: Client,
    call: Promise<"done" | "refused" | "unknown">,
    ending: OutcomeRecorder<O>,
    output: () => O,
  ): void {
    const { time, mix } = this.#options;
    let waiting = true;
    const next = () => {
      waiting = false;
      this.#scheduleNextCall(client);
    };
    const giveUp = time.after(mix.patienceMs, time.world, next);
    void call.then((outcome) => {
      if (!waiting) return;
      giveUp();
      if (outcome === "done") ending.returned(output());
      if (outcome === "refused") ending.refused();
      next();
    });
  }

  #command(
    instance: MemberInstance,
    random: Random,
    operation: number,
    command: Command,
  ): Promise<"done" | "refused" | "unknown"> {
    const { checks, mix, time } = this.#options;
    const data = encodeCommand(operation, command, random.int(command.kind === "filler" ? mix.largestFiller : 20));
    return new Promise((resolve) => {
      // Run the call as an event of the member, so that it waits while the member is paused.
      time.as(instance, () => {
        instance.log!.propose(data).then(
          (index) => {
            checks.acknowledge(operation, index);
            resolve("done");
          },
          (error) => {
            const refused = error instanceof TswarmError && error.code !== "unknown_outcome";
            if (refused) checks.refuse(operation);
            resolve(refused ? "refused" : "unknown");
          },
        );
      });
    });
  }

  /** Proposes a filler command. Resolves to true if it was acknowledged. */
  async propose(instance: MemberInstance, random: Random): Promise<boolean> {
    return (await this.#command(instance, random, ++this.#operations, { kind: "filler" })) === "done";
  }

  /** Waits for a read barrier. After "done" the member's state can be read immediately. */
  read(instance: MemberInstance): Promise<"done" | "refused" | "unknown"> {
    const { checks, time } = this.#options;
    return new Promise((resolve) => {
      time.as(instance, () => {
        const index = checks.lastAcknowledged;
        instance.log!.readBarrier().then(
          () => {
            checks.passedBarrier(instance, index);
            resolve("done");
          },
          () => resolve("refused"),
        );
      });
    });
  }
}
