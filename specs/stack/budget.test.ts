import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const list = (length: number, item: (i: number) => string): string => Array.from({ length }, (_, i) => item(i)).join();
const service = (keys: string): string => `services: {a: {image: i, ${keys}}}`;

describe("the limits of a stack", () => {
  const cases: readonly [what: string, file: string, message: string][] = [
    ["long lists", service(`command: [${"a,".repeat(200_000)}]`), "25000 colons, dashes, commas"],
    ["many lines", "\n".repeat(170_001), "170000 tokens"],
    [
      "ranges of addresses",
      service(`networks: {default: {ipv4_address: [${"10.0.0.1-10.0.30.1,".repeat(20)}]}}`),
      "100000 values",
    ],
    [
      "chains of services",
      `services: {${list(300, (i) => `s${i}: {image: i, volumes_from: [s${i + 1}]}`)}}`,
      "more than 200 services wait",
    ],
    ["deep brackets", `x-a: ${"[".repeat(200)}${"]".repeat(200)}`, "nested more than 100 deep"],
    ["deep aliases", `x-a: [&a0 x, ${list(200, (i) => `&a${i + 1} [*a${i}]`)}]`, "nested more than 100 deep"],
    ["many documents", "---\n".repeat(1_001), "1000 documents"],
    ["many services", `services: {${list(2_001, (i) => `s${i}`)}}`, "2000 services"],
    ["long variables", service(`command: [${"$LONG,".repeat(200)}]`), "10000000 characters"],
    ["many ranges", service(`ports: [${"1-1000,".repeat(1_000)}]`), "more than 1000 ports"],
    [
      "copies of a large service",
      `services: {a: {command: [${"a,".repeat(999)}]}, ${list(200, (i) => `s${i}: {extends: a}`)}}`,
      "100000 values",
    ],
    ["many large files", `${service("")}\nconfigs: {${list(17, (i) => `c${i}: {file: f}`)}}`, "more than 16 MiB"],
    ["many problems", service(list(30, (i) => `key${i}: 1`)), "Correct or remove it.\nand 10 more\n"],
  ];
  const options = { name: "s", env: { LONG: "x".repeat(60_000) }, readFile: () => Buffer.alloc(1 << 20) };
  for (const [what, file, message] of cases)
    it(`apply to ${what}`, () => expect(() => parseStack(file, options)).to.throw(message));
});
