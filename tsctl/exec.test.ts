import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import type { ExecInput, ExecOutput } from "#proto/gen/control.ts";
import { Task } from "#proto/gen/types.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("flags of tsctl exec", () => {
  /** @param outputs what the node sends after it has got all inputs */
  const exec = async (line: string, outputs: ExecOutput["output"][], options: FakeOptions = {}) => {
    const sent: ExecInput["input"][] = [];
    const control = fakeControl({
      exec: async function* (inputs: AsyncIterable<ExecInput>): AsyncGenerator<ExecOutput> {
        for await (const { input } of inputs) {
          sent.push(input);
          if (input?.$case === "detach") break;
        }
        for (const output of outputs) yield { output };
      },
      getTask: async () => ({ task: Task.fromPartial({ name: "web.1", spec: { container: {} } }) }),
    });
    const ran = await tsctl(new FakeCluster(), ["exec", ...line.split(" ")], { ...options, control });
    return { ...ran, sent };
  };
  const started = { $case: "started", value: true } as const;
  const text = (value: string) => ({ $case: "stdout", value: Buffer.from(value) }) as const;

  it("--detach leaves the command running, and shows only why it could not be started", async () => {
    const { sent, ...ran } = await exec("-d web.1 sleep 9", [started, text("some output")]);
    expect(ran).to.deep.equal({ out: "", err: "", code: 0 });
    expect(sent.map((input) => input?.$case)).to.deep.equal(["start", "detach"]);
    const failed = await exec("-d web.1 slep 9", [
      started,
      text("slep: not found\n"),
      { $case: "exitCode", value: 127 },
    ]);
    expect(failed).to.deep.include({ out: "", err: "slep: not found\n", code: 127 });
  });

  it("--env-file sets variables, and --env replaces them", async () => {
    const options = { files: { vars: "A=1\nB=2\nUSER\nHOME\n" }, env: { USER: "eva" } };
    const { sent } = await exec("-d --env-file vars -e B=3 web.1 env", [started], options);
    expect(sent[0]).to.have.nested.property("value.env").that.deep.equals({ A: "1", B: "3", USER: "eva" });
  });

  it("--privileged is passed on", async () => {
    const { sent } = await exec("-d --privileged web.1 mount", [started]);
    expect(sent[0]).to.have.nested.property("value.privileged", true);
  });

  it("--detach-keys are checked", async () => {
    const { err } = await tsctl(undefined, ["exec", "--detach-keys", "ctrl", "web.1", "sh"]);
    expect(err).to.contain('--detach-keys: "ctrl" is not a sequence of keys');
  });
});
