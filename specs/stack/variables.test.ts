// biome-ignore-all lint/suspicious/noTemplateCurlyInString: variables of stack files
import { expect } from "chai";
import type { Stack, StackOptions } from "#specs/stack/parse.ts";
import { renderStack } from "#specs/stack/render.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const service = (keys: string): string => `services: { a: { image: i, ${keys} } }`;
const parse = (texts: string | readonly string[], options: Partial<StackOptions> = {}): Stack =>
  parseStack(
    [texts].flat().map((text) => ({ name: "", text })),
    { name: "s", ...options },
  );

describe("a variable that is not set", () => {
  it("is refused once, with the lines to add and without the problems that follow from it", () => {
    const text = `services:
  redis:
    image: redis:\${TAG:?choose one}
    command: redis-server --requirepass \${PASSWORD}
    ports: ["\${BIND}:6379:6379"]
    environment: { P: $PASSWORD }`;
    expect(() => parse(text))
      .to.throw()
      .with.property("message")
      .that.matches(/^The stack file has 3 problems:\n/)
      .and.contains("services.redis.ports[0], line 5, column 13: variable BIND is not set")
      .and.contains("variable TAG is required: choose one")
      .and.matches(/\nAdd these lines at the top of \.env, each with its value:(\n(TAG|BIND|PASSWORD)=){3}$/);
    const [redis] = parse(text, { env: { TAG: "7", BIND: "127.0.0.1", PASSWORD: "" } }).services;
    expect(redis!.ports[0]!.hostIp).to.equal("127.0.0.1");
  });

  for (const texts of [
    [service("x-canary: $V")],
    [service("x-policy: { allow_from: [{ from: $V }] }")],
    [service("volumes: [{ type: volume, target: /d, x-backup: $V }]")],
    [service("read_only: $V")],
    [service("env_file: $V")],
    [service("profiles: [$V]")],
    [service("extra_hosts: { db: $V }"), service("extra_hosts: [b=10.0.0.1]")],
    [service("environment: [$V]"), service("environment: [B=1]")],
    [service("environment: [A=$V]"), service("environment: [B=1]")],
    [`${service("secrets: [k]")}\nsecrets: { k: { environment: V } }`],
    [`${service("")}\nnetworks: { default: { internal: $V } }`],
    [`${service("")}\nname: $V`],
  ])
    it(`is refused in ${texts.join(" with ").replace("\n", " ")}`, () =>
      expect(() => parse(texts, { name: "", directory: "/d" })).to.throw(/its value:\nV=$/));

  for (const [what, texts] of [
    ["has a default", [service('user: "${V:-}${V-}${V:+x}"')]],
    ["is a name alone in environment", [service("environment: [V]")]],
    ["is in an inactive service", [service(""), "services: { b: { image: $V, profiles: [p] } }"]],
    ["is in a value that a later file replaces", [service("user: $V"), service("user: u")]],
    ["is in an unused anchor", [`x-a: &a { user: $V }\n${service("")}`]],
    ["is in a name that the command replaces", [`name: $V\n${service("")}`]],
  ] as const)
    it(`is not needed if it ${what}`, () => expect(parse(texts).warnings).to.deep.equal([]));

  it("stays in the merged file if only a build needs it", () => {
    const stack = parse(service('build: { context: ., args: ["A=${V}"] }'));
    expect(renderStack(stack)).to.contain('"A=${V}"');
  });
});
