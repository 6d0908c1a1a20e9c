import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { type DeepPartial, NetworkSpec, NodeSpec, ServiceSpec } from "#proto/gen/types.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";
import { checkNodeSpec } from "./node.ts";
import { checkServiceSpec } from "./service.ts";

const refusal = (check: () => unknown): string => {
  try {
    check();
  } catch (error) {
    if (error instanceof TswarmError) return error.message;
    throw error;
  }
  return "";
};
const service = (fields: DeepPartial<ServiceSpec>): string =>
  refusal(() =>
    checkServiceSpec(
      ServiceSpec.fromPartial({
        annotations: { name: "web" },
        ...fields,
        task: { ...fields.task, container: { image: "localhost/web:1", ...fields.task?.container } },
      }),
    ),
  );
const container = (fields: object) => service({ task: { container: fields } });
const many = (count: number, text = "x") => Array.from({ length: count }, (_, i) => `${text}${i}`);
const map = (count: number) => Object.fromEntries(many(count).map((key) => [key, ""]));

describe("limits of all fields of specs", () => {
  for (const [field, message] of [
    ["annotations.labels", service({ annotations: { name: "web", labels: map(1_001) } })],
    ["task.container.labels", container({ labels: map(1_001) })],
    ["task.container.env", container({ env: map(1_001) })],
    ["task.container.sysctls", container({ sysctls: map(1_001) })],
    ["task.container.args", container({ args: many(1_001) })],
    ["task.container.mounts", container({ mounts: many(1_001).map((target) => ({ type: "tmpfs", target })) })],
    ["task.placement.constraints", service({ task: { placement: { constraints: many(1_001, "node.id==") } } })],
    ["task.networks", service({ task: { networks: many(1_001).map((target) => ({ target })) } })],
    ["task.networks[0].aliases", service({ task: { networks: [{ target: "a", aliases: many(1_001) }] } })],
  ])
    it(`allow at most 1,000 entries in ${field}`, () =>
      expect(message).to.equal(`${field}: it has 1001 entries. Use at most 1000.`));

  it("are checked before everything else, so that huge specs are refused quickly", () => {
    const message = service({ annotations: { name: "web", labels: map(100_000) }, task: { drainMs: 1e12 } });
    expect(message).to.equal("annotations.labels: it has 100000 entries. Use at most 1000.");
  });

  it("refuse zero bytes, at which the kernel would cut off a text without an error", () => {
    const message = "it contains a zero byte. Remove it.";
    expect(container({ env: { A: "x\0y" } })).to.equal(`task.container.env.A: ${message}`);
    expect(container({ args: ["sh", "-c", "a\0b"] })).to.equal(`task.container.args[2]: ${message}`);
    expect(container({ env: { "A\0B": "x" } })).to.equal(`task.container.env: a name contains a zero byte. Remove it.`);
  });

  it("are 64 KiB for strings, 1,000 characters for names, and 768 KiB in total", () => {
    const long = "x".repeat(65_537);
    expect(container({ env: { A: long } })).to.match(/^task\.container\.env\.A: it has 65537 characters/);
    expect(container({ env: { [long]: "" } })).to.match(/^task\.container\.env: a name has 65537 characters/);
    expect(container({ image: long })).to.match(/^task\.container\.image: it has 65537 characters/);
    expect(container({ env: Object.fromEntries(many(13).map((key) => [key, long.slice(1)])) })).to.match(
      /^spec: its total size is 85\d{4} bytes. Use at most 786432/,
    );
    expect(container({ env: Object.fromEntries(many(11).map((key) => [key, long.slice(1)])) })).to.equal("");
  });

  it("refuse delays that can't be added to the current time", () => {
    const restart = { delayMs: Number.MAX_SAFE_INTEGER };
    expect(service({ task: { restart } })).to.match(/^task\.restart\.delayMs: it is 9007199254740991\. Use at most /);
  });

  it("allow 10,000 pinned addresses of each family", () => {
    const pins = (address: (n: number) => string) => Array.from({ length: 10_000 }, (_, n) => address(n));
    const ipv4 = pins((n) => `10.100.${100 + (n >> 8)}.${n & 255}`);
    const ipv6 = pins((n) => `fd00:1111:2222:3333:4444:5555:6666:${(4_096 + n).toString(16)}`);
    expect(service({ replicas: 10, task: { networks: [{ target: "a", ipv4, ipv6 }] } })).to.equal("");
  });

  it("apply to networks and nodes too", () => {
    const annotations = { name: "a", labels: map(1_001) };
    for (const check of [
      () => checkNetworkSpec(NetworkSpec.fromPartial({ annotations })),
      () => checkNodeSpec(NodeSpec.fromPartial({ annotations, role: 1, availability: 1 })),
    ])
      expect(refusal(check)).to.equal("annotations.labels: it has 1001 entries. Use at most 1000.");
  });
});
