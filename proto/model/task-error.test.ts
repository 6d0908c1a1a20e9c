import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { Task, type TaskStatus } from "#proto/gen/types.ts";
import { infoOfEarlierStatus } from "./earlier-shapes.ts";
import { errorFields, failedStep, isOomKilled, taskError, withoutTaskPrefix } from "./task-error.ts";

const taskWith = (status: Partial<TaskStatus>): Task => Task.decode(Task.encode(Task.fromPartial({ status })).finish());

describe("errors of tasks", () => {
  it("are not out of memory because a health check prints these words", () => {
    const status = errorFields(taskError("unhealthy", {}, "task: unhealthy container: out of memory"));
    expect(isOomKilled(taskWith(status))).to.equal(false);
    expect(isOomKilled(taskWith({ error: status.error }))).to.equal(false);
  });

  it("mean what their code says, whatever their text is", () => {
    expect(
      isOomKilled(taskWith(errorFields(taskError("out_of_memory", { exitCode: 137 }, "no RAM was left")))),
    ).to.equal(true);
    const thrown = new TswarmError("internal", "task: out of memory (exit 137)");
    expect(isOomKilled(taskWith(errorFields(failedStep(thrown))))).to.equal(false);
  });

  it("lose only the prefix at their beginning", () => {
    expect(withoutTaskPrefix(taskError("exited", { exitCode: 1 }).text)).to.equal("non-zero exit (1)");
    expect(withoutTaskPrefix("a task: b")).to.equal("a task: b");
  });

  const EARLIER = {
    "task: out of memory (exit 137)": { code: "out_of_memory", args: { exitCode: "137" } },
    "failed to create container: executable file `x` not found in $PATH: No such file or directory": {
      code: "program_not_found",
      args: { program: "x" },
    },
    'user: the image has no user "eva". Use a name of its /etc/passwd, or a number.': {
      code: "unknown_user",
      args: { name: "eva" },
    },
    'groups: the image has no group "g". Use a name of its /etc/group, or a number.': {
      code: "unknown_group",
      args: { name: "g" },
    },
    "task: post_start[0] failed: task: out of memory (exit 137)": undefined,
    "container can't be created: executable file `/x` not found in $PATH": {
      code: "program_not_found",
      args: { program: "/x" },
    },
    "": undefined,
  };
  for (const [text, info] of Object.entries(EARLIER))
    it(`with only a text get ${info?.code ?? "no code"} for "${text}"`, () => {
      expect(infoOfEarlierStatus(text)).to.deep.equal(info);
    });
});
