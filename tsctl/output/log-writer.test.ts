import { expect } from "chai";
import type { Cli } from "#tsctl/cli.ts";
import { createLogWriter } from "#tsctl/output/log-writer.ts";

describe("log writer", () => {
  const setup = () => {
    const written: { out: Uint8Array[]; err: Uint8Array[] } = { out: [], err: [] };
    const to = (list: Uint8Array[]) => ({ write: (data: string | Uint8Array) => list.push(Buffer.from(data)) });
    const write = createLogWriter({ out: to(written.out), err: to(written.err) } as unknown as Cli);
    const line = (taskId: string, data: string | Uint8Array, partial = false, stderr = false) =>
      write([{ taskId, nodeId: "n", atUs: 1, stderr, data: Buffer.from(data as string), partial }], () =>
        Buffer.from(`${taskId}| `),
      );
    return { line, out: () => Buffer.concat(written.out), err: () => Buffer.concat(written.err) };
  };

  it("joins the parts of a line, even if the other stream interrupts them", () => {
    const { line, out, err } = setup();
    line("a", "one ", true);
    line("a", "!", false, true);
    line("a", "line", true);
    line("a", "");
    line("a", "prompt> ", true);
    expect(out().toString()).to.equal("a| one line\na| prompt> ");
    expect(err().toString()).to.equal("a| !\n");
  });

  it("starts a new line if another task interrupts a line", () => {
    const { line, out } = setup();
    line("a", "one", true);
    line("b", "two");
    line("a", "three");
    expect(out().toString()).to.equal("a| one\nb| two\na| three\n");
  });

  it("writes bytes that are not valid UTF-8 unchanged", () => {
    const { line, out } = setup();
    // Half of a multi-byte character.
    line("a", Buffer.from([0xe2, 0x82]), true);
    line("a", Buffer.from([0xac, 0xff, 0x00]));
    expect([...out().subarray(3)]).to.deep.equal([0xe2, 0x82, 0xac, 0xff, 0x00, 0x0a]);
  });
});
