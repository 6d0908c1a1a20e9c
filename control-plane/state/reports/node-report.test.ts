import { expect } from "chai";
import * as fc from "fast-check";
import { repetitions } from "#base/testing/repetitions.ts";
import { HealthState, NodeDescription, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { acceptDescription, acceptStatuses, checkNodeAddress, comesFrom } from "./node-report.ts";
import { absurdIn, FIELDS, HONEST } from "./testing/absurd-reports.ts";

const texts = (value: unknown): string[] => {
  if (typeof value === "string") return [value];
  if (typeof value !== "object" || value === null) return [];
  return [...Object.keys(value), ...Object.values(value).flatMap(texts)];
};

describe("reports of a node about itself", () => {
  it("takes a long list for no invalid description", () => {
    const images = Array(3_000).fill(HONEST.images[0]);
    const { refused, isInvalid } = acceptDescription({ ...HONEST, images });
    expect([refused.length, isInvalid]).to.deep.equal([1, undefined]);
    expect(acceptDescription({ ...HONEST, images, hostname: "a\nb" }).isInvalid).to.equal(true);
  });

  it("accepts a valid description unchanged", () => {
    expect(Object.keys(HONEST)).to.have.members(Object.keys(NodeDescription.fromPartial({})));
    expect(acceptDescription(HONEST)).to.deep.equal({ description: HONEST, refused: [] });
    expect(acceptDescription(NodeDescription.fromPartial({})).refused).to.deep.equal([]);
  });

  for (const field of FIELDS)
    it(`limits and cleans an arbitrary ${field}, and keeps the other fields`, async () => {
      await fc.assert(
        fc.property(absurdIn(field), (given) => {
          const { description, refused } = acceptDescription(given);
          const counted = field === "volumes" && { volumesLeftOut: HONEST.volumesLeftOut };
          expect({ ...description, ...counted, [field]: HONEST[field] }).to.deep.equal(HONEST);
          const bytes = NodeDescription.encode(description).finish();
          expect(bytes.length).to.be.lessThan(1 << 20);
          expect(NodeDescription.decode(bytes)).to.deep.equal(description);
          expect(refused.length).to.be.at.most(21);
          for (const text of [...texts(description), ...refused]) expect(text).to.not.match(/\p{Cc}/u);
          expect(acceptDescription(description)).to.deep.equal({ description, refused: [] });
        }),
        { numRuns: repetitions(25) },
      );
    });

  it("drops only the invalid items, and lists them", () => {
    const { description, refused } = acceptDescription({
      ...HONEST,
      hostname: "a b",
      routes: ["10.1.2.3/16", "no route", "0.0.0.0/0", "128.0.0.0/1"],
      hostPorts: [...HONEST.hostPorts, { ...HONEST.hostPorts[0]!, port: 0 }],
    });
    expect(description).to.deep.equal({ ...HONEST, hostname: "", routes: ["10.1.0.0/16"] });
    expect(refused).to.deep.equal([
      'hostname: "a b" is not valid',
      'routes: "no route" is not valid',
      'routes: "128.0.0.0/1" is not valid',
      'hostPorts: {"protocol":1,"port":0,"hostIp":"","owner":"sshd (pid 7)"} is not valid',
    ]);
  });

  it("drops fields that this version does not know, because nobody could check them", () => {
    const unknown = { _unknownFields: { 794: [Buffer.from([0x61])] } };
    const marked = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(marked);
      if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
      return { ...Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, marked(inner)])), ...unknown };
    };
    const { engineLabels, capabilities, volumeUses, volumeStacks } = HONEST;
    const withMaps = { proxy: { ...HONEST.proxy!, ...unknown }, floating: { ...HONEST.floating!, ...unknown } };
    const maps = { engineLabels, capabilities, volumeUses, volumeStacks };
    const given = { ...(marked(HONEST) as NodeDescription), ...maps, ...withMaps };
    expect(acceptDescription(given).description).to.deep.equal(HONEST);
  });

  it("reads no more items than the limits allow", () => {
    let reads = 0;
    /** A list that counts how often its items are read. */
    const endless = <T>(item: T): T[] =>
      new Proxy(new Array<T>(100_000).fill(item), {
        get(items, key) {
          if (typeof key === "string" && /^\d+$/.test(key)) reads++;
          return Reflect.get(items, key);
        },
      });
    const image = {
      digest: "sha256:1234",
      names: endless("a b"),
      sizeBytes: 1,
      indexDigests: endless("?"),
      pulledNames: endless("a"),
    };
    const { refused } = acceptDescription({
      ...HONEST,
      images: [image, { ...image, digest: "?" }],
      routes: endless("1/"),
      hostPorts: endless({ ...HONEST.hostPorts[0]!, port: 0 }),
    });
    expect(reads).to.be.lessThan(2_500);
    expect(refused.at(-1)).to.match(/^\d+ more$/);
  });

  it("accepts only addresses that other nodes can reach, and returns their canonical form", async () => {
    for (const [given, address] of [
      ["192.0.2.1", "192.0.2.1"],
      ["2001:DB8:0::1", "2001:db8::1"],
      ["::ffff:192.0.2.1", "192.0.2.1"],
      ["::ffff:c000:201", "192.0.2.1"],
    ] as const)
      expect(checkNodeAddress(given)).to.equal(address);
    const special = [
      "0.0.0.0",
      "127.0.0.1",
      "169.254.1.1",
      "224.0.0.1",
      "255.255.255.255",
      "::",
      "::1",
      "fe80::1",
      "ff02::1",
    ];
    const mapped = ["::ffff:127.0.0.1", "::ffff:0:0"];
    const others = [
      "",
      "garbage",
      "not an address; drop",
      "192.0.2.1/24",
      "192.0.2.1:2377",
      "[2001:db8::1]",
      "fe80::1%eth0",
    ];
    for (const given of [...special, ...mapped, ...others])
      expect(() => checkNodeAddress(given), given).to.throw(/^addr: .*--advertise-addr/);
    await fc.assert(
      fc.property(fc.string({ unit: "binary" }), (text) => {
        expect(() => checkNodeAddress(text)).to.throw(/^addr: /);
      }),
    );
  });

  it("compares an address with the source of a connection", () => {
    expect(comesFrom("192.0.2.1:5000", "192.0.2.1")).to.equal(true);
    expect(comesFrom("::ffff:192.0.2.1:5000", "192.0.2.1")).to.equal(true);
    expect(comesFrom("2001:db8::1:5000", "2001:db8::1")).to.equal(true);
    expect(comesFrom("192.0.2.2:5000", "192.0.2.1")).to.equal(false);
    expect(comesFrom("unknown", "192.0.2.1")).to.equal(false);
  });
});

describe("reports of a node about its tasks", () => {
  const update = (status: Partial<TaskStatus>) => ({
    taskId: "t",
    addresses: [],
    status: { ...TaskStatus.fromPartial({ state: TaskState.TASK_FAILED }), ...status },
  });

  it("truncates texts to 1 KiB without splitting a character", () => {
    const [accepted] = acceptStatuses([update({ error: "a€".repeat(1_000), message: "\u001b[31mline\nline" })]);
    expect(Buffer.byteLength(accepted!.status!.error)).to.equal(1_024);
    expect(accepted!.status!.error).to.match(/^(a€)+$/);
    expect(accepted!.status!.message).to.equal("\ufffd[31mline\nline");
  });

  it("keeps the codes of errors, with few and short arguments", () => {
    const errorInfo = { code: "of_a_newer_version", args: { name: "x" } };
    const args = Object.fromEntries([..."abcdefg"].map((name) => [name.repeat(999), "a".repeat(9_999)]));
    const { status } = acceptStatuses([update({ errorInfo, restartInfo: { code: "c".repeat(999), args } })])[0]!;
    expect(status!.errorInfo).to.deep.equal(errorInfo);
    expect(JSON.stringify(status!.restartInfo).length).to.be.within(1_024, 1_400);
  });

  it("truncates the command of an image", () => {
    const accepted = (imageCommand: string[]) => acceptStatuses([update({ imageCommand })])[0]!.status!.imageCommand;
    expect(accepted(["sh", "-c", "a\u001bb"])).to.deep.equal(["sh", "-c", "a\ufffdb"]);
    expect(accepted(["a".repeat(600), "b".repeat(600), "c"]).map(({ length }) => length)).to.deep.equal([600, 423]);
  });

  it("drops only the statuses with a state that an agent may not report", () => {
    const states = [9999, 513, -1, TaskState.TASK_NEW, TaskState.TASK_ORPHANED, TaskState.TASK_RUNNING];
    const accepted = acceptStatuses([
      ...states.map((state) => update({ state: state as TaskState })),
      { taskId: "u", status: undefined, addresses: [] },
    ]);
    expect(accepted.map(({ status }) => status!.state)).to.deep.equal([TaskState.TASK_RUNNING]);
  });

  it("clears addresses that no container can have", () => {
    const read = (ipv4: string, ipv6 = ""): string[] => {
      const [accepted] = acceptStatuses([{ ...update({}), addresses: [{ networkId: "n", ipv4, ipv6 }] }]);
      return [accepted!.addresses[0]!.ipv4, accepted!.addresses[0]!.ipv6];
    };
    expect(read("192.0.2.7/24", "2001:db8:0::7/64")).to.deep.equal(["192.0.2.7/24", "2001:db8::7/64"]);
    for (const ipv4 of ["192.0.2.7", "192.0.2.7/33", "127.0.0.1/8", "224.0.0.1/24", "2001:db8::7/64", "a; drop/24"])
      expect(read(ipv4), ipv4).to.deep.equal(["", ""]);
    for (const ipv6 of ["fe80::7/64", "::1/128", "192.0.2.7/24", "::ffff:192.0.2.7/96"])
      expect(read("", ipv6), ipv6).to.deep.equal(["", ""]);
  });

  it("keeps the last results of health checks, shortened, and no unknown health", () => {
    const result = { at: 2 ** 53, exitCode: 1, output: "a".repeat(9_999) };
    const [accepted] = acceptStatuses([
      update({ health: { state: 99 as HealthState, results: Array(9).fill(result) } }),
    ]);
    const { state, results } = accepted!.status!.health!;
    expect([state, results.length]).to.deep.equal([HealthState.HEALTH_NONE, 3]);
    expect(results[0]).to.deep.equal({ at: 0, exitCode: 1, output: "a".repeat(512) });
  });

  it("keeps OOM kills and the transfer of an image, with possible values", () => {
    const transfer = {
      image: "a".repeat(999),
      source: "n",
      fromNode: true,
      receivedBytes: 2 ** 60,
      totalBytes: 9,
      at: 1,
    };
    const { status } = acceptStatuses([update({ transfer, oomKills: { count: 2, lastAt: 2 ** 53 } })])[0]!;
    expect(status!.transfer).to.deep.equal({ ...transfer, image: "a".repeat(512), receivedBytes: 0 });
    expect(status!.oomKills).to.deep.equal({ count: 2, lastAt: 0 });
  });

  it("keeps the results of hooks, shortened", () => {
    const result = { at: 1, exitCode: 1, output: "a".repeat(9_999) };
    const [accepted] = acceptStatuses([update({ postStart: [result], preStop: Array(99).fill(result) })]);
    expect(accepted!.status!.postStart).to.deep.equal([{ at: 1, exitCode: 1, output: "a".repeat(512) }]);
    expect(accepted!.status!.preStop).to.have.length(10);
  });

  it("replaces a time that can't be formatted", () => {
    const [accepted] = acceptStatuses([update({ at: 2 ** 53 })]);
    expect(() => new Date(accepted!.status!.at).toISOString()).to.not.throw();
  });
});
