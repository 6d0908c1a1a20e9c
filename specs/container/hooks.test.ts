import { expect } from "chai";
import type { Issue } from "#base/errors.ts";
import { Hook } from "#proto/gen/types.ts";
import { checkHooks, parseHook, renderHook } from "#specs/container/hooks.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { Issues } from "#specs/issues.ts";

const parse = (written: string): { hook: Hook; issues: readonly Issue[] } => {
  const read = flagReader();
  return { hook: parseHook(read, "--post-start", written), issues: read.issues };
};

describe("hooks as flags", () => {
  const forms: [written: string, hook: Partial<Hook>][] = [
    ["touch '/my file'", { command: ["touch", "/my file"] }],
    ["env A=1 ./run", { command: ["env", "A=1", "./run"] }],
    [
      'command=chown app /data,user=0:0,workdir=/data,env=A=1,"env=B=2,3",privileged',
      {
        command: ["chown", "app", "/data"],
        user: "0:0",
        dir: "/data",
        env: { A: "1", B: "2,3" },
        privileged: true,
      },
    ],
    ["'command=1'", { command: ["command=1"] }],
  ];
  for (const [written, expected] of forms)
    it(`are read and written: ${written}`, () => {
      const { hook, issues } = parse(written);
      expect(issues).to.deep.equal([]);
      expect(hook).to.deep.equal(Hook.fromPartial(expected));
      expect(parse(renderHook(hook)).hook).to.deep.equal(hook);
    });

  it("name what is wrong", () => {
    expect(parse("command=a,cwd=/b").issues[0]!.reason).to.equal('"cwd" is not supported in "command=a,cwd=/b"');
    expect(parse("sh -c 'a").issues[0]!.reason).to.contain("a quote is not closed");
  });
});

it("hooks need a program, and paths must be absolute", () => {
  const issues = new Issues();
  checkHooks(issues, "postStart", [
    Hook.fromPartial({ dir: "a" }),
    Hook.fromPartial({ command: ["a"], env: { "": "b" } }),
  ]);
  expect(issues.list.map(({ field }) => field)).to.deep.equal([
    "postStart[0].command",
    "postStart[0].dir",
    "postStart[1].env",
  ]);
});
