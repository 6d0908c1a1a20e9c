import { expect } from "chai";
import type { BuildImageResponse } from "#proto/gen/node.ts";
import { type ExpectedSteps, readBuildOutput } from "./build-output.ts";

/** What buildah 1.28 has printed. Lines that begin with "!" are from its stderr. */
const read = (count: number | ExpectedSteps, ...lines: string[]) => {
  const found: unknown[] = [];
  const emit = ({ output }: BuildImageResponse) => {
    const value = output!.value;
    found.push([output!.$case, Buffer.isBuffer(value) ? value.toString() : value]);
  };
  const stages = ["busybox", "$FIRST", "scratch"].map((written) => ({ written, base: "", steps: [] }));
  const expected = typeof count === "number" ? { stages, before: [], after: count } : count;
  const output = readBuildOutput(expected, (text) => text.replace("localhost/tswarm-base:1", "busybox"), emit);
  for (const line of lines) output.add(line.replace(/^!/, ""), line.startsWith("!"));
  return { found, output, message: output.error(1).message };
};

const WRITTEN = { triggers: 0, isTrigger: false };

describe("readBuildOutput", () => {
  it("numbers the steps of all stages, and shows cached ones", () => {
    const id = "9cc572ce9d5bac1fe37190f0f114a95dd5be6c6bc181c0ed38f18011637882b4";
    const lines = [
      "[1/2] STEP 1/2: FROM localhost/tswarm-base:1 AS one",
      "[1/2] STEP 2/2: ENV FOO=bar",
      `--> Using cache ${id}`,
      "--> 9cc572ce9d5",
      "[2/2] STEP 1/2: FROM scratch",
      "[2/2] STEP 2/2: COPY a b",
      "[2/2] COMMIT",
      "--> 0b48b7af532",
      id,
    ];
    const step = (number: number, instruction: string) => ["step", { number, count: 4, instruction, ...WRITTEN }];
    expect(read(4, ...lines).found).to.deep.equal([
      step(1, "FROM busybox AS one"),
      step(2, "ENV FOO=bar"),
      ["cachedLayer", id],
      step(3, "FROM scratch"),
      step(4, "COPY a b"),
      ["layer", "0b48b7af532"],
    ]);
  });

  it("counts the instructions of the Dockerfile, and neither triggers nor added steps", () => {
    const stages = [{ written: "a", base: "a", steps: ["written", "trigger", "added", "written"] as const }];
    const lines = ["STEP 1/4: FROM a", "STEP 2/4: RUN t", "STEP 3/4: ARG B", "--> 11111111111", "STEP 4/4: RUN b"];
    expect(read({ stages, before: ["ARG A"], after: 0 }, ...lines).found).to.deep.equal([
      ["step", { ...WRITTEN, number: 1, count: 3, instruction: "ARG A" }],
      ["step", { ...WRITTEN, number: 2, count: 3, instruction: "FROM a", triggers: 1 }],
      ["step", { ...WRITTEN, number: 2, count: 3, instruction: "ONBUILD RUN t", isTrigger: true }],
      ["step", { ...WRITTEN, number: 3, count: 3, instruction: "RUN b" }],
    ]);
  });

  it("shows a step that waits for another stage together with its output", () => {
    const lines = [
      "[2/3] STEP 1/2: FROM b",
      "[2/3] STEP 2/2: RUN --network=none --mount=type=bind,from=one two",
      "[3/3] STEP 1/2: FROM c",
      "[3/3] STEP 2/2: COPY --from=1 a b",
      "[1/3] STEP 1/2: FROM a",
      "[1/3] STEP 2/2: RUN one",
      ...["of one", "--> 11111111111", "of two", "--> 22222222222", "[3/3] COMMIT", "--> 33333333333"],
    ];
    const values = read(6, ...lines).found.map((found) => (found as [string, string | { instruction: string }])[1]);
    expect(values.map((value) => (typeof value === "string" ? value : value.instruction))).to.deep.equal([
      ...["FROM b", "FROM c", "FROM a"],
      ...["RUN one", "of one\n", "11111111111"],
      ...["RUN --network=none --mount=type=bind,from=one two", "of two\n", "22222222222"],
      ...["COPY --from=1 a b", "33333333333"],
    ]);
  });

  it("shows the names of stages, and finds their results", () => {
    const [first, image] = ["1".repeat(64), "3".repeat(64)];
    const { found, output } = read(
      5,
      ...["[1/3] STEP 1/3: FROM a", "[1/3] STEP 2/3: ENV a=b", "--> 00000000000"],
      ...["[1/3] STEP 3/3: RUN a", "f".repeat(64), "--> 11111111111"],
      ...[`[2/3] STEP 1/1: FROM ${first} AS two`, "--> 22222222222"],
      ...["[3/3] STEP 1/1: FROM scratch", "[3/3] COMMIT", "--> 33333333333", image, "!WARN late"],
    );
    expect(found).to.deep.include(["step", { number: 4, count: 5, instruction: "FROM $FIRST AS two", ...WRITTEN }]);
    expect([output.stageIds(), output.imageId()]).to.deep.equal([["11111111111", "22222222222"], image]);
  });

  it("knows that a cached step has ended, also without a line for its layer", () => {
    const cached = `--> Using cache ${"a".repeat(64)}`;
    const { found } = read(2, "[2/2] STEP 2/2: COPY --from=0 a b", "[1/2] STEP 2/2: RUN a", cached, cached);
    expect(found.map((item) => (item as unknown[])[0])).to.deep.equal(["step", "cachedLayer", "step", "cachedLayer"]);
  });

  it("separates them also from output without a line feed", () => {
    const lines = [
      "STEP 1/2: RUN a",
      "then COMMIT",
      "one--> 0b48b7af532",
      "STEP 2/2: RUN echo COMMIT",
      "twoCOMMIT",
      "three[2/2] COMMIT",
      "[2/2] COMMIT",
    ];
    expect(read(2, ...lines).found.map((found) => (found as unknown[])[1])).to.deep.equal([
      { number: 1, count: 2, instruction: "RUN a", ...WRITTEN },
      ...["then COMMIT\n", "one\n", "0b48b7af532"],
      { number: 2, count: 2, instruction: "RUN echo COMMIT", ...WRITTEN },
      ...["two\n", "three\n"],
    ]);
  });

  it("separates the output of programs from messages of buildah", () => {
    const { found, message } = read(
      1,
      "out",
      "!err",
      "!subprocess exited with status 3",
      '!Error: building at STEP "RUN exit 3": exit status 3',
    );
    expect(found).to.deep.equal([
      ["stdout", "out\n"],
      ["stderr", "err\n"],
    ]);
    expect(message).to.equal("The command '/bin/sh -c exit 3' returned a non-zero code: 3");
  });

  it("limits what a program can write after an error", () => {
    const lines = Array.from({ length: 100 }, () => `!${"x".repeat(10_000)}`);
    expect(read(1, "!Error: one", ...lines).message).to.have.lengthOf.below(100_000);
  });

  it("names the disk if buildah can't write a layer", () => {
    const line = '!Error: committing container: storing layer "8718" to file: io: read/write on closed pipe';
    expect(read(125, line).message).to.contain("closed pipe. The disk is full");
  });

  it("passes on other errors", () =>
    expect(read(1, '!Error: building at STEP "COPY x /": no such file').message).to.equal(
      'building at STEP "COPY x /": no such file',
    ));

  it("is not blocked by a program that imitates parts of an error", () => {
    // One regular expression for the whole error would take an hour.
    const line = `!Error: ${'building at STEP "'.repeat(3_500)}${'": '.repeat(20_000)}`;
    expect(read(1, line).message).to.match(/^building at STEP/);
  });

  it("shows the errors of programs, although they look like those of buildah", () => {
    const lines = ["!Error: Cannot find module", "!  at a.js", '!Error: building at STEP "RUN node a": exit status 1'];
    const { found, message } = read(1, ...lines);
    expect(found).to.deep.equal([
      ["stderr", "Error: Cannot find module\n"],
      ["stderr", "  at a.js\n"],
    ]);
    expect(message).to.contain("node a' returned a non-zero code: 1");
  });
});
